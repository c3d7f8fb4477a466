/** The LMDB database of a store: its tables, and durable transactions. */
import { setImmediate } from 'node:timers/promises';
import { type Key, open, type RootDatabase } from 'lmdb';
import { isAddressSpaceLimited } from '../observe/ulimit.ts';
import { ChangeIndex } from './change-index.ts';
import {
  changeRecords,
  counterRecords,
  dictionaryRecords,
  nodeRecords,
  pendingRecords,
  progressRecords,
} from './codec.ts';
import { StoreError } from './errors.ts';
import { NodeDictionary } from './node-dictionary.ts';
import { nameKeys, numberKeys, type Operation, Table } from './table.ts';

/** `disk` survives a power cut. `process` survives only the end of the process, and is faster. */
export type Durability = 'disk' | 'process';

export type Database = Readonly<ReturnType<typeof openDatabase>>;

/** The only key of `meta`. */
export const NODE = 'node';
/** The only key of `progress`: the first generation of the journal that LMDB may lack. */
export const GENERATION = 'generation';

/**
 * Address space, not memory, for LMDB's file. lmdb-js doubles a map that is too small but keeps the old one,
 * and pages read through several maps count several times as memory. A map larger than the address space
 * kills the process.
 */
const MAP_BYTES = 2 ** 32;
/** Records per transaction of a checkpoint. A transaction blocks the main thread, so keep it short. */
export const RECORDS_PER_CHECKPOINT_COMMIT = 1_024;

/** `readAt`: only reads, through this link to the file, beside which LMDB makes its lock file. */
export function openDatabase(file: string, durability: Durability, readOnlyLink: string | null = null) {
  let root: RootDatabase<Buffer, Key> | null = null;
  try {
    const encoding = 'binary';
    // Otherwise a transaction resolves before it is on disk, and the journal would reuse its file too early.
    const opened = open<Buffer, Key>(readOnlyLink ?? file, {
      encoding,
      readOnly: readOnlyLink !== null,
      overlappingSync: false,
      // Otherwise a failed write also rejects a promise that no caller can catch.
      eventTurnBatching: false,
      noSync: durability === 'process',
      ...(isAddressSpaceLimited() ? {} : { mapSize: MAP_BYTES }),
    });
    root = opened;
    const dictionary = new NodeDictionary();
    const registers = counterRecords(dictionary);
    const changes = new Table(file, 'changes', opened, numberKeys, changeRecords);
    return {
      root: opened,
      /** The dictionary that the registers use for the names of nodes. */
      dictionary,
      registers: new Table(file, 'registers', opened, nameKeys, registers),
      nodes: new Table(file, 'nodes', opened, numberKeys, dictionaryRecords),
      /** Up to date after `changeIndex.update()`. */
      changes,
      changeIndex: new ChangeIndex(changes),
      allPending: new Table(file, 'allPending', opened, nameKeys, pendingRecords),
      meta: new Table(file, 'meta', opened, nameKeys, nodeRecords),
      /** How far LMDB has taken over the journal. Never in the journal itself. */
      progress: new Table(file, 'progress', opened, nameKeys, progressRecords),
    };
  } catch (cause) {
    void root?.close();
    throw new StoreError(`${file}: LMDB cannot open it`, { cause });
  }
}

/** Adds operations to the tables in memory. They must be durable in the journal. */
export function applyOperations(database: Database, operations: readonly Operation[]): void {
  for (const operation of operations) {
    const { table, key, move } = operation;
    database[table as 'registers' | 'nodes' | 'changes' | 'allPending' | 'meta'].apply(operation);
    if (move !== null) database.changeIndex.move(key as string, move);
  }
}

/**
 * A checkpoint: moves all applied operations to LMDB. Resolves when those before `generation` are on disk. It
 * takes several transactions; after a crash between them, the journal replays everything. `timed` wraps each
 * transaction with a timeout, as a slow disk may need long for all of them.
 */
export async function checkpoint(
  database: Database,
  generation: number,
  timed = (transaction: Promise<void>) => transaction,
): Promise<void> {
  const { root, registers, nodes, changes, allPending, meta, progress } = database;
  database.changeIndex.update();
  const tables = [registers, nodes, changes, allPending, meta];
  const checkpoints = tables.map((table) => table.checkpoint());
  const puts: (() => void)[] = [];
  for (const table of checkpoints) {
    for (const put of table)
      if (puts.push(put) === RECORDS_PER_CHECKPOINT_COMMIT) await timed(commit(root, puts.splice(0)));
  }
  if (puts.length > 0) await timed(commit(root, puts));
  progress.apply(progress.put(GENERATION, generation));
  await timed(commit(root, [...progress.checkpoint()]));
  for (const table of [...tables, progress]) table.checkpointed();
}

/** One transaction: resolves when all of it is durable, rejects if none of it is. */
export async function commit(root: RootDatabase<Buffer, Key>, puts: readonly (() => void)[]): Promise<void> {
  try {
    await root.batch(() => {
      for (const put of puts) put();
    });
    await root.flushed;
  } catch (error) {
    throw await reasonOf(error);
  }
}

/** The reason is in a promise of the error, which must be handled here and does not always settle. */
async function reasonOf(error: unknown): Promise<unknown> {
  if (!(error instanceof Error && 'commitError' in error)) return error;
  const reason = Promise.resolve(error.commitError).catch((commitError: unknown) => commitError);
  return Promise.race([reason, setImmediate(error)]);
}
