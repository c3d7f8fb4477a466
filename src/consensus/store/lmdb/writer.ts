/** Runs LMDB's write transactions on a worker thread (writer.worker.ts), one at a time and in the order they were issued. */
import { Worker } from 'node:worker_threads';
import type { RootDatabase, RootDatabaseOptions } from 'lmdb';
import { CorruptStoreError } from '../errors.ts';
import type { CommitCounter } from '../verification/commit-counter.ts';
import { inodesOf, type OnDamage } from './lmdb-format.ts';
import type { Committed, Reply, WriterRequest, WriterTarget, Writes } from './writer.worker.ts';

const WORKER = new URL('./writer.worker.ts', import.meta.url);

/** Each row may dirty two pages, and a journal flush may have to wait until the disk has written all of them. */
export const ROWS_PER_TRANSACTION = 1_024;
/** A checkpoint gets one transaction per turn of the event loop, in which a saturated node can write more rows than that. */
export const ROWS_WHEN_BEHIND = 4 * ROWS_PER_TRANSACTION;

/** Starting a thread costs more than opening a store, so that of a closed store waits this long for another. */
const SPARE_THREAD_MS = 2_000;

/** Adds a timeout to a transaction. */
export type Timed = <T>(transaction: Promise<T>) => Promise<T>;

class WriterThread {
  static readonly #spares = new Map<WriterThread, NodeJS.Timeout>();
  readonly #worker: Worker;
  readonly #waiting: PromiseWithResolvers<Committed>[] = [];
  #failure: unknown = null;

  static take(): WriterThread {
    for (const [thread, timer] of WriterThread.#spares) {
      clearTimeout(timer);
      WriterThread.#spares.delete(thread);
      if (thread.#failure === null) return thread;
    }
    return new WriterThread();
  }

  constructor() {
    // By default, V8 reserves hundreds of megabytes for code, which count toward `ulimit -v`.
    const resourceLimits = { codeRangeSizeMb: 16, maxYoungGenerationSizeMb: 3 };
    // An embedding application's Node.js flags, such as --input-type or --import, could break the worker.
    this.#worker = new Worker(WORKER, { name: 'store writer', execArgv: [], resourceLimits })
      .on('message', (reply: Reply) => this.#receive(reply))
      .on('error', (error) => this.#fail(error))
      .on('exit', (code) => this.#fail(new Error(`the writer thread exited with code ${code}`)));
    this.#worker.unref();
  }

  send(request: WriterRequest): Promise<Committed> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    const reply = Promise.withResolvers<Committed>();
    this.#worker.postMessage(request);
    this.#worker.ref();
    this.#waiting.push(reply);
    return reply.promise;
  }

  keepAsSpare(): void {
    WriterThread.#spares.set(this, setTimeout(() => this.stop(), SPARE_THREAD_MS).unref());
  }

  async stop(): Promise<void> {
    WriterThread.#spares.delete(this);
    await this.#worker.terminate();
  }

  #receive(reply: Reply): void {
    const waiting = this.#waiting.shift();
    if (this.#waiting.length === 0) this.#worker.unref();
    if ('error' in reply) waiting?.reject(Object.assign(new Error(reply.error), { errno: reply.errno }));
    else if ('damage' in reply) waiting?.reject(new CorruptStoreError(...reply.damage));
    else waiting?.resolve(reply);
  }

  #fail(error: unknown): void {
    this.#failure ??= error;
    for (const { reject } of this.#waiting.splice(0)) reject(this.#failure);
  }
}

export class Writer {
  /** The size of every transaction from the next one on. A smaller one needs less free space. */
  rowsPerTransaction = ROWS_PER_TRANSACTION;
  /** Whether a checkpoint is behind schedule. */
  isBehind = false;
  /** The size that free space allows for its transactions then. */
  rowsWhenBehind = ROWS_PER_TRANSACTION;
  /** The sum of `Committed.bytes`. */
  written = 0;
  readonly target: WriterTarget;
  readonly #root: RootDatabase;
  readonly #commits: CommitCounter;
  readonly #onDamage: OnDamage | undefined;
  /** Null until it is needed, because many stores never fill a journal file. */
  #thread: Promise<WriterThread> | null = null;
  /** Resolves once the previous thread has closed the file. */
  #released = Promise.resolve();
  /** How many transactions have been issued, and how many of those have ended. */
  #issued = 0;
  #ended = 0;

  /** `root` is the main thread's handle, which was opened with `file` and `options`. */
  constructor(
    root: RootDatabase,
    file: string,
    options: RootDatabaseOptions,
    commits: CommitCounter,
    onDamage?: OnDamage,
  ) {
    this.#commits = commits;
    this.#onDamage = onDamage;
    this.#root = root;
    this.target = { file, options, inodes: inodesOf(file) };
  }

  /** Starts the thread ahead of its first transaction, which reports any failure. */
  warmUp(): void {
    if (this.#thread === null) this.#start().catch(() => {});
  }

  /** The rows that the next transaction of a checkpoint copies. It grows only if space is plentiful. */
  get rowsPerCopy(): number {
    return this.isBehind && this.rowsPerTransaction === ROWS_PER_TRANSACTION
      ? this.rowsWhenBehind
      : this.rowsPerTransaction;
  }

  /** Null while a transaction is in flight. If two calls return the same number, the file was not written in between. */
  get quietPeriod(): number | null {
    return this.#ended === this.#issued ? this.#issued : null;
  }

  /** Runs one atomic transaction. Resolves once it is durable, and visible to reads. */
  async commit(writes: Writes): Promise<Committed> {
    const request = { target: this.target, writes, limit: this.rowsPerCopy };
    this.#issued += 1;
    const committed = await this.#start()
      .then((thread) => thread.send({ ...request, commits: this.#commits.known }))
      .catch((error: unknown) => {
        if (error instanceof CorruptStoreError) this.#onDamage?.(error);
        throw error;
      });
    // A failed transaction never counts, because the kernel may have dropped its pages on their way to the disk.
    this.#ended += 1;
    // lmdb-js would keep using a read transaction from before the commit.
    this.#root.resetReadTxn();
    this.#commits.committed(committed.commits);
    this.written += committed.bytes;
    return committed;
  }

  /**
   * Ends the thread after the transactions in flight. The next one starts another. Only this reliably frees the memtables
   * that the thread has seen, because shared memory doesn't prompt V8 to collect garbage.
   */
  freeMemory(): void {
    this.#release((thread) => thread.stop());
  }

  /** Resolves once the transactions in flight have ended, and the thread has closed the file. */
  close(): Promise<void> {
    this.#release((thread) => thread.keepAsSpare());
    return this.#released;
  }

  #start(): Promise<WriterThread> {
    this.#thread ??= this.#released.then(() => WriterThread.take());
    return this.#thread;
  }

  #release(dispose: (thread: WriterThread) => void | Promise<void>): void {
    if (this.#thread === null) return;
    this.#released = this.#thread
      .then((thread) =>
        thread.send('close').then(
          () => dispose(thread),
          () => thread.stop(),
        ),
      )
      // The thread never started, which its transactions have reported.
      .catch(() => {});
    this.#thread = null;
  }
}
