/** Reads a journal file through a window, and checks the entries in it. */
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
