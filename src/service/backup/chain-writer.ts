/**
 * Writes the files of one chain.
 *
 * Every file comes from the linearizable snapshot that an export takes. A full file has all of its records. An incremental one
 * has only the rows that the store has written since the previous file, each with its ordinary record, or marked as removed. So
 * a merged chain equals a full export by construction, and deletes, purges and resyncs need no rules of their own.
 */
import { createHash } from 'node:crypto';
import { pipeline, Readable } from 'node:stream';
import { createGzip } from 'node:zlib';
import type { Clock } from '../../base/clock.ts';
import { EXPORTED_PER_TURN, MAX_SNAPSHOT_AGE_MS } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import { nextTurn } from '../../base/overload/turns.ts';
import type { StoreWrite } from '../../consensus/index.ts';
import type { Export, Result } from '../api/execute.ts';
import type { Api } from '../api/service.ts';
import { type Archive, fingerprintOf } from './archive/archive.ts';
import { ChangedRows } from './changes.ts';
import { type Trailer, writeBackup } from './file.ts';
import { StoredChain } from './stored-chain.ts';

const HOUR = 3_600_000;
/**
 * A chain is complete at this age in milliseconds, or once its incremental files are larger than its full one and than `bytes`. Each
 * check lists all of its files, and a restore has them all open, so their number is limited too. That matters below an interval of 10 s.
 */
const CHAIN = { age: 6 * HOUR, bytes: 16_777_216, files: 2_400 };
/** Each chain gets a random share of those limits, at least this one, so that the nodes don't all write their full files at once. */
const MIN_SHARE = 0.75;
/** This takes a few milliseconds. */
const URGENT_ROWS_PER_TURN = 512;
/** zlib takes one turn of the event loop for each chunk of its output, so a chunk must fit a piece of the file. */
const GZIP = { level: 4, chunkSize: 131_072 };

/** The node that is backed up. `store` is the ID of its store. */
export type Source = Api & { readonly store: string };

export interface WriterOptions {
  readonly archive: Archive;
  /** The node's data directory. */
  readonly directory: string;
  readonly log: Log;
  readonly clock: Clock;
  /** Tests lower these. */
  readonly changedRowsBytes?: number;
  readonly filesPerChain?: number;
}

/** Is told how a file gets on. */
export interface FileObserver {
  /** The cluster is no longer needed for this file. */
  snapshotTaken(backup: Export): void;
  /** The archive has taken or returned some data. */
  progressed(): void;
  /** Whether finishing the file matters more than the latency of requests. */
  isUrgent(): boolean;
}

export class NoSnapshot extends Error {
  override readonly name = 'NoSnapshot';
}

export class ChainWriter {
  readonly chain: StoredChain;
  /** The milliseconds that it has worked on its full file, without the wait for an archive that has hung. */
  effort = 0;
  readonly #node: Source;
  readonly #options: WriterOptions;
  readonly #share = MIN_SHARE + Math.random() * (1 - MIN_SHARE);
  readonly #closing = new AbortController();
  /** Together, they have the rows that were written since the last stored file's snapshot. Each failed file adds a set. */
  #changes: ChangedRows[] = [];
  /** The last of those, and while a snapshot is being taken, the set for the file after it. */
  #recording: ChangedRows[] = [];
  /** The number of rows in the store's latest write, unless the file has already caught up with it. */
  #rowsWritten = 0;
  #storeSize = 0;
  #checksum: string | undefined;
  #isBroken = false;

  constructor(node: Source, options: WriterOptions) {
    this.#node = node;
    this.#options = options;
    this.chain = new StoredChain(node.store);
  }

  /** Whether a new chain should take over. */
  get isComplete(): boolean {
    const [full, ...others] = this.chain.files;
    if (full === undefined) return false;
    const bytes = others.reduce((sum, { size }) => sum + size, 0);
    const age = this.#options.clock.monotonic() - full.at;
    const used = [
      age / CHAIN.age,
      bytes / Math.max(CHAIN.bytes, full.size),
      others.length / (this.#options.filesPerChain ?? CHAIN.files),
    ];
    return Math.max(...used) >= this.#share;
  }

  get canContinue(): boolean {
    return this.chain.isWhole && !this.#isBroken && this.chain.files.length < 2 * CHAIN.files;
  }

  /** Whether more names are waiting on disk than the store has rows, so that a full file would be cheaper than the next one. */
  get isFarBehind(): boolean {
    return this.#changes.reduce((sum, { spilled }) => sum + spilled, 0) > this.#storeSize;
  }

  /** Call this in the turn in which `write` becomes visible. `horizon` is the store's after it. */
  applied(write: StoreWrite, horizon: number): void {
    const { counters, chosenRuns = [], entries = [] } = write;
    this.#rowsWritten = chosenRuns.reduce(
      (sum, { from, to }) => sum + to - from,
      counters.length + entries.length,
    );
    for (const changes of this.#recording) changes.record(write, horizon);
  }

  /** Stores the next file, and resolves with its compressed size. After a failure, the next file makes up for this one. */
  async write(observer: FileObserver): Promise<number> {
    const { clock } = this.#options;
    const at = clock.monotonic();
    const changes = this.#changes;
    const backup = await this.#snapshot();
    // As in an export, a slow reader must not keep LMDB from reusing its pages forever. The file then fails.
    const deadline = clock.setTimeout(backup.close, MAX_SNAPSHOT_AGE_MS).unref();
    try {
      observer.snapshotTaken(backup);
      const time = backup.taken.from;
      await this.#expectLink(changes, time).catch((error: unknown) => {
        this.#isBroken = true;
        throw error;
      });
      const { size, digest } = await this.#upload(backup, observer);
      this.chain.files.push({ time, size, digest, tag: null, at });
      for (const set of this.#changes.splice(0, changes.length)) set.close();
      return size;
    } finally {
      clock.clear(deadline);
      backup.close();
    }
  }

  /** Abandons the file that is being written. */
  close(): void {
    this.#closing.abort();
    for (const set of new Set([...this.#changes, ...this.#recording])) set.close();
    [this.#changes, this.#recording] = [[], []];
  }

  /** Rejects if a file with these changes can't follow the previous one. */
  async #expectLink(changes: readonly ChangedRows[], time: number): Promise<void> {
    for (const set of changes) await set.settled();
    // The file's name would sort before that of its predecessor.
    if (time <= (this.chain.files.at(-1)?.time ?? -Infinity))
      throw new Error('the clocks were set back, so a new chain has to start');
  }

  async #snapshot(): Promise<Export> {
    const { signal } = this.#closing;
    signal.throwIfAborted();
    const [before, next] = [
      this.#recording,
      new ChangedRows(this.#options.directory, this.#options.changedRowsBytes),
    ];
    // The snapshot's exact moment isn't known here. A row that is in both files does no harm.
    this.#recording = [...before, next];
    const selection = { only: this.chain.files.length === 0 ? null : ChangedRows.union(this.#changes), next };
    const result = await new Promise<Result<'export'>>((done) =>
      this.#node.execute({ type: 'export', isLocal: false, selection }, done),
    );
    if (signal.aborted && result.type === 'export') result.close();
    signal.throwIfAborted();
    if (result.type === 'unavailable') {
      this.#recording = before;
      next.close();
      throw new NoSnapshot(`no snapshot could be taken: ${result.reason}`);
    }
    [this.#changes, this.#recording, this.#storeSize] = [[...this.#changes, next], [next], result.size];
    return result;
  }

  async #upload(backup: Export, observer: FileObserver): Promise<Written> {
    const { archive, log, clock } = this.#options;
    const { service, store } = this.#node;
    const { files } = this.chain;
    const [isFull, path, began] = [
      files.length === 0,
      this.chain.pathAt(backup.taken.from),
      clock.monotonic(),
    ];
    const links = { previous: this.#checksum, listing: isFull ? undefined : fingerprintOf(files) };
    const provenance = {
      consistency: 'linearizable',
      source: service.self ?? store,
      clock,
      ...links,
    } as const;
    const pace = () => {
      observer.progressed();
      if (isFull) this.effort = clock.monotonic() - began;
      return new Promise<void>(nextTurn);
    };
    const file = writeBackup(provenance, backup, pace, () => this.#rowsPerTurn(observer));
    const written = await putFile(archive, path, file, this.#closing.signal);
    this.#checksum = written.sha256;
    const { counters, entries, size: bytes } = written;
    const fields = { path, counters, entries, bytes, milliseconds: Math.round(clock.monotonic() - began) };
    if (isFull) log('info', 'full backup stored', fields);
    else log('debug', 'incremental backup stored', fields);
    return written;
  }

  /**
   * The store makes at most one write per turn of the event loop, so reading twice as many rows as that write had
   * lets even a saturated node finish each file before the next one is due.
   */
  #rowsPerTurn(observer: FileObserver): number {
    // The sets of a closed writer belong to others by now.
    this.#closing.signal.throwIfAborted();
    const rows = Math.max(
      observer.isUrgent() ? URGENT_ROWS_PER_TURN : EXPORTED_PER_TURN,
      2 * this.#rowsWritten,
    );
    this.#rowsWritten = 0;
    return rows;
  }
}

/** `size` and `digest` are those of the compressed bytes. */
type Written = Trailer & { readonly size: number; readonly digest: string };

/** Compresses and stores a file. It is read only as fast as the archive takes it. */
async function putFile(
  archive: Archive,
  path: string,
  file: AsyncGenerator<string, Trailer>,
  signal: AbortSignal,
): Promise<Written> {
  let [trailer, size] = [undefined as Trailer | undefined, 0];
  const hash = createHash('sha256');
  async function* pieces() {
    trailer = yield* file;
  }
  async function* counted(chunks: AsyncIterable<Buffer>) {
    for await (const chunk of chunks) {
      size += chunk.length;
      hash.update(chunk);
      yield chunk;
    }
  }
  // The consumer of the last stream gets any error.
  const compressed = pipeline(
    Readable.from(pieces(), { objectMode: false, signal }),
    createGzip(GZIP),
    () => {},
  );
  await archive
    .put(path, Readable.from(counted(compressed), { objectMode: false }))
    .finally(() => compressed.destroy());
  return { ...(trailer as Trailer), size, digest: hash.digest('hex') };
}
