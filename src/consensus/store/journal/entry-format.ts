/**
 * Each of the journal's two files holds one generation of entries. An entry starts with four big-endian 32-bit numbers: the length of its
 * content, the CRC-32 of everything after that field, the generation, and the entry's sequence number.
 *
 * The first entry is a preamble with the store's identity, the file size and the number of entries in the previous
 * generation. That count distinguishes a corrupted last entry from a write torn by a crash. All other entries are
 * transactions (see transactions/mutations.ts), and their CRC-32 is seeded with the store's identity. Otherwise a client could choose
 * a counter name that looks like an entry, and recovery could find it among the leftovers of an older generation.
 */
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { DamageError, type StoreError } from '../errors.ts';
import type { Durability } from '../store.ts';

export const PAGE_BYTES = 4_096;
export const HEADER_BYTES = 16;
/** Not 0, because a new file is filled with zeros. */
export const FIRST_GENERATION = 1;

export const fileOf = (directory: string, generation: number) =>
  join(directory, `journal-${(generation - FIRST_GENERATION) % 2}`);

export interface JournalLocation {
  readonly directory: string;
  readonly identity: string;
  readonly durability: Durability;
  /** The full size of each file. */
  readonly bytes: number;
}

/** Where the next entry goes: its generation, its sequence number and its offset. */
export interface Tail {
  readonly generation: number;
  readonly entries: number;
  readonly end: number;
}

export function encodeEntry(
  bytes: Buffer,
  location: JournalLocation,
  generation: number,
  number: number,
  content: Buffer,
): void {
  bytes.set(content, HEADER_BYTES);
  bytes.writeUInt32BE(bytes.length - HEADER_BYTES, 0);
  bytes.writeUInt32BE(generation, 8);
  bytes.writeUInt32BE(number, 12);
  bytes.writeUInt32BE(checksum(location, number, bytes.subarray(8)), 4);
}

export function isHeaderOf(header: Buffer, generation: number, number: number): boolean {
  return header.readUInt32BE(8) === generation && header.readUInt32BE(12) === number;
}

export function seedOf({ identity }: JournalLocation, number: number): number {
  return number === 0 ? 0 : crc32(identity);
}

export function checksum(location: JournalLocation, number: number, bytes: Buffer): number {
  return crc32(bytes, seedOf(location, number));
}

export function damaged(
  { directory }: JournalLocation,
  generation: number,
  what: string,
  options?: ErrorOptions,
): StoreError {
  const file = fileOf(directory, generation);
  return new DamageError(`${file}: the journal is damaged: ${what}`, options);
}

type JournalPreamble = ReturnType<typeof decodePreamble>;

export function encodePreamble(
  to: ByteWriter,
  { identity, fileBytes, previousEntries }: JournalPreamble,
): void {
  to.text(identity);
  to.natural(fileBytes);
  to.natural(previousEntries);
}

export function decodePreamble(from: ByteReader) {
  return {
    identity: from.text('store identity'),
    fileBytes: from.natural('journal size'),
    previousEntries: from.natural('previous entry count'),
  };
}
