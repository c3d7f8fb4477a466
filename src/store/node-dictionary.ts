import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import type { NodeCodec } from '../codec/identifiers.ts';
import { interned, type NodeId } from '../paxos/ballot.ts';

/**
 * Stores each node ID once, so that records can refer to it by index. Indexes are never reused, so old records stay
 * valid after a membership change.
 */
export class NodeDictionary implements NodeCodec {
  readonly #nodes: NodeId[] = [];
  readonly #indexes = new Map<NodeId, number>();
  /** How many entries takeNew has returned. */
  #taken = 0;

  encode(to: ByteWriter, node: NodeId): void {
    to.natural(this.intern(node));
  }

  decode(from: ByteReader, what: string): NodeId {
    const index = from.natural(what);
    const node = this.#nodes[index];
    if (node !== undefined) return node;
    throw new MalformedError(what, `an index below ${this.#nodes.length}`, index);
  }

  /** Returns the node's index, and assigns the next one if the node is new. */
  intern(node: NodeId): number {
    const known = this.#indexes.get(node);
    if (known !== undefined) return known;
    const index = this.#nodes.push(interned(node)) - 1;
    this.#indexes.set(node, index);
    return index;
  }

  /** The entries added since the last call. Store them in the same transaction as the records that refer to them. */
  takeNew(): [number, NodeId][] {
    if (this.#taken === this.#nodes.length) return [];
    const added = [...this.#nodes.entries()].slice(this.#taken);
    this.#taken = this.#nodes.length;
    return added;
  }
}
