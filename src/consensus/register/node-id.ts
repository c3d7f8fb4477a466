/** Node IDs inside an encoded state. A cluster has few of them and every state repeats them, so both directions are cached. */
import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { MAX_NAME_BYTES, NODE_TABLE_SIZE } from '../../base/limits.ts';
import { interned, type NodeId } from '../paxos/ballot.ts';

/** A node ID that is a lowercase UUID, with its 128 bits as four signed 32-bit words. */
export interface Uuid {
  readonly node: NodeId;
  readonly a: number;
  readonly b: number;
  readonly c: number;
  readonly d: number;
}

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

const byNode = new Map<NodeId, Uuid | null>();
/** Keyed by the XOR of the words. If two IDs collide, they evict each other. */
const byHash = new Map<number, Uuid>();

function remember<K, V>(cache: Map<K, V>, key: K, value: V): V {
  if (cache.size >= NODE_TABLE_SIZE) cache.clear();
  cache.set(key, value);
  return value;
}

/** Returns null if `node` is not a lowercase UUID. */
export function asUuid(node: NodeId): Uuid | null {
  const known = byNode.get(node);
  return known === undefined ? remember(byNode, node, UUID.test(node) ? parse(node) : null) : known;
}

function parse(node: NodeId): Uuid {
  const bytes = Buffer.from(node.replaceAll('-', ''), 'hex');
  const word = (index: number) => bytes.readInt32BE(4 * index);
  return { node, a: word(0), b: word(1), c: word(2), d: word(3) };
}

export function encodeUuid(to: ByteWriter, { a, b, c, d }: Uuid): void {
  to.word(a);
  to.word(b);
  to.word(c);
  to.word(d);
}

/** Returns an interned string. */
export function decodeUuid(from: ByteReader, what: string): NodeId {
  const a = from.word(what);
  const b = from.word(what);
  const c = from.word(what);
  const d = from.word(what);
  const hash = a ^ b ^ c ^ d;
  const known = byHash.get(hash);
  if (known !== undefined && known.a === a && known.b === b && known.c === c && known.d === d)
    return known.node;
  const digits = [a, b, c, d].map((word) => (word >>> 0).toString(16).padStart(8, '0')).join('');
  const node = interned(digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'));
  return remember(byHash, hash, { node, a, b, c, d }).node;
}

/** Reads a node ID that was written as text. Returns an interned string. */
export function decodeNodeText(from: ByteReader, what: string): NodeId {
  return interned(from.text(what, MAX_NAME_BYTES));
}

/** How node IDs are encoded. Links and the store each replace them with small numbers. */
export interface NodeCodec {
  encode(to: ByteWriter, node: NodeId): void;
  decode(from: ByteReader, what: string): NodeId;
}
