/** The store's LMDB database: its tables, transactions and checkpoints. */
import { setImmediate } from 'node:timers/promises';
import { type Key, open, type RootDatabase } from 'lmdb';
import { isAddressSpaceLimited } from '../observe/ulimit.ts';
import {
  changeRecords,
  counterRecords,
  dictionaryRecords,
  NodeDictionary,
  nodeRecords,
  pendingRecords,
  progressRecords,
} from './codec.ts';
import { StoreError } from './errors.ts';
import { type Move, type Mutation, nameKeys, numberKeys, Table } from './table.ts';

/** `disk` survives a power failure. `process` is faster, but survives only a process crash. */
export type Durability = 'disk' | 'process';

export type Database = Readonly<ReturnType<typeof openDatabase>>;

/** The only key in `meta`. */
export const NODE = 'node';
/** The only key in `progress`: the first journal generation that has not been fully checkpointed. */
export const GENERATION = 'generation';

/**
 * The address space (not memory) reserved for the data file. lmdb-js doubles a map that is too small but keeps the old
 * one, and a page read through several maps counts several times toward RSS. A map that exceeds the process's address
 * space limit kills the process.
 */
const MAP_BYTES = 2 ** 32;
/** Building a transaction blocks the main thread, so a checkpoint is split into small ones. */
export const RECORDS_PER_CHECKPOINT_COMMIT = 1_024;

/**
 * @param readOnlyLink Opens the file read-only through this symlink, so that LMDB puts its lock file next to the link.
 */
export function openDatabase(file: string, durability: Durability, readOnlyLink: string | null = null) {
  let root: RootDatabase<Buffer, Key> | null = null;
  try {
    const encoding = 'binary';
    // With overlappingSync, a transaction resolves before it is on disk, and the journal would reuse a file too early.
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
      /** The node IDs that the registers refer to. */
      dictionary,
      registers: new Table(file, 'registers', opened, nameKeys, registers),
      nodes: new Table(file, 'nodes', opened, numberKeys, dictionaryRecords),
      /** Only current after `changeIndex.update()`. */
      changes,
      changeIndex: new ChangeIndex(changes),
      allPending: new Table(file, 'allPending', opened, nameKeys, pendingRecords),
      meta: new Table(file, 'meta', opened, nameKeys, nodeRecords),
      /** Tracks checkpoints. Writes to this table never go through the journal. */
      progress: new Table(file, 'progress', opened, nameKeys, progressRecords),
    };
  } catch (cause) {
    void root?.close();
    throw new StoreError(`${file}: LMDB cannot open it`, { cause });
  }
}

/** Applies mutations to the memtables. They must already be durable in the journal. */
export function applyMutations(database: Database, mutations: readonly Mutation[]): void {
  for (const mutation of mutations) {
    const { table, key, move } = mutation;
    database[table as 'registers' | 'nodes' | 'changes' | 'allPending' | 'meta'].apply(mutation);
    if (move !== null) database.changeIndex.move(key as string, move);
  }
}

/**
 * Moves all applied mutations to LMDB, and resolves once everything before `generation` is on disk. A checkpoint takes
 * several transactions. After a crash between two of them, the whole journal is replayed.
 *
 * @param timed Adds a timeout to each transaction. A timeout for the whole checkpoint would be too strict on a slow
 * disk.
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

/** Runs `puts` in one atomic transaction, and resolves once it is durable. */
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

/** lmdb-js puts the cause in a promise on the error. That promise must be handled, and it doesn't always settle. */
async function reasonOf(error: unknown): Promise<unknown> {
  if (!(error instanceof Error && 'commitError' in error)) return error;
  const reason = Promise.resolve(error.commitError).catch((commitError: unknown) => commitError);
  return Promise.race([reason, setImmediate(error)]);
}

/** Applying this many moves takes about a millisecond. */
const MAX_BUFFERED_MOVES = 1_024;

/**
 * Indexes counters by the change number of their chosen vote, so that a peer can ask what changed since a given number.
 * A busy counter gets a new number with every vote, but peers ask only every few seconds, so moves are buffered and
 * only the latest one is applied before a query or a checkpoint.
 */
class ChangeIndex {
  readonly #table: Table<number, string>;
  #moves = new Map<string, { readonly from: number; to: number }>();

  constructor(table: Table<number, string>) {
    this.#table = table;
  }

  /** Buffers a move that is already durable in the journal. */
  move(counter: string, { from, to }: Move): void {
    const earlier = this.#moves.get(counter);
    if (earlier !== undefined) earlier.to = to;
    else if (this.#moves.set(counter, { from, to }).size >= MAX_BUFFERED_MOVES) this.update();
  }

  /** Applies the buffered moves to the table. */
  update(): void {
    if (this.#moves.size === 0) return;
    const table = this.#table;
    // Inserting keys in ascending order saves the memtable a sort.
    for (const [counter, { from, to }] of [...this.#moves].sort(([, a], [, b]) => a.to - b.to)) {
      if (from > 0) table.apply(table.remove(from));
      if (to > 0) table.apply(table.put(to, counter));
    }
    this.#moves = new Map();
  }
}
