/** Reads a journal file through a window, and finds the valid entries in it. */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import {
  checksum,
  damaged,
  fileOf,
  HEADER_BYTES,
  isHeaderOf,
  type JournalLocation,
  PAGE_BYTES,
  type Tail,
} from './entry-format.ts';

/** Recovery reads this much at a time, because the files may have been written under a higher memory limit. */
export const WINDOW_BYTES = 1_048_576;

export interface FileReader {
  readonly size: number;
  /** The bytes from `start` up to `end`, which must be within the file. They are valid until the next call. */
  read(start: number, end: number): Buffer;
}

export function reading<T>(location: JournalLocation, generation: number, use: (file: FileReader) => T): T {
  const attempt = <Result>(call: () => Result): Result => {
    try {
      return call();
    } catch (cause) {
      throw damaged(location, generation, 'it cannot be read', { cause });
    }
  };
  const descriptor = attempt(() => openSync(fileOf(location.directory, generation), 'r'));
  try {
    const { size } = attempt(() => fstatSync(descriptor));
    let window = Buffer.allocUnsafe(Math.min(size, WINDOW_BYTES));
    let [from, to] = [0, 0];
    const read = (start: number, end: number) => {
      if (start < from || end > to) {
        if (end - start > window.length) window = Buffer.allocUnsafe(end - start);
        [from, to] = [start, Math.min(size, start + window.length)];
        attempt(() => readAll(descriptor, window.subarray(0, to - from), from));
      }
      return window.subarray(start - from, end - from);
    };
    return use({ size, read });
  } finally {
    closeSync(descriptor);
  }
}

function readAll(descriptor: number, bytes: Buffer, position: number): void {
  for (let at = 0; at < bytes.length;) {
    const count = readSync(descriptor, bytes, at, bytes.length - at, position + at);
    if (count === 0) throw new Error('it was truncated while it was being read');
    at += count;
  }
}

export interface EntryAt {
  readonly number: number;
  readonly at: number;
}

/** Searches from `start` for a valid entry with a sequence number above `number`. Null if there is none. */
export function laterEntry(
  location: JournalLocation,
  file: FileReader,
  start: number,
  generation: number,
  number: number,
): EntryAt | null {
  const pattern = Buffer.alloc(4);
  pattern.writeUInt32BE(generation);
  // Zeros make up most of a new file, and are slow to search.
  const zeros = Buffer.alloc(PAGE_BYTES + pattern.length - 1);
  for (let page = start + 8; page < file.size; page += PAGE_BYTES) {
    // A pattern that starts in this page may end in the next.
    const bytes = () => file.read(page, Math.min(file.size, page + zeros.length));
    if (zeros.equals(bytes())) continue;
    for (let hit = bytes().indexOf(pattern); hit >= 0; hit = bytes().indexOf(pattern, hit + 1)) {
      const at = page + hit;
      if (at + 8 > file.size) return null;
      const found = file.read(at + 4, at + 8).readUInt32BE();
      // Old rows can have the pattern by the thousand, and each checksum may cover megabytes.
      const isPossible = found > number && found < file.size / HEADER_BYTES;
      if (isPossible && endOfEntry(location, file, at - 8, generation, found) !== null)
        return { number: found, at: at - 8 };
    }
  }
  return null;
}

/** Null if the entry is missing or incomplete. */
export function endOfEntry(
  location: JournalLocation,
  file: FileReader,
  at: number,
  generation: number,
  number: number,
): number | null {
  if (at + HEADER_BYTES > file.size) return null;
  const header = file.read(at, at + HEADER_BYTES);
  if (!isHeaderOf(header, generation, number)) return null;
  const [end, expected] = [at + HEADER_BYTES + header.readUInt32BE(0), header.readUInt32BE(4)];
  return end <= file.size && checksum(location, number, file.read(at + 8, end)) === expected ? end : null;
}

/** What is left of an entry at `tail`, or null. An append fills its last page with zeros, and older generations follow that. */
export function remainsAt(file: FileReader, { generation, entries, end }: Tail): Buffer | null {
  const pageEnd = Math.min(file.size, PAGE_BYTES * Math.ceil(end / PAGE_BYTES));
  const header = file.read(end, Math.min(file.size, end + HEADER_BYTES));
  if (header.length === HEADER_BYTES && isHeaderOf(header, generation, entries)) {
    const claimedEnd = end + HEADER_BYTES + header.readUInt32BE(0);
    return file.read(end, Math.max(end + HEADER_BYTES, claimedEnd <= file.size ? claimedEnd : pageEnd));
  }
  const rest = file.read(end, pageEnd);
  return rest.some((byte) => byte !== 0) ? rest : null;
}
