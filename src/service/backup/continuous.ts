/**
 * Writes this node's backups to an archive (docs/internals/state-machine.md, "Continuous backups").
 *
 * Every file comes from the linearizable snapshot that an export takes. A full file has all of its records. An incremental one
 * has only the rows that the store has written since the previous file, each with its ordinary record, or marked as removed. So
 * a merged chain equals a full export by construction, and deletes, purges and resyncs need no rules of their own.
 *
 * Nodes don't coordinate: each writes its own chains, and so covers the restarts and failures of the others.
 */
import { pipeline, Readable } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';
import { createGzip } from 'node:zlib';
import { EXPORTED_PER_TURN, MAX_SNAPSHOT_AGE_MS } from '../../base/limits.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { nextTurn } from '../../base/overload/turns.ts';
import type { StoreWrite } from '../../consensus/store/store.ts';
import type { Export, Result } from '../api/execute.ts';
import type { Api } from '../api/service.ts';
import type { BackupStats } from '../statistics/metrics.ts';
import { type Archive, filesOf, pathOf } from './archive/archive.ts';
import { prune } from './archive/prune.ts';
import { ChangedRows } from './changes.ts';
import { type Trailer, writeBackup } from './file.ts';

/** A chain ends at a random length in this range, so that the nodes don't all write their full files at once. */
const FILES_PER_CHAIN = { min: 270, max: 360 };
/** After a full file, the next one waits this many times as long as it took, so that repeated failures can't occupy a node. */
const REST_PER_FULL_FILE = 10;
/** The longest wait before a retry. */
const RETRY_MS = 10_000;
/** An archive that has taken nothing for this long is reported, although the request may still succeed. */
const STALL_MS = 10_000;
/** How often the node checks whether a file is due. */
const POLL_MS = 250;
/** Once the changed rows take this share of their memory, the next file is written early, so that the chain can continue. */
const EARLY_FILL = 0.5;
/** zlib takes one turn of the event loop for each chunk of its output, so a chunk must fit a piece of the file. */
const GZIP = { level: 4, chunkSize: 131_072 };

const FAILED_ADVICE =
  'Clients are not affected, and the node keeps trying. See docs/backup.md#when-backups-fail';
const PRUNE_ADVICE =
  'Backups continue, but the archive grows. Allow the node to delete files, or delete the old ones yourself.';
const LOCAL_ADVICE =
  "The backups are on this node's own disk, and would be lost with it. Check that the file system for --backup is mounted.";

export interface ContinuousOptions {
  readonly archive: Archive;
  /** Paths on the disks that would be lost with this node. */
  readonly localPaths: readonly string[];
  /** The time between two files, and for how long they are kept, in milliseconds. */
  readonly interval: number;
  readonly retention: number;
  readonly log: Log;
}

/** The node that is backed up. `store` is the ID of its store. */
type Source = Api & { readonly store: string };

/** The chain that the next file continues. */
interface OpenChain {
  /** The times of its first and its last file. */
  readonly start: number;
  readonly time: number;
  /** That of its last file. */
  readonly checksum: string;
  readonly files: number;
  readonly maxFiles: number;
}

export class ContinuousBackup implements BackupStats {
  time: number | null = null;
  error: string | null = null;
  failures = 0;
  bytes = 0;
  readonly #options: ContinuousOptions;
  readonly #throttledLog: Log;
  readonly #stopping = new AbortController();
  #chain: OpenChain | null = null;
  /** The rows that were written since the last file's snapshot, and a set that takes their place with the next one. */
  #changes = new ChangedRows();
  #nextChanges = new ChangedRows();
  #isTakingSnapshot = false;
  /** The number of rows in the store's latest write, unless the file has already caught up with it. */
  #rowsWritten = 0;
  #isPruning = false;
  /** Runs while a file is being written, and is refreshed whenever that makes progress. */
  #stall: NodeJS.Timeout | undefined;
  /** On the `performance.now()` clock. */
  #storedAt = performance.now();
  #nextFullAt = 0;

  constructor(options: ContinuousOptions) {
    this.#options = options;
    this.#throttledLog = throttled(options.log, { by: ['reason'] });
  }

  get age(): number {
    return (performance.now() - this.#storedAt) / 1_000;
  }

  /** Call this in the turn in which `write` becomes visible. `horizon` is the store's after it. */
  applied(write: StoreWrite, horizon: number): void {
    this.#rowsWritten = write.counters.length + (write.entries?.length ?? 0);
    this.#changes.record(write, horizon);
    // The snapshot's exact moment isn't known here. A row that is in both files does no harm.
    if (this.#isTakingSnapshot) this.#nextChanges.record(write, horizon);
  }

  /** Writes files until `close` is called. It never rejects: failures are logged, and reported in `error`. */
  async run(node: Source): Promise<void> {
    const { archive, interval, localPaths, log } = this.#options;
    const { service } = node;
    // A wrong location is reported right away, even if the node has no cluster yet.
    await this.#attempt(async () => {
      await archive.prepare();
      // An empty mount point takes files like any other directory.
      if (await archive.sharesFileSystemWith?.(localPaths))
        log('warn', 'backups stored locally', { advice: LOCAL_ADVICE });
    });
    for (let dueAt = 0; !this.#stopping.signal.aborted; ) {
      const began = performance.now();
      const isEarly = this.#chain !== null && this.error === null && this.#changes.fill >= EARLY_FILL;
      const isDue = (began >= dueAt || isEarly) && (this.#chain !== null || began >= this.#nextFullAt);
      if (isDue && service.memberReadiness().ready && service.clockStatus().isSynchronized) {
        await this.#attempt(() => this.#writeFile(node));
        // The nodes of a new cluster start together. A random delay spreads their files over the interval.
        const delay = this.#chain?.files === 1 ? interval * Math.random() : interval;
        dueAt = began + (this.#chain === null || this.error !== null ? Math.min(delay, RETRY_MS) : delay);
      }
      const untilDue = dueAt - performance.now();
      await pause(untilDue > 0 ? Math.min(untilDue, POLL_MS) : Math.min(interval, POLL_MS), null, {
        ref: false,
      });
    }
  }

  /** Abandons the file that is being written. It doesn't wait for the archive, which may hang. */
  close(): void {
    this.#stopping.abort();
    this.#options.archive.close();
  }

  /** Reports a failure of `work`. A timeout can take several attempts, and a trickle never causes one, so it also reports a stall. */
  async #attempt(work: () => Promise<void>): Promise<void> {
    const report = () => {
      if (!this.#isTakingSnapshot)
        this.#report(`the location is slow or unreachable: it has taken no data for ${STALL_MS / 1_000} s`);
    };
    this.#stall = setTimeout(report, STALL_MS).unref();
    try {
      await work();
    } catch (error) {
      this.failures += 1;
      this.#report(explain(error));
    } finally {
      clearTimeout(this.#stall);
    }
  }

  async #writeFile(node: Source): Promise<void> {
    const { archive, log } = this.#options;
    // A complete chain is no failure, and a rest after it would be a gap in the backups that nothing reports.
    if (this.#chain !== null && this.#chain.files >= this.#chain.maxFiles) this.#nextFullAt = 0;
    if (!(await this.#canContinue(node))) {
      this.#chain = null;
      if (performance.now() < this.#nextFullAt) return;
      await archive.prepare();
    }
    const began = performance.now();
    const backup = await this.#snapshot(node);
    const [chain, time] = [this.#chain, backup.taken.from];
    // Unless this file is stored, the next one has to start a new chain.
    this.#chain = null;
    // As in an export, a slow reader must not keep LMDB from reusing its pages forever. The file then fails.
    const deadline = setTimeout(backup.close, MAX_SNAPSHOT_AGE_MS).unref();
    try {
      // The rows for this file, which `#snapshot` has moved to `#nextChanges`, may have overflowed in the meantime. And if the
      // clocks were set back, the file's name would sort before that of its predecessor.
      if (chain !== null && (this.#nextChanges.fill >= 1 || time <= chain.time)) return;
      if (chain === null) this.#prune(node, backup);
      this.#chain = await this.#upload(node, backup, chain, time);
    } finally {
      clearTimeout(deadline);
      backup.close();
    }
    if (this.error !== null) log('info', 'backups resumed');
    [this.time, this.error, this.#storedAt] = [time, null, began];
  }

  /**
   * Rejects while the archive is unavailable, so an outage costs neither a snapshot nor the chain. It also notices files that
   * were deleted, as by a lifecycle rule, without which all later files of the chain would be useless.
   */
  async #canContinue({ store }: Source): Promise<boolean> {
    const { archive } = this.#options;
    const chain = this.#chain;
    if (chain === null || chain.files >= chain.maxFiles) return false;
    const files = await filesOf(archive, { store, start: chain.start });
    return files.length === chain.files && this.#changes.fill < 1;
  }

  /** On success, `#changes` starts over, and `#nextChanges` has the rows that the file reads. */
  async #snapshot({ execute }: Api): Promise<Export> {
    const [changed, next] = [this.#changes, this.#nextChanges];
    next.clear();
    this.#isTakingSnapshot = true;
    const selection = { only: this.#chain === null ? null : changed, next };
    const result = await new Promise<Result<'export'>>((done) =>
      execute({ type: 'export', isLocal: false, selection }, done),
    );
    this.#isTakingSnapshot = false;
    this.#stall?.refresh();
    if (result.type === 'unavailable') throw new Error(`no snapshot could be taken: ${result.reason}`);
    [this.#changes, this.#nextChanges] = [next, changed];
    return result;
  }

  /** Stores the next file of `chain`, or the full file of a new one. Resolves with the chain that includes it. */
  async #upload(
    { service, store }: Source,
    backup: Export,
    chain: OpenChain | null,
    time: number,
  ): Promise<OpenChain> {
    const { archive, log } = this.#options;
    const [start, began] = [chain?.start ?? time, performance.now()];
    const path = pathOf({ store, start }, time);
    const source = service.self ?? store;
    const provenance = { consistency: 'linearizable', source, previous: chain?.checksum } as const;
    const pace = () => {
      this.#stall?.refresh();
      // Only the work counts, and not the wait for an archive that has hung.
      if (chain === null)
        this.#nextFullAt = performance.now() + REST_PER_FULL_FILE * (performance.now() - began);
      return new Promise<void>(nextTurn);
    };
    const file = writeBackup(provenance, backup, pace, () => this.#rowsPerTurn());
    const { sha256, counters, entries, bytes } = await putFile(archive, path, file, this.#stopping.signal);
    this.bytes += bytes;
    const milliseconds = Math.round(performance.now() - began);
    const fields = { path, counters, entries, bytes, milliseconds };
    if (chain === null) log('info', 'full backup stored', fields);
    else log('debug', 'incremental backup stored', fields);
    const { min, max } = FILES_PER_CHAIN;
    const { files, maxFiles } = chain ?? { files: 0, maxFiles: min + Math.random() * (max - min) };
    return { start, time, checksum: sha256, files: files + 1, maxFiles };
  }

  /**
   * The store makes at most one write per turn of the event loop, so reading twice as many rows as that write had
   * lets even a saturated node finish each file before the next one is due.
   */
  #rowsPerTurn(): number {
    const rows = Math.max(EXPORTED_PER_TURN, 2 * this.#rowsWritten);
    this.#rowsWritten = 0;
    return rows;
  }

  /** It runs beside the full file, so that a long list of deletes doesn't delay that. A full archive succeeds on a retry. */
  #prune({ service, store }: Source, { cluster }: Export): void {
    if (this.#isPruning) return;
    this.#isPruning = true;
    const { archive, retention } = this.#options;
    const members = service.configuration().nodes.map(({ id }) => id);
    void prune(archive, { store, cluster, members, before: service.now - retention }, this.#stopping.signal)
      .catch((error: unknown) => {
        if (this.#stopping.signal.aborted) return;
        this.#throttledLog('warn', 'backups not pruned', { reason: explain(error), advice: PRUNE_ADVICE });
      })
      .finally(() => {
        this.#isPruning = false;
      });
  }

  #report(reason: string): void {
    if (this.#stopping.signal.aborted) return;
    this.error = reason;
    this.#throttledLog('warn', 'backup failed', { reason, advice: FAILED_ADVICE });
  }
}

/** Compresses and stores a file. It is read only as fast as the archive takes it. `bytes` is its compressed size. */
async function putFile(
  archive: Archive,
  path: string,
  file: AsyncGenerator<string, Trailer>,
  signal: AbortSignal,
): Promise<Trailer & { readonly bytes: number }> {
  let [trailer, bytes] = [undefined as Trailer | undefined, 0];
  async function* pieces() {
    trailer = yield* file;
  }
  async function* counted(chunks: AsyncIterable<Buffer>) {
    for await (const chunk of chunks) {
      bytes += chunk.length;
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
  return { ...(trailer as Trailer), bytes };
}
