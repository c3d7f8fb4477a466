/**
 * Each end of a link numbers the names that it sends, because a number is shorter than a name. It announces a
 * number in the frame that first uses it. When all numbers are taken, it reuses the oldest, like HPACK's
 * dynamic table (RFC 7541, section 2.3.2).
 */

import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import { COUNTER_TABLE_SIZE, MAX_INTERNED_NAME_LENGTH, MAX_NAME_BYTES, NODE_TABLE_SIZE } from '../limits.ts';
import { interned, type NodeId } from '../paxos/ballot.ts';
import type { NodeCodec } from './identifiers.ts';

/** The numbers that this end has assigned. */
export class SentNames {
  readonly #size: number;
  readonly #numbers = new Map<string, number>();
  readonly #names: string[] = [];
  #next = 0;

  constructor(size = COUNTER_TABLE_SIZE) {
    this.#size = size;
  }

  /** The number of `name`; undefined if it has none. */
  of(name: string): number | undefined {
    return this.#numbers.get(name);
  }

  /** Assigns the next number, to be announced before its use. Null if the name is too long for the table. */
  give(name: string): number | null {
    if (name.length > MAX_INTERNED_NAME_LENGTH) return null;
    const number = this.#next;
    const former = this.#names[number];
    if (former !== undefined) this.#numbers.delete(former);
    this.#names[number] = name;
    this.#numbers.set(name, number);
    this.#next = (number + 1) % this.#size;
    return number;
  }

  /** To be called if a frame with announcements was not sent. */
  forget(): void {
    this.#numbers.clear();
    this.#names.length = 0;
    this.#next = 0;
  }
}

/** The numbers that the other end has assigned. */
export class ReceivedNames {
  readonly #what: string;
  readonly #size: number;
  readonly #names: string[] = [];

  constructor(what = 'number of a counter', size = COUNTER_TABLE_SIZE) {
    this.#what = what;
    this.#size = size;
  }

  learn(number: number, name: string): void {
    if (number >= this.#size) throw new MalformedError(this.#what, `a number below ${this.#size}`, number);
    this.#names[number] = name;
  }

  name(number: number): string {
    const name = this.#names[number];
    if (name === undefined) throw new MalformedError(this.#what, 'an assigned one', number);
    return name;
  }
}

/** Written where a node's number plus FIRST would be. BY_NAME: the name follows. NEW: its number, then the name. */
const [BY_NAME, NEW, FIRST] = [0, 1, 2];

/** The names of nodes on one link, in both directions. A node with a number takes one byte. */
export class NodeTable implements NodeCodec {
  readonly #sent = new SentNames(NODE_TABLE_SIZE);
  readonly #received = new ReceivedNames('number of a node', NODE_TABLE_SIZE);

  encode(to: ByteWriter, node: NodeId): void {
    const known = this.#sent.of(node);
    if (known !== undefined) {
      to.natural(FIRST + known);
      return;
    }
    const number = this.#sent.give(node);
    to.natural(number === null ? BY_NAME : NEW);
    if (number !== null) to.natural(number);
    to.text(node);
  }

  decode(from: ByteReader, what: string): NodeId {
    const place = from.natural(what);
    if (place >= FIRST) return this.#received.name(place - FIRST);
    const number = place === NEW ? from.natural('number of a node') : null;
    const node = interned(from.text(what, MAX_NAME_BYTES));
    if (number !== null) this.#received.learn(number, node);
    return node;
  }

  /** To be called if a frame was not sent. */
  forget(): void {
    this.#sent.forget();
  }
}
