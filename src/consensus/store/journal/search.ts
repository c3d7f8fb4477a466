/**
 * Searches a journal file for a valid entry at an unknown offset. The leftovers of an older generation can resemble thousands of
 * headers, each of which claims megabytes. So their checksums are not computed one by one, but derived from one pass per batch of them.
 */
import { crc32 } from 'node:zlib';
import { reseeded } from './crc.ts';
import { HEADER_BYTES, type JournalLocation, PAGE_BYTES, seedOf } from './entry-format.ts';
import { type FileReader, WINDOW_BYTES } from './file-reader.ts';

/** The number of candidates per pass. It starts small, because in a damaged file the first one is usually an entry. */
const BATCH = { first: 1, growth: 16, max: 65_536 };

export interface EntryAt {
  readonly number: number;
  readonly at: number;
}

interface Candidate extends EntryAt {
  readonly end: number;
  readonly checksum: number;
}

/** Searches from `start` for a valid entry with a sequence number above `number`. Null if there is none. */
export function laterEntry(
  location: JournalLocation,
  file: FileReader,
  start: number,
  generation: number,
  number: number,
): EntryAt | null {
  let batch: Candidate[] = [];
  let size = BATCH.first;
  for (const candidate of candidates(file, start, generation)) {
    if (candidate.number <= number || batch.push(candidate) < size) continue;
    const found = firstValid(location, file, batch);
    if (found !== null) return found;
    [batch, size] = [[], Math.min(BATCH.max, BATCH.growth * size)];
  }
  return firstValid(location, file, batch);
}

/** Everything from `start` on that reads as a header of this generation, with a length and a number that the file has room for. */
function* candidates(file: FileReader, start: number, generation: number): Generator<Candidate, void> {
  const pattern = Buffer.alloc(4);
  pattern.writeUInt32BE(generation);
  // A header that starts in one page may end in the next.
  const zeros = Buffer.alloc(PAGE_BYTES + HEADER_BYTES - 1);
  for (let page = start; page < file.size; page += PAGE_BYTES) {
    const bytes = file.read(page, Math.min(file.size, page + zeros.length));
    // Zeros make up most of a new file, and are slow to search.
    if (zeros.equals(bytes)) continue;
    const found: Candidate[] = [];
    for (
      let hit = bytes.indexOf(pattern, 8);
      hit >= 0 && hit + 8 <= bytes.length;
      hit = bytes.indexOf(pattern, hit + 1)
    ) {
      const at = page + hit - 8;
      const end = at + HEADER_BYTES + bytes.readUInt32BE(hit - 8);
      const number = bytes.readUInt32BE(hit + 4);
      if (end <= file.size && number < file.size / HEADER_BYTES)
        found.push({ number, at, end, checksum: bytes.readUInt32BE(hit - 4) });
    }
    // Only now, because the caller's reads invalidate `bytes`.
    yield* found;
  }
}

function firstValid(
  location: JournalLocation,
  file: FileReader,
  batch: readonly Candidate[],
): EntryAt | null {
  const running = runningChecksums(
    file,
    batch.flatMap(({ at, end }) => [at + 8, end]),
  );
  const found = batch.find(({ number, at, end, checksum }) => {
    const [before, after] = [running.get(at + 8) as number, running.get(end) as number];
    return reseeded(after, end - at - 8, before, seedOf(location, number)) === checksum;
  });
  return found === undefined ? null : { number: found.number, at: found.at };
}

/** For each offset, the CRC-32 of the bytes from the lowest offset up to it. */
function runningChecksums(file: FileReader, offsets: readonly number[]): Map<number, number> {
  const sorted = Float64Array.from(offsets).sort();
  const running = new Map<number, number>();
  let [at, crc] = [sorted[0] ?? 0, 0];
  for (const offset of sorted) {
    while (at < offset) {
      const end = Math.min(offset, at + WINDOW_BYTES);
      crc = crc32(file.read(at, end), crc);
      at = end;
    }
    running.set(offset, crc);
  }
  return running;
}
