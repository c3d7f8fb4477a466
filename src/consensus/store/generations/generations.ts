/** Decides when a journal generation ends, and paces the checkpoint of the previous one against the writes that fill the next. */

import type { Clock, Timer } from '../../../base/clock.ts';
import { isAddressSpaceLimited } from '../../../base/runtime/ulimit.ts';
import { HangingError } from '../errors.ts';
import { JOURNAL_BYTES, type Journal } from '../journal/journal.ts';
import type { Database } from '../lmdb/database.ts';
import type { Timed } from '../lmdb/writer.ts';
import type { SpaceMonitor } from '../space/space-monitor.ts';
import type { Contents, StoreTransaction } from '../tables/contents.ts';
import { checkpoint, postponeCheckpoint } from './checkpoint.ts';
import { deletedRows, droppedShare, fillOf, hasTombstones, isCluttered, usedBytes } from './rows.ts';

/** How often the store looks for space that other programs have taken or freed. */
const SPACE_CHECK_INTERVAL_MS = 1_000;

/** Once a generation is this full, the rest of it fills no faster than the checkpoint of the previous one advances. */
const THROTTLED_FILL = 0.5;

/** Background work that is ahead of schedule pauses this many times as long as its last step took, up to a maximum. */
const [PAUSE_PER_STEP, MAX_PAUSE_MS] = [4, 50];

/**
 * All nodes store the same rows, so they would all checkpoint at once. Instead, each generation ends early by a random
 * fraction up to this. The first one sets the nodes far apart.
 */
const STAGGER = { first: 0.5, later: 0.15 };

/** Fewer names than this share of a full generation's would save hardly any memory. */
const MIN_SCALE = 1 / 8;

/**
 * A generation ends early once its rows take this much memory and it has this age. So memory follows the load, and a busy
 * node still has whole generations in which to merge writes and to drop short-lived rows.
 */
const ENOUGH_ROWS = { bytes: 6_291_456, ageMs: 40_000 };

/** By now, a store that is still open will need its writer thread. Otherwise its memory would step up at any later time. */
const WRITER_START_MS = 30_000;

/** A burst is over when many rows in memory are deleted, and an interval fills less than this much of the journal file. */
const BURST = { deletedRows: 16_384, intervalMs: 5_000, fill: 0.005 };

/**
 * If at least `share` of a generation's rows were deleted within it, the rest will probably follow soon. Its checkpoint waits
 * while the rest shrinks by `shrinkage` every `patienceMs`. The fewer rows are left, the later it can start: when the next
 * generation is `fill` times as full as the deleted share.
 */
const POSTPONE = { share: 0.1, shrinkage: 0.02, patienceMs: 1_000, fill: 0.8, intervalMs: 25 };

interface GenerationsOptions {
  readonly contents: Contents;
  readonly journal: Journal;
  readonly space: SpaceMonitor;
  readonly timed: Timed;
  readonly clock: Clock;
  /** Whether the store accepts writes, and has none in flight. */
  readonly isIdle: () => boolean;
  /** Resolves once the transaction is durable in the journal. */
  readonly append: (transaction: StoreTransaction) => Promise<StoreTransaction>;
  readonly checkpointed: (milliseconds: number, bytes: number) => void;
}

export class Generations {
  /** Like `timed`, for an LMDB transaction, after which the space is measured again. */
  readonly measured: Timed = (transaction) =>
    this.#timed(transaction.then((result) => this.#options.space.committed().then(() => result)));
  readonly #options: GenerationsOptions;
  readonly #contents: Contents;
  readonly #database: Database;
  readonly #journal: Journal;
  readonly #timed: Timed;
  /** A generation's names are limited in proportion to the journal's size. */
  readonly #scale: number;
  readonly #clock: Clock;
  readonly #spaceTimer: Timer;
  readonly #burstTimer: Timer;
  readonly #writerTimer: Timer;
  #isStopped = false;
  /** The checkpoint in progress, which moves the previous journal generation to LMDB. */
  #checkpointing: Promise<void> | null = null;
  /** The share of that checkpoint that is done, and a signal for its next transaction. */
  #progress = 1;
  #progressed = Promise.withResolvers<void>();
  /** Writes wait for this: the closing of the open runs, and then perhaps the switch to the next generation. If it fails, it stays set. */
  #exclusive: Promise<void> | null = null;
  /** The fill at which this generation ends, unless a write would have to wait for that. */
  #targetFill = 1;
  #began: number;
  #fillBefore = 0;
  /** The peak in earlier generations, whose memory is still being reused. */
  #mostDeletedRows = 0;
  /** How many generations are yet to end early, to give back their memory. */
  #generationsToFree = 0;
  /** Whether this generation ends early, to free disk space. */
  #isReclaiming = false;

  constructor(options: GenerationsOptions) {
    this.#options = options;
    this.#contents = options.contents;
    this.#database = options.contents.database;
    this.#journal = options.journal;
    this.#timed = options.timed;
    this.#scale = Math.min(1, Math.max(MIN_SCALE, options.journal.location.bytes / JOURNAL_BYTES));
    const { clock } = options;
    this.#clock = clock;
    this.#began = clock.monotonic();
    this.#spaceTimer = clock.setTimeout(() => void this.#checkSpace(), SPACE_CHECK_INTERVAL_MS).unref();
    this.#burstTimer = clock.setInterval(() => this.#shrinkAfterBurst(), BURST.intervalMs).unref();
    this.#writerTimer = clock.setTimeout(() => this.#database.writer.warmUp(), WRITER_START_MS).unref();
  }

  /** Takes up what the previous process has left unfinished. */
  start(isCheckpointed: boolean): void {
    // V8 aborts if it has no address space for a thread. That is better found out now than under load.
    if (isAddressSpaceLimited()) this.#database.writer.warmUp();
    if (!isCheckpointed) this.#checkpoint();
    if (!this.#contents.openRuns.isEmpty) this.endIfNeeded();
  }

  /** Whether the next write has to wait for `admit`. */
  get delaysWrites(): boolean {
    return this.#isThrottled || this.#exclusive !== null;
  }

  /** Resolves when the next write may go to the journal. Rejects if a checkpoint or a switch has failed. */
  async admit(): Promise<void> {
    while (this.#isThrottled) await Promise.race([this.#progressed.promise, this.#checkpointing]);
    await this.#exclusive;
  }

  /**
   * Ends a generation when it is full, or earlier if there is a reason and no write has to wait for that. Otherwise it closes the open
   * runs, if they are overdue.
   */
  endIfNeeded(): void {
    if (!this.#options.isIdle() || this.#exclusive !== null) return;
    const fill = this.#fill;
    if (fill >= THROTTLED_FILL) this.#database.writer.warmUp();
    const isWanted =
      this.#isReclaiming ||
      fill >= this.#targetFill ||
      this.#generationsToFree > 0 ||
      this.#hasEnoughRows ||
      isCluttered(this.#contents);
    if (fill >= 1 || (this.#checkpointing === null && isWanted)) this.#exclusive = this.#rotate();
    else if (this.#contents.openRuns.isOverdue(this.#contents.shared.commitPoint))
      this.#exclusive = this.#closeRuns().then(() => {
        this.#exclusive = null;
      });
    // The error surfaces in the next write.
    this.#exclusive?.catch(() => {});
  }

  /** Stops the timers. A checkpoint then runs without pauses. */
  stop(): void {
    this.#isStopped = true;
    for (const timer of [this.#burstTimer, this.#writerTimer, this.#spaceTimer]) this.#clock.clear(timer);
  }

  /** Settles when nothing is being written in the background anymore. Rejects only if the disk hangs. */
  async settled(): Promise<void> {
    for (const work of [() => this.#exclusive, () => this.#checkpointing])
      await work()?.catch((error: unknown) => {
        if (error instanceof HangingError) throw error;
      });
    await this.#timed(this.#database.writer.close());
  }

  /** How full the current generation is, from 0 to about 1. */
  get #fill(): number {
    return Math.max(this.#journal.fill, fillOf(this.#contents) / this.#scale);
  }

  /** A checkpoint that falls behind slows every write a little. Otherwise one write would wait for all the rest of it. */
  get #isThrottled(): boolean {
    return this.#progress < 1 && this.#fill >= THROTTLED_FILL + (1 - THROTTLED_FILL) * this.#progress;
  }

  get #hasEnoughRows(): boolean {
    if (usedBytes(this.#database) < ENOUGH_ROWS.bytes * this.#targetFill) return false;
    return this.#clock.monotonic() - this.#began > ENOUGH_ROWS.ageMs * this.#targetFill;
  }

  /** Deleted rows free their pages only in a checkpoint, and a store that rejects new rows may never fill a generation. */
  async #checkSpace(): Promise<void> {
    const { space } = this.#options;
    await space.measure();
    if (this.#isStopped) return;
    this.#spaceTimer.refresh();
    if (!space.isFull || !hasTombstones(this.#database)) return;
    this.#isReclaiming = true;
    this.endIfNeeded();
  }

  #shrinkAfterBurst(): void {
    const deleted = Math.max(this.#mostDeletedRows, deletedRows(this.#database));
    const fill = this.#journal.fill;
    const isQuiet = Math.abs(fill - this.#fillBefore) < BURST.fill;
    this.#fillBefore = fill;
    if (!isQuiet || deleted < BURST.deletedRows || this.#generationsToFree > 0) return;
    this.#generationsToFree = 2;
    this.endIfNeeded();
  }

  async #closeRuns(): Promise<void> {
    if (!this.#contents.openRuns.isEmpty)
      (await this.#options.append(this.#contents.prepareClosing())).apply();
  }

  async #rotate(): Promise<void> {
    await this.#checkpointing;
    // The checkpoint copies only records, and then frees the file that has the runs.
    await this.#closeRuns();
    await this.#timed(this.#journal.beginNext());
    this.#began = this.#clock.monotonic();
    this.#isReclaiming = false;
    const freesMemory = this.#generationsToFree > 0;
    if (freesMemory) this.#generationsToFree -= 1;
    this.#mostDeletedRows = freesMemory ? 0 : Math.max(this.#mostDeletedRows, deletedRows(this.#database));
    this.#contents.rotate(!freesMemory);
    if (this.#journal.fileBytes >= JOURNAL_BYTES / 8)
      this.#targetFill = 1 - Math.random() * (this.#targetFill === 1 ? STAGGER.first : STAGGER.later);
    this.#checkpoint(freesMemory && this.#generationsToFree === 0);
    this.#exclusive = null;
  }

  #checkpoint(freesMemory = false): void {
    this.#checkpointing = this.#copyPrevious().then(async () => {
      if (freesMemory) this.#database.writer.freeMemory();
      await this.#resizeJournal();
      this.#checkpointing = null;
      this.endIfNeeded();
    });
    // The error surfaces once a write has to wait for the checkpoint.
    this.#checkpointing.catch(() => {});
  }

  async #copyPrevious(): Promise<void> {
    this.#progress = 0;
    // Recovered rows are never void, so this doesn't postpone a checkpoint that has begun before a crash.
    if (droppedShare(this.#database) >= POSTPONE.share) await this.#awaitPurges();
    const skipped = this.#progress;
    const began = this.#clock.monotonic();
    let bytes = 0;
    await checkpoint(this.#contents, this.#journal.generation, async (transaction, copied) => {
      const progress = copied < 1 ? skipped + (1 - skipped) * copied : 1;
      // A timeout for the whole checkpoint would be too strict on a slow disk.
      const committed = await this.#paced(this.measured(transaction), progress);
      this.#database.writer.isBehind = progress < 1 && this.#fill > THROTTLED_FILL * (0.5 + 0.5 * progress);
      this.#progress = progress;
      this.#progressed.resolve();
      this.#progressed = Promise.withResolvers();
      bytes += committed.bytes;
      return committed;
    });
    this.#options.checkpointed(this.#clock.monotonic() - began, bytes);
  }

  /** See POSTPONE. Short-lived counters are then purged before they reach LMDB. */
  async #awaitPurges(): Promise<void> {
    postponeCheckpoint(this.#database);
    let [left, since] = [1, this.#clock.monotonic()];
    while (this.#clock.monotonic() - since < POSTPONE.patienceMs) {
      const share = droppedShare(this.#database);
      this.#progress = share;
      if (share === 1 || this.#fill >= POSTPONE.fill * share || this.#isStopped) return;
      if (1 - share <= left * (1 - POSTPONE.shrinkage)) [left, since] = [1 - share, this.#clock.monotonic()];
      await this.#clock.pause(POSTPONE.intervalMs);
    }
  }

  /** If writes are waiting for the file, it only doubles, and grows further before its next use. */
  async #resizeJournal(): Promise<void> {
    const journal = this.#journal;
    await this.#timed(journal.shrinkOther());
    const doubled = Math.min(1, 2 * journal.otherGrowth);
    while (journal.otherGrowth < (this.#exclusive === null ? 1 : doubled))
      await this.#paced(this.#timed(journal.growOther()), journal.otherGrowth);
  }

  /**
   * Waits for a step of background work. Then it leaves the disk and the CPU to requests for a while, provided that the work
   * is on course to finish well before writes would be throttled.
   */
  async #paced<T>(step: Promise<T>, progress: number): Promise<T> {
    const began = this.#clock.monotonic();
    const result = await step;
    const hasSlack = this.#fill < THROTTLED_FILL * (0.2 + 0.6 * progress);
    if (hasSlack && progress < 1 && this.#exclusive === null && !this.#isStopped)
      await this.#clock.pause(Math.min(MAX_PAUSE_MS, PAUSE_PER_STEP * (this.#clock.monotonic() - began)));
    return result;
  }
}
