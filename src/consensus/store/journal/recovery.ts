/** Finds the generations that a stopped node has left in its journal, tells a torn write from damage, and replays them. */
import { existsSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { ByteReader, MalformedError } from '../../../base/bytes.ts';
import { StoreError } from '../errors.ts';
import {
  damaged,
  decodePreamble,
  FIRST_GENERATION,
  fileOf,
  HEADER_BYTES,
  type JournalLocation,
  type Tail,
} from './entry-format.ts';
import { endOfEntry, type FileReader, reading, remainsAt } from './file-reader.ts';
import { JOURNAL_BYTES } from './journal.ts';
import { laterEntry } from './search.ts';

export interface Generation extends Tail {
  /** The offset of each transaction's entry, in commit order. */
  readonly transactions: readonly number[];
  readonly previousEntries: number;
}

export interface Recovered {
  /** The latest generation that was started. */
  readonly current: Generation;
  /** The one before it. Null if it is both checkpointed and gone. */
  readonly previous: Generation | null;
}

/**
 * Reads the journal. `generation` is the first one that is not checkpointed. It fsyncs the files first, because a killed
 * process may have left entries in the page cache only, and the node is about to rely on them.
 */
export async function recover(location: JournalLocation, generation: number): Promise<Recovered> {
  for (const each of [generation, generation + 1]) await syncFile(location, each);
  const older = parse(location, generation);
  if (older === null) throw damaged(location, generation, `generation ${generation} is missing`);
  const newer = parse(location, generation + 1);
  if (newer === null) return { current: older, previous: checkpointedBefore(location, older) };
  if (newer.previousEntries === older.entries) return { current: newer, previous: older };
  const found = `expected ${newer.previousEntries} valid entries, found ${older.entries}`;
  throw damaged(location, generation, found);
}

/** What the preamble of the later file says, for a store that has lost its own record of that. Null if neither preamble is intact. */
export function latestPreamble(
  directory: string,
): { readonly identity: string; readonly generation: number } | null {
  // The checksum of a preamble doesn't depend on the identity.
  const location = { directory, identity: '', durability: 'process', bytes: JOURNAL_BYTES } as const;
  const preambleIn = (file: FileReader) => {
    const generation = file.size < HEADER_BYTES ? 0 : file.read(0, HEADER_BYTES).readUInt32BE(8);
    const end = endOfEntry(location, file, 0, generation, 0);
    return end === null
      ? []
      : [{ ...decodePreamble(new ByteReader(file.read(HEADER_BYTES, end))), generation }];
  };
  const found = [0, 1].flatMap((each) =>
    existsSync(fileOf(directory, each)) ? reading(location, each, preambleIn) : [],
  );
  return found.sort((a, b) => b.generation - a.generation)[0] ?? null;
}

/** Replaying more of a checkpointed generation would delay a restart, and rarely spare a peer's catch-up a scan. */
const CHECKPOINTED_BYTES = 4_194_304;

/**
 * The end of a checkpointed generation, which only saves scans. It may be incomplete, because the next one was about to
 * overwrite it.
 */
function checkpointedBefore(location: JournalLocation, next: Generation): Generation | null {
  if (next.generation === FIRST_GENERATION) return null;
  try {
    const found = parse(location, next.generation - 1);
    if (found?.entries !== next.previousEntries) return null;
    const first = Math.max(
      0,
      found.transactions.findLastIndex((at) => found.end - at >= CHECKPOINTED_BYTES),
    );
    return { ...found, transactions: found.transactions.slice(first) };
  } catch (error) {
    if (error instanceof StoreError) return null;
    throw error;
  }
}

/** Calls `apply` with each transaction, which is valid only during the call, and reports a MalformedError from it as damage. */
export function replay(
  location: JournalLocation,
  { generation, entries, transactions, end }: Generation,
  apply: (transaction: Buffer) => void,
): void {
  reading(location, generation, (file) => {
    for (const [index, at] of transactions.entries()) {
      const transaction = file.read(at + HEADER_BYTES, transactions[index + 1] ?? end);
      decoded(location, generation, entries - transactions.length + index, () => apply(transaction));
    }
  });
}

/**
 * Null unless something follows the generation's last valid entry. A crash leaves a torn entry there, which was never acknowledged.
 * But damage to the last entry looks the same.
 */
export function tornEntry(location: JournalLocation, tail: Tail): StoreError | null {
  if (reading(location, tail.generation, (file) => remainsAt(file, tail)) === null) return null;
  const what = `the last entry of the journal, number ${tail.entries}, was torn by a crash or is damaged`;
  return new StoreError(`${fileOf(location.directory, tail.generation)}: ${what}`);
}

/** Null if the generation was never started. */
function parse(location: JournalLocation, generation: number): Generation | null {
  return reading(location, generation, (file) => {
    if (file.size === 0) throw damaged(location, generation, 'it is empty');
    const { offsets, end } = entriesOf(location, generation, file);
    if (offsets.length === 0) return null;
    const first = file.read(HEADER_BYTES, offsets[1] ?? end);
    const { identity, fileBytes, previousEntries } = decoded(location, generation, 0, () =>
      decodePreamble(new ByteReader(first)),
    );
    if (identity !== location.identity)
      throw damaged(location, generation, `it belongs to store ${identity}`);
    if (file.size < fileBytes) {
      const found = `expected ${fileBytes} bytes, found ${file.size}: it was truncated`;
      throw damaged(location, generation, found);
    }
    return { generation, entries: offsets.length, end, previousEntries, transactions: offsets.slice(1) };
  });
}

async function syncFile(location: JournalLocation, generation: number): Promise<void> {
  if (location.durability !== 'disk') return;
  try {
    const file = await open(fileOf(location.directory, generation), 'r+');
    await file.datasync().finally(() => file.close());
  } catch (cause) {
    throw damaged(location, generation, 'it cannot be read', { cause });
  }
}

/** The offsets of the valid entries, and the end of the last one. */
function entriesOf(location: JournalLocation, generation: number, file: FileReader) {
  const offsets: number[] = [];
  let end = 0;
  for (;;) {
    const next = endOfEntry(location, file, end, generation, offsets.length);
    if (next === null) break;
    offsets.push(end);
    end = next;
  }
  // Entries are written one at a time, so a valid entry after an invalid one means corruption rather than a crash.
  const later = laterEntry(location, file, end, generation, offsets.length);
  if (later === null) return { offsets, end };
  throw damaged(location, generation, `entry ${offsets.length} is damaged, entry ${later.number} is not`);
}

/** An entry that has a valid checksum but cannot be decoded is also treated as damage. */
function decoded<T>(location: JournalLocation, generation: number, number: number, decode: () => T): T {
  try {
    return decode();
  } catch (cause) {
    if (!(cause instanceof MalformedError)) throw cause;
    throw damaged(location, generation, `entry ${number} cannot be decoded: ${cause.message}`, { cause });
  }
}
