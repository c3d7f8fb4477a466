/** A node's chains: which one takes the next file, when a new one starts, and whether what was stored is still there. */

import type { Clock } from '../../base/clock.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import type { StoreWrite } from '../../consensus/index.ts';
import type { Export } from '../api/execute.ts';
import { prune } from './archive/prune.ts';
import {
  ChainWriter,
  type FileObserver,
  NoSnapshot,
  type Source,
  type WriterOptions,
} from './chain-writer.ts';
import type { BackupHealth } from './health.ts';
import type { BackupLedger } from './ledger.ts';
import type { StoredChain } from './stored-chain.ts';

/** After n failed full files in a row, the next one waits n times as long as the last took, so that they can't occupy a node. */
const MAX_RESTS = 10;
/** A chain is given up after this many failures in a row at a location that responds. A new one may work, and prunes first. */
const FAILURES_PER_CHAIN = 3;

const PRUNE_ADVICE =
  'Backups continue, but the archive grows. Allow the node to delete files, or delete the old ones yourself.';
const LEDGER_ADVICE =
  'Backups continue, but after a restart, the node may not know the latest one. Check the disk of the data directory.';

export interface ChainsOptions extends WriterOptions {
  /** For how long files are kept, in milliseconds. */
  readonly retention: number;
}

/** Is told what an attempt is waiting for. */
export interface AttemptObserver extends Omit<FileObserver, 'snapshotTaken'> {
  /** Until the next call of `progressed`, the archive is not to blame for a delay. */
  paused(): void;
  /** The other nodes are no longer needed for this file. */
  snapshotTaken(): void;
}

const UNOBSERVED: AttemptObserver = {
  paused() {},
  progressed() {},
  snapshotTaken() {},
  isUrgent: () => false,
};

/** The next chain. Its first files are written beside those of the current one, so that a long full file leaves no gap. */
interface Successor {
  readonly writer: ChainWriter;
  /** Never rejects. */
  started: Promise<void>;
  isReady: boolean;
}

/** Calls of the asynchronous methods must not overlap. */
export class Chains {
  readonly #options: ChainsOptions;
  readonly #clock: Clock;
  readonly #health: BackupHealth;
  readonly #ledger: BackupLedger;
  readonly #throttledLog: Log;
  readonly #closing = new AbortController();
  #current: ChainWriter | null = null;
  #successor: Successor | null = null;
  #failures = 0;
  #isPruning = false;
  #isEnding = false;
  /** The full files that have failed in a row. Times are on the monotonic clock. */
  #rest = { failures: 0, until: 0, reason: '' };
  /** The chain that was checked last, and until when that check stands in for the one before the next file. */
  #checked: { readonly chain: StoredChain; readonly until: number } | null = null;

  constructor(options: ChainsOptions, health: BackupHealth, ledger: BackupLedger) {
    this.#options = options;
    this.#clock = options.clock;
    this.#health = health;
    this.#ledger = ledger;
    this.#throttledLog = throttled(options.log, { by: ['reason'], clock: options.clock });
  }

  applied(write: StoreWrite, horizon: number): void {
    this.#current?.applied(write, horizon);
    this.#successor?.writer.applied(write, horizon);
  }

  /** Checks the chain with the latest backup, and reports a loss. */
  async checkLatest(progress: AttemptObserver): Promise<void> {
    const { chain } = this.#health;
    const isFresh = this.#checked?.chain === chain && this.#clock.monotonic() < this.#checked.until;
    if (chain !== null && !isFresh) await this.#check(chain, progress);
  }

  /** Stores a file, and reads it back. */
  async storeFile(node: Source, progress: AttemptObserver): Promise<void> {
    // An outage that is noticed here costs neither a snapshot nor the chain.
    await this.#options.archive.prepare();
    try {
      const writer = await this.#nextWriter(node, progress);
      await this.#write(node, writer, progress);
      [this.#health.chain, this.#failures] = [writer.chain, 0];
    } catch (error) {
      if (!(error instanceof NoSnapshot)) this.#failures += 1;
      throw error;
    }
    this.#health.succeeded('due');
    await this.#saveLedger();
    if (this.#current?.isComplete && !this.#isEnding && this.#clock.monotonic() >= this.#rest.until)
      this.#successor ??= this.#startSuccessor(node);
  }

  /** Call this after each file that wasn't stored. However long that goes on, the names of the changed rows must not fill the disk. */
  fellBehind(): void {
    if (this.#current?.isFarBehind) this.#giveUp(this.#current);
  }

  /** Leaves all the time that remains to one last file. */
  end(): void {
    this.#isEnding = true;
    this.#rest.until = 0;
    if (this.#current !== null && this.#successor?.isReady === false) this.#giveUp(this.#successor.writer);
  }

  close(): void {
    this.#isEnding = true;
    this.#closing.abort();
    for (const writer of [this.#current, this.#successor?.writer]) if (writer) this.#giveUp(writer);
  }

  async #nextWriter(node: Source, progress: AttemptObserver): Promise<ChainWriter> {
    if (this.#current !== null && this.#failures >= FAILURES_PER_CHAIN) this.#giveUp(this.#current);
    await this.checkLatest(progress).catch((error: unknown) => {
      // An earlier chain that can't be read must not prevent a new one.
      if (this.#health.chain === this.#current?.chain) throw error;
      this.#health.failed('due', explain(error));
    });
    if (this.#current?.canContinue === false) this.#giveUp(this.#current);
    if (this.#current === null && this.#successor !== null) {
      progress.paused();
      await this.#successor.started;
      progress.progressed();
    }
    if (this.#successor?.isReady) {
      this.#current?.close();
      [this.#current, this.#successor, this.#failures] = [this.#successor.writer, null, 0];
    }
    const current = this.#current;
    if (current !== null && current.chain !== this.#health.chain) await this.#check(current.chain, progress);
    if (current?.canContinue) return current;
    if (current !== null) this.#giveUp(current);
    this.#closing.signal.throwIfAborted();
    if (this.#clock.monotonic() < this.#rest.until) throw new Error(this.#rest.reason);
    [this.#current, this.#failures] = [new ChainWriter(node, this.#options), 0];
    return this.#current;
  }

  /** The check afterward covers the whole chain, so the chain was intact at some time after the new file's snapshot. */
  async #write(node: Source, writer: ChainWriter, progress: AttemptObserver): Promise<void> {
    const isFull = writer.chain.files.length === 0;
    const snapshotTaken = (backup: Export) => {
      progress.progressed();
      progress.snapshotTaken();
      if (isFull) this.#prune(node, backup);
    };
    try {
      progress.paused();
      const bytes = await writer.write({ ...progress, snapshotTaken });
      this.#health.bytes += bytes;
      const damage = await this.#check(writer.chain, progress);
      if (damage !== null) throw new Error(damage);
    } catch (error) {
      // A full file that is stored, but couldn't be read back yet, is worth another check.
      if (isFull && writer === this.#current && writer.chain.files.length === 0)
        this.#restAfter(writer, error);
      throw error;
    }
    if (!isFull) return;
    this.#rest.failures = 0;
    this.#health.succeeded('full');
  }

  /** The second file catches up with what has changed during the first, which can take a while too. */
  #startSuccessor(node: Source): Successor {
    const writer = new ChainWriter(node, this.#options);
    const successor = { writer, started: Promise.resolve(), isReady: false };
    const start = async () => {
      for (const _ of ['full', 'incremental']) await this.#write(node, writer, UNOBSERVED);
      successor.isReady = true;
    };
    // The writer has to see the store's writes from its snapshot on.
    this.#successor = successor;
    successor.started = start().catch((error: unknown) => {
      this.#restAfter(writer, error);
      if (!this.#isEnding) this.#health.failed('full', explain(error));
    });
    return successor;
  }

  #restAfter(writer: ChainWriter, error: unknown): void {
    const failures = Math.min(this.#rest.failures + 1, MAX_RESTS);
    const until = this.#isEnding ? 0 : this.#clock.monotonic() + failures * writer.effort;
    this.#rest = { failures, until, reason: explain(error) };
    this.#giveUp(writer);
  }

  #giveUp(writer: ChainWriter): void {
    writer.close();
    if (this.#current === writer) this.#current = null;
    if (this.#successor?.writer === writer) this.#successor = null;
  }

  /** Resolves with the damage, if there is any. It is a loss if it has taken a file that was reported as stored. */
  async #check(chain: StoredChain, { progressed }: AttemptObserver): Promise<string | null> {
    const [began, reported] = [this.#clock.monotonic(), this.#health.time];
    const damage = await chain.check(this.#options.archive, progressed);
    // On a saturated node, listing a long chain can take longer than the interval.
    this.#checked = { chain, until: 2 * this.#clock.monotonic() - began };
    const left = chain.latest?.time ?? -Infinity;
    if (damage === null || chain !== this.#health.chain || left >= (reported ?? -Infinity)) return damage;
    this.#health.noteLoss(await this.#describeLoss(chain, damage));
    await this.#saveLedger();
    return damage;
  }

  async #describeLoss({ latest, store }: StoredChain, damage: string): Promise<string> {
    if (latest !== undefined)
      return `${damage}, so its chain can be restored only up to ${new Date(latest.time).toISOString()}`;
    const contents = await this.#options.archive.list(`${store}/`).catch(() => null);
    return contents?.folders.length === 0
      ? 'all earlier backups of this node are gone from the location'
      : `${damage}, so no file of its chain can be restored`;
  }

  async #saveLedger(): Promise<void> {
    const { chain } = this.#health;
    if (chain === null || this.#closing.signal.aborted) return;
    await this.#ledger.save(chain, this.#options.archive.mountPoint).catch((error: unknown) => {
      this.#throttledLog('warn', 'backup not remembered', { reason: explain(error), advice: LEDGER_ADVICE });
    });
  }

  /** It runs beside the full file, so that a long list of deletes doesn't delay that. A full archive succeeds on a retry. */
  #prune({ service, store }: Source, { cluster }: Export): void {
    if (this.#isPruning) return;
    this.#isPruning = true;
    const { archive, retention } = this.#options;
    const members = service.configuration().nodes.map(({ id }) => id);
    void prune(archive, { store, cluster, members, before: service.now - retention }, this.#closing.signal)
      .catch((error: unknown) => {
        if (this.#closing.signal.aborted) return;
        this.#throttledLog('warn', 'backups not pruned', { reason: explain(error), advice: PRUNE_ADVICE });
      })
      .finally(() => {
        this.#isPruning = false;
      });
  }
}
