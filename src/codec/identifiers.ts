import type { ByteReader, ByteWriter } from '../bytes.ts';
import type { BatchNumber } from '../counter/state.ts';
import { MAX_NAME_BYTES } from '../limits.ts';
import type { NodeId } from '../paxos/ballot.ts';

/** How node IDs are encoded. Links and the store each replace them with small numbers. */
export interface NodeCodec {
  encode(to: ByteWriter, node: NodeId): void;
  decode(from: ByteReader, what: string): NodeId;
}

/** Written instead of a node's number when its ID follows. */
const BY_NAME = 0;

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

/** The number of a batch or of a read round. */
export function encodeNumber(to: ByteWriter, { incarnation, sequence }: BatchNumber): void {
  to.natural(incarnation);
  to.natural(sequence);
}

export function decodeNumber(from: ByteReader): BatchNumber {
  return { incarnation: from.natural('incarnation'), sequence: from.natural('sequence') };
}
