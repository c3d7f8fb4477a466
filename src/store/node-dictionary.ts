import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import type { NodeCodec } from '../codec/node-names.ts';
import { interned, type NodeId } from '../paxos/ballot.ts';

/**
 * Stores the name of each node once, so that records refer to it by a number, its place. Places are never
 * reused, so old records stay valid when the node list changes.
 */
export class NodeDictionary implements NodeCodec {
  readonly #nodes: NodeId[] = [];
  readonly #indexes = new Map<NodeId, number>();
  /** Number of entries that takeNew() has returned. */
  #taken = 0;

  encode(to: ByteWriter, node: NodeId): void {
    to.natural(this.intern(node));
  }

  decode(from: ByteReader, what: string): NodeId {
    const index = from.natural(what);
    const node = this.#nodes[index];
    if (node !== undefined) return node;
    throw new MalformedError(what, `a place below ${this.#nodes.length}`, index);
  }

  /** The node's place. Assigns the next one to a new node. */
  intern(node: NodeId): number {
    const known = this.#indexes.get(node);
    if (known !== undefined) return known;
    const index = this.#nodes.push(interned(node)) - 1;
    this.#indexes.set(node, index);
    return index;
  }

  /** The entries added since the last call. They must be stored with the records that refer to them. */
  takeNew(): [number, NodeId][] {
    if (this.#taken === this.#nodes.length) return [];
    const added = [...this.#nodes.entries()].slice(this.#taken);
    this.#taken = this.#nodes.length;
    return added;
  }
}
