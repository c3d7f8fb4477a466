/**
 * Reads every record of the data file twice a day, so that damage is found while the other nodes' copies are still good. Compare
 * TigerBeetle's grid_scrubber.zig. Each step is a read transaction of its own, so it keeps no pages from being reused.
 * It reads through the page cache, and disk-scrubber.ts checks that the disk agrees with that.
 */

import type { Clock } from '../../../base/clock.ts';
import type { VerifiedRecords } from './verified-records.ts';

type Table = { readonly stored: VerifiedRecords };

export const SCRUB_INTERVAL_MS = 100;
/** A pass begins this long after the previous one began, and is paced to take at most half of that. */
export const PERIOD_MS = 43_200_000;
/** A small store is done sooner. Records that aren't in the page cache block the event loop, hence the time limit. */
const STEP = { minRecords: 64, maxMs: 5 };

export class Scrubber {
  readonly #tables: readonly Table[];
  readonly #size: () => number;
  readonly #clock: Clock;
  /** The tables that this pass has yet to finish, and the last key that it has verified in the first of them. */
  #left: readonly Table[];
  #after: string | null = null;
  #began: number;
  #verifiedAsOf: number;

  /** `size` returns the number of records. */
  constructor(tables: readonly Table[], size: () => number, clock: Clock) {
    this.#tables = tables;
    this.#left = tables;
    this.#size = size;
    this.#clock = clock;
    this.#began = clock.monotonic();
    this.#verifiedAsOf = this.#began;
  }

  /** Milliseconds since the last complete pass began, or since the store was opened if there was none. */
  get age(): number {
    return this.#clock.monotonic() - this.#verifiedAsOf;
  }

  /** Call this every SCRUB_INTERVAL_MS. Throws a CorruptStoreError. */
  step(): void {
    const now = this.#clock.monotonic();
    if (this.#left.length === 0 && now - this.#began >= PERIOD_MS)
      [this.#left, this.#began] = [this.#tables, now];
    const [table] = this.#left;
    if (table === undefined) return;
    let budget = Math.max(STEP.minRecords, (2 * this.#size() * SCRUB_INTERVAL_MS) / PERIOD_MS);
    for (const { key } of table.stored.after(this.#after)) {
      // A lookup also passes through the branch pages, which a cursor doesn't consult.
      table.stored.get(key);
      this.#after = key;
      budget -= 1;
      if (budget <= 0 || this.#clock.monotonic() - now >= STEP.maxMs) return;
    }
    [this.#left, this.#after] = [this.#left.slice(1), null];
    if (this.#left.length === 0) this.#verifiedAsOf = this.#began;
  }
}
