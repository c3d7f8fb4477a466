/**
 * Opens the store's LMDB file. We stay on lmdb-js 2, which has LMDB's own page allocator, because that of version 3 can fail
 * valid commits and damage the file. See "The version of lmdb-js" in docs/internals/decisions.md.
 */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { type Key, open, type RootDatabase } from 'lmdb';
import { type Clock, SYSTEM_CLOCK } from '../../../base/clock.ts';
import { isAddressSpaceLimited } from '../../../base/runtime/ulimit.ts';
import { assertFreeSpace } from '../directory/directory.ts';
import { DamageError, StoreError } from '../errors.ts';
import { type Durability, MAX_ENTRY_KEY_BYTES } from '../store.ts';
import { DueIndex } from '../tables/due-index.ts';
import { Table } from '../tables/table.ts';
import { CommitCounter } from '../verification/commit-counter.ts';
import type { TableOptions } from '../verification/verified-records.ts';
import type { OnDamage } from './lmdb-format.ts';
import { assertOpenable } from './preflight.ts';
import { Writer } from './writer.ts';

export type Database = Readonly<ReturnType<typeof openDatabase>>;

/**
 * The address space (not memory) reserved for the data file. lmdb-js doubles a map that is too small but keeps the old
 * one, and a page read through several maps counts several times toward RSS. Under an address space limit, the map
 * starts at the size of the file instead.
 */
const MAP_BYTES = 2 ** 34;

export interface DatabaseOptions {
  /** Opens the file read-only through this symlink, so that LMDB puts its lock file next to the link. */
  readonly readOnlyLink?: string | null;
  readonly onDamage?: OnDamage | undefined;
  readonly witnesses?: TableOptions['witnesses'];
  /** Uses the records of `meta` even if their witnesses differ, because nothing else can be read without them. The caller must scan it. */
  readonly salvagesMeta?: boolean;
  /** The most memory for the key filter of the registers, and as much for that of the entries. Without this, they have none. */
  readonly filterBytes?: number;
  readonly clock?: Clock;
}

export function openDatabase(
  file: string,
  durability: Durability,
  {
    readOnlyLink = null,
    onDamage,
    witnesses = 'required',
    salvagesMeta = false,
    filterBytes,
    clock = SYSTEM_CLOCK,
  }: DatabaseOptions = {},
) {
  // If a table's name is damaged, an empty table must not take its place.
  const isNew = !existsSync(file);
  assertOpenable(readOnlyLink ?? file, readOnlyLink !== null);
  let root: RootDatabase<Buffer, Key> | null = null;
  try {
    const encoding = 'binary';
    // With overlappingSync, a transaction resolves before it is on disk, and the journal would reuse a file too early.
    const options = {
      encoding,
      // Six tables, and the witnesses of each.
      maxDbs: 12,
      readOnly: readOnlyLink !== null,
      overlappingSync: false,
      // Otherwise a failed write also rejects a promise that no caller can catch.
      eventTurnBatching: false,
      // Read-ahead turns each page fault into a read of 128 kB or more, and pushes useful pages out of the cache.
      ...{ noReadAhead: readOnlyLink === null },
      noSync: durability === 'process',
      ...(isAddressSpaceLimited() ? {} : { mapSize: MAP_BYTES }),
    } as const;
    root = open<Buffer, Key>(readOnlyLink ?? file, { ...options });
    // A file that nothing writes to can't go back behind a commit.
    const beforeRead = readOnlyLink === null ? () => commits.verify() : undefined;
    const tableOptions = { create: isNew, witnesses, beforeRead, clock };
    const registers = new Table({ file, name: 'registers', onDamage }, root, tableOptions, { filterBytes });
    const entries = new Table({ file, name: 'entries', onDamage }, root, tableOptions, {
      filterBytes,
      maxKeyBytes: MAX_ENTRY_KEY_BYTES,
    });
    const allPending = new Table({ file, name: 'allPending', onDamage }, root, tableOptions);
    const meta = new Table({ file, name: 'meta', onDamage }, root, {
      ...tableOptions,
      salvages: salvagesMeta,
    });
    const commits: CommitCounter = new CommitCounter({ file, onDamage }, root, { witnesses });
    const writer = new Writer(root, file, options, commits, onDamage);
    const dueIndex = new DueIndex(root, writer, 'due', registers, tableOptions);
    const dueEntries = new DueIndex(root, writer, 'dueEntries', entries, tableOptions);
    return {
      root,
      writer,
      commits,
      registers,
      dueIndex,
      entries,
      dueEntries,
      allPending,
      /** A few records with fixed keys, which meta.ts and commit-counter.ts define. */
      meta,
      /** What LMDB has of each. */
      tables: [meta, allPending, registers, entries, dueIndex, dueEntries].map(({ stored }) => stored),
    };
  } catch (cause) {
    void root?.close();
    // A table is missing, so its name is damaged.
    if (cause instanceof StoreError && cause.cause === undefined)
      throw new DamageError(`${file}: LMDB cannot open it: ${cause.message}`);
    throw new StoreError(`${file}: LMDB cannot open it`, { cause });
  }
}

/** A new store has no lock file yet, and needs space for its first pages. See preflight.ts. */
export async function openWithSpaceCheck(
  file: string,
  durability: Durability,
  options?: DatabaseOptions,
): Promise<Database> {
  if (!existsSync(`${file}-lock`)) await assertFreeSpace(dirname(file));
  return openDatabase(file, durability, options);
}
