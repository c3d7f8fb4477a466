/**
 * Each side of a link assigns numbers to the counter names and node IDs that it sends, to save bytes. A number is
 * announced in the first frame that uses it. When the table is full, the oldest number is reused, as in HPACK's dynamic
 * table (RFC 7541, section 2.3.2).
 */

import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import { COUNTER_TABLE_SIZE, MAX_INTERNED_NAME_LENGTH, MAX_NAME_BYTES, NODE_TABLE_SIZE } from '../limits.ts';
import { interned, type NodeId } from '../paxos/ballot.ts';
import type { NodeCodec } from './protocol.ts';

/** The numbers that this side has assigned. */
export class SentNames {
  readonly #size: number;
  readonly #numbers = new Map<string, number>();
  readonly #names: string[] = [];
  #next = 0;

  constructor(size = COUNTER_TABLE_SIZE) {
    this.#size = size;
  }

  of(name: string): number | undefined {
    return this.#numbers.get(name);
  }

  /** Assigns the next number, which must be announced before it is used. Null if the name is too long for the table. */
  assign(name: string): number | null {
    if (name.length > MAX_INTERNED_NAME_LENGTH) return null;
    const number = this.#next;
    const evicted = this.#names[number];
    if (evicted !== undefined) this.#numbers.delete(evicted);
    this.#names[number] = name;
    this.#numbers.set(name, number);
    this.#next = (number + 1) % this.#size;
    return number;
  }

  /** Call this if a frame with announcements was not sent. */
  forget(): void {
    this.#numbers.clear();
    this.#names.length = 0;
    this.#next = 0;
  }
}

/** The numbers that the other side has assigned. */
export class ReceivedNames {
  readonly #what: string;
  readonly #size: number;
  readonly #names: string[] = [];

  constructor(what = 'counter number', size = COUNTER_TABLE_SIZE) {
    this.#what = what;
    this.#size = size;
  }

  learn(number: number, name: string): void {
    if (number >= this.#size) throw new MalformedError(this.#what, `a number below ${this.#size}`, number);
    this.#names[number] = name;
  }

  name(number: number): string {
    const name = this.#names[number];
    if (name === undefined) throw new MalformedError(this.#what, 'an assigned number', number);
    return name;
  }
}

/**
 * A node is written as FIRST plus its number, as NEW followed by a number and its ID, or as BY_NAME followed by its ID.
 */
const [BY_NAME, NEW, FIRST] = [0, 1, 2];

/** Spells out every ID, for messages that are encoded before their position on a link is known. */
export const byName: NodeCodec = {
  encode(to, node) {
    to.natural(BY_NAME);
    to.text(node);
  },
  decode(from, what) {
    from.choice(BY_NAME + 1, what);
    return from.text(what, MAX_NAME_BYTES);
  },
};

/** The node IDs of one link, in both directions. A known node usually takes one byte. */
export class NodeTable implements NodeCodec {
  readonly #sent = new SentNames(NODE_TABLE_SIZE);
  readonly #received = new ReceivedNames('node number', NODE_TABLE_SIZE);

  encode(to: ByteWriter, node: NodeId): void {
    const known = this.#sent.of(node);
    if (known !== undefined) {
      to.natural(FIRST + known);
      return;
    }
    const number = this.#sent.assign(node);
    to.natural(number === null ? BY_NAME : NEW);
    if (number !== null) to.natural(number);
    to.text(node);
  }

  decode(from: ByteReader, what: string): NodeId {
    const tag = from.natural(what);
    if (tag >= FIRST) return this.#received.name(tag - FIRST);
    const number = tag === NEW ? from.natural('node number') : null;
    const node = interned(from.text(what, MAX_NAME_BYTES));
    if (number !== null) this.#received.learn(number, node);
    return node;
  }

  /** Call this if a frame was not sent. */
  forget(): void {
    this.#sent.forget();
  }
}
