/**
 * Each side of a link assigns numbers to the node IDs that it sends, to save bytes. A number is announced in the first
 * frame that uses it. When the table is full, the sender starts over from 0.
 */

import { type ByteReader, type ByteWriter, MalformedError } from '../../base/bytes.ts';
import { NODE_TABLE_SIZE } from '../../base/limits.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { StateMachine } from '../register/machine.ts';
import type { NodeCodec } from '../register/node-id.ts';
import { asUuid, decodeNodeText, decodeUuid, encodeUuid } from '../register/node-id.ts';
import type { Formats } from './protocol.ts';

/**
 * A node is written as TEXT or UUID followed by its ID, as NEW followed by a number and one of those two forms, or as
 * FIRST plus its number.
 */
const [TEXT, UUID, NEW, FIRST] = [0, 1, 2, 3];

/** Spells out every ID, for messages that are encoded before their position on a link is known. */
export const byName: NodeCodec = {
  encode(to, node) {
    const uuid = asUuid(node);
    to.natural(uuid === null ? TEXT : UUID);
    if (uuid === null) to.text(node);
    else encodeUuid(to, uuid);
  },
  decode: (from, what) => decodeId(from, from.choice(NEW, what), what),
};

function decodeId(from: ByteReader, tag: number, what: string): NodeId {
  return tag === UUID ? decodeUuid(from, what) : decodeNodeText(from, what);
}

/** The node IDs of one link, in both directions. A known node usually takes one byte. */
export class NodeTable implements Formats {
  readonly machine: StateMachine;
  readonly #sent = new Map<NodeId, number>();
  readonly #received: NodeId[] = [];

  constructor(machine: StateMachine) {
    this.machine = machine;
  }

  encode(to: ByteWriter, node: NodeId): void {
    const known = this.#sent.get(node);
    if (known !== undefined) {
      to.natural(FIRST + known);
      return;
    }
    if (this.#sent.size === NODE_TABLE_SIZE) this.forget();
    to.natural(NEW);
    to.natural(this.#sent.size);
    byName.encode(to, node);
    this.#sent.set(node, this.#sent.size);
  }

  decode(from: ByteReader, what: string): NodeId {
    const tag = from.natural(what);
    if (tag < NEW) return decodeId(from, tag, what);
    const number = tag === NEW ? from.choice(NODE_TABLE_SIZE, 'node number') : tag - FIRST;
    if (tag === NEW) this.#received[number] = byName.decode(from, what);
    const node = this.#received[number];
    if (node === undefined) throw new MalformedError(what, 'an assigned number', number);
    return node;
  }

  /** Call this if a frame was not sent, because its announcements are lost. */
  forget(): void {
    this.#sent.clear();
  }
}
