/**
 * Decides when this node stores a backup file, and reports each one that it misses (docs/internals/state-machine.md,
 * "Continuous backups"). Nodes don't coordinate: each writes its own chains, and so covers the restarts and failures of the others.
 */
import { explain } from '../../base/observe/explain.ts';
import type { StoreWrite } from '../../consensus/index.ts';
import { NotMounted } from './archive/archive.ts';
import type { Source } from './chain-writer.ts';
import { type AttemptObserver, Chains, type ChainsOptions } from './chains.ts';
import { BackupHealth } from './health.ts';
import { BackupLedger } from './ledger.ts';

/** The longest wait before a retry. */
const RETRY_MS = 10_000;
/** An archive that has taken nothing for this long is reported, although the request may still succeed. */
const STALL_MS = 10_000;
/** A file counts as skipped once it is an interval late, but not before this. A restart or a stall gets its own report. */
const MIN_DELAY_MS = { notReady: 3_000, busy: 15_000 };
/** How often the node checks whether a file is due. */
const POLL_MS = 250;

const STALLED = `the location is slow or unreachable: it has taken no data for ${STALL_MS / 1_000} s`;
const SKIPPED = 'a file was skipped, because the one before it is still being written';
const LOCAL_ADVICE =
  "The backups are on this node's own disk, and would be lost with it. Check that the file system for --backup is mounted.";
const LAST_ADVICE =
  "The backups may lack the latest writes, unless another node has stored a last file. Keep this node's data directory.";

export interface ContinuousOptions extends ChainsOptions {
  /** As it was given to --backup. */
  readonly location: string;
  /** Paths on the disks that would be lost with this node. */
  readonly localPaths: readonly string[];
  /** The time between two files, in milliseconds. */
  readonly interval: number;
}

export class ContinuousBackup {
  readonly health: BackupHealth;
  readonly #options: ContinuousOptions;
  readonly #ledger: BackupLedger;
  readonly #chains: Chains;
  /** The latest attempt. Each one waits for the one before it. */
  #attempt: Promise<void> = Promise.resolve();
  #state: 'running' | 'stopping' | 'closed' = 'running';
  #hasBeenReady = false;
  #node: Source | null = null;

  private constructor(options: ContinuousOptions) {
    this.#options = options;
    this.health = new BackupHealth(options.log, options.clock);
    this.#ledger = new BackupLedger(options.directory, options.location, options.clock);
    this.#chains = new Chains(options, this.health, this.#ledger);
  }

  /** It doesn't access the archive yet. */
  static async open(options: ContinuousOptions): Promise<ContinuousBackup> {
    const backup = new ContinuousBackup(options);
    const remembered = await backup.#ledger.load();
    backup.health.chain = remembered?.chain ?? null;
    options.archive.mountPoint = remembered?.mountPoint;
    return backup;
  }

  /** Call this in the turn in which `write` becomes visible. `horizon` is the store's after it. */
  applied(write: StoreWrite, horizon: number): void {
    this.#chains.applied(write, horizon);
  }

  /** Stores files until the node stops. It never rejects: failures are logged, and reported in `health`. */
  async run(node: Source): Promise<void> {
    const { interval, clock } = this.#options;
    const [retry, grace] = [Math.min(interval, RETRY_MS), Math.max(interval, MIN_DELAY_MS.notReady)];
    this.#node = node;
    await this.checkLocation();
    // The nodes of a new cluster start together. A random first delay spreads their files over the interval.
    let [dueAt, delay, skippedAt] = [0, interval * Math.random(), clock.monotonic() + grace];
    while (this.#state === 'running') {
      const [now, obstacle] = [clock.monotonic(), this.#obstacleAt(node)];
      if (!obstacle) skippedAt = now + grace;
      if (obstacle === null && now >= dueAt) {
        const isStored = await this.storeFile(node);
        [dueAt, delay] = isStored ? [now + delay, interval] : [now + retry, delay];
      } else if (obstacle && now >= skippedAt) {
        this.#failed(`no snapshot could be taken: ${obstacle}`);
        this.#chains.fellBehind();
        skippedAt = now + interval;
      }
      const untilDue = dueAt - clock.monotonic();
      const wait = untilDue > 0 || obstacle === null ? Math.max(0, untilDue) : interval;
      await clock.pause(Math.min(wait, POLL_MS), { ref: false });
    }
  }

  /** Reports a wrong location, or files that have gone since the node last ran, even if it isn't ready. */
  async checkLocation(): Promise<void> {
    const { archive, localPaths, log } = this.#options;
    await this.#try(async (progress) => {
      await archive.prepare();
      // An empty mount point takes files like any other directory.
      if (await archive.sharesFileSystemWith?.(localPaths))
        log('warn', 'backups stored locally', { advice: LOCAL_ADVICE });
      await this.#chains.checkLatest(progress);
    });
  }

  /** Resolves with whether it has stored a file. `snapshotTaken` is called once that no longer needs the other nodes. */
  storeFile(node: Source, snapshotTaken = () => {}): Promise<boolean> {
    return this.#try((progress) => this.#chains.storeFile(node, { ...progress, snapshotTaken }));
  }

  /** Ends the schedule. Call it before the node says that it is stopping. Returns whether the node has anything to back up. */
  suspend(): boolean {
    if (this.#state === 'closed' || this.#node === null) return false;
    this.#state = 'stopping';
    this.#chains.end();
    this.#obstacleAt(this.#node);
    return this.#hasBeenReady;
  }

  /** If `suspend` has returned true, stores a last file, unless `deadline` resolves first. See `storeFile`. */
  async finish(deadline: Promise<void>, snapshotTaken: () => void): Promise<void> {
    const node = this.#node as Source;
    const store = async () => {
      if (node.service.isolation() !== null) return 'too few nodes are left to take a snapshot';
      return (await this.storeFile(node, snapshotTaken)) ? null : this.health.error;
    };
    const reason = await Promise.race([
      store(),
      deadline.then(() => this.health.error ?? 'it took too long'),
    ]);
    const { log } = this.#options;
    if (reason === null) log('info', 'last backup stored');
    else log('warn', 'last backup not stored', { reason, advice: LAST_ADVICE });
  }

  /** Abandons the files that are being written. It doesn't wait for the archive, which may hang. */
  close(): void {
    this.#state = 'closed';
    this.#chains.close();
    this.#options.archive.close();
  }

  /** Why the node can't take a snapshot, or null if it can. Empty if it has nothing to back up, because it has no cluster yet. */
  #obstacleAt({ service }: Source): string | null {
    const { ready, reason, code } = service.memberReadiness();
    this.#hasBeenReady ||= ready;
    if (!ready) return code === 'not-configured' || code === 'restoring' ? '' : reason;
    return service.clockStatus().isSynchronized ? null : 'this node has no cluster time';
  }

  /** Reports a failure of `work`. A timeout can take several attempts, and a trickle never causes one, so it also reports delays. */
  #try(work: (progress: AttemptObserver) => Promise<void>): Promise<boolean> {
    const attempt = async () => {
      if (this.#state === 'closed') return false;
      const { interval, clock } = this.#options;
      let isPaused = false;
      const urgentAt = clock.monotonic() + interval / 2;
      const isUrgent = () => this.#state === 'stopping' || clock.monotonic() > urgentAt;
      const stall = clock.setTimeout(() => isPaused || this.#failed(STALLED), STALL_MS).unref();
      const late = Math.max(interval, MIN_DELAY_MS.busy);
      const skips = clock.setInterval(() => this.#failed(this.health.error ?? SKIPPED), late).unref();
      const pauseIf = (paused: boolean) => () => {
        isPaused = paused;
        stall.refresh();
      };
      try {
        await work({ paused: pauseIf(true), progressed: pauseIf(false), snapshotTaken() {}, isUrgent });
        return true;
      } catch (error) {
        this.#failed(this.#reasonFor(error));
        this.#chains.fellBehind();
        return false;
      } finally {
        clock.clear(stall);
        clock.clear(skips);
      }
    };
    const result = this.#attempt.then(attempt);
    this.#attempt = result.then(() => {});
    return result;
  }

  #reasonFor(error: unknown): string {
    if (!(error instanceof NotMounted)) return explain(error);
    return `${error.message}. Mount it again. If it is gone for good, stop the node, delete ${this.#ledger.path}, and start it again`;
  }

  #failed(reason: string): void {
    if (this.#state !== 'closed') this.health.failed('due', reason);
  }
}
