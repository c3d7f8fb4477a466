import type { ByteReader, ByteWriter } from '../bytes.ts';
import type { BatchNumber } from '../counter/state.ts';

/** The number of a batch or of a read round. */
export function encodeNumber(to: ByteWriter, { incarnation, sequence }: BatchNumber): void {
  to.natural(incarnation);
  to.natural(sequence);
}

export function decodeNumber(from: ByteReader): BatchNumber {
  return { incarnation: from.natural('incarnation'), sequence: from.natural('sequence') };
}
