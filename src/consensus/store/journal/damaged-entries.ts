/** Finds the entries of a damaged journal file, for salvage.ts, and corrects those in which one bit has flipped. */
import { StoreError } from '../errors.ts';
import { POLYNOMIAL } from './crc.ts';
import { encodeEntry, HEADER_BYTES, type JournalLocation, type Tail } from './entry-format.ts';
import { endOfEntry, type FileReader, reading, remainsAt, WINDOW_BYTES } from './file-reader.ts';
import { type EntryAt, laterEntry } from './search.ts';

/** `corrected`: the checksum matches after flipping one bit. `lost`: the bytes are whatever is in the place of one or more transactions. */
export type EntryCondition = 'intact' | 'corrected' | 'lost';

/** Calls `visit` with each transaction of a generation that may be damaged, in commit order. The bytes are valid only during the call. */
export function salvageGeneration(
  location: JournalLocation,
  generation: number,
  visit: (transaction: Buffer, condition: EntryCondition) => void,
): void {
  const visitDamaged = (bytes: Buffer, number: number) => {
    const content = corrected(location, generation, number, bytes);
    visit(content ?? bytes.subarray(HEADER_BYTES), content === null ? 'lost' : 'corrected');
  };
  try {
    reading(location, generation, (file) => {
      let tail: Tail = { generation, entries: 0, end: 0 };
      for (const { number, at, end } of validEntries(location, generation, file)) {
        const gap = file.read(Math.min(tail.end, at), at);
        // The preamble is no transaction, so losing it loses nothing.
        if (number > Math.max(1, tail.entries)) visitDamaged(gap, tail.entries);
        if (number > 0) visit(file.read(at + HEADER_BYTES, end), 'intact');
        tail = { generation, entries: number + 1, end };
      }
      const remains = remainsAt(file, tail);
      if (remains !== null) visitDamaged(remains, tail.entries);
    });
  } catch (error) {
    // The file is missing or can't be read any further, which `recover` has reported.
    if (!(error instanceof StoreError)) throw error;
  }
}

/** All valid entries in the file, wherever they are, by sequence number. */
function validEntries(location: JournalLocation, generation: number, file: FileReader) {
  const found = new Map<number, { number: number; at: number; end: number }>();
  for (let next: EntryAt | null = { number: 0, at: 0 }; next !== null;) {
    const { number, at }: EntryAt = next;
    const end = endOfEntry(location, file, at, generation, number);
    if (end !== null) found.set(number, { number, at, end });
    next = end === null ? laterEntry(location, file, at, generation, 0) : { number: number + 1, at: end };
  }
  return [...found.values()].sort((a, b) => a.number - b.number);
}

/**
 * The content of the entry that fills `bytes`, if at most one bit of its content or checksum has flipped. Each bit changes a CRC by a
 * value of its own. Worse damage may match one of those by chance, so the result is good enough for a salvage, but not for a node.
 */
function corrected(
  location: JournalLocation,
  generation: number,
  number: number,
  bytes: Buffer,
): Buffer | null {
  if (number === 0 || bytes.length <= HEADER_BYTES) return null;
  const entry = Buffer.alloc(bytes.length);
  encodeEntry(entry, location, generation, number, bytes.subarray(HEADER_BYTES));
  const content = entry.subarray(HEADER_BYTES);
  const difference = entry.readInt32BE(4) ^ bytes.readInt32BE(4);
  if ((difference & (difference - 1)) === 0) return content;
  // The longer the entry, the likelier a match by chance.
  if (content.length > WINDOW_BYTES) return null;
  for (let [bit, change] = [8 * content.length - 1, POLYNOMIAL | 0]; bit >= 0; bit -= 1) {
    if (change === difference) {
      (content[bit >> 3] as number) ^= 1 << (bit & 7);
      return content;
    }
    change = (change >>> 1) ^ (change & 1 ? POLYNOMIAL : 0);
  }
  return null;
}
