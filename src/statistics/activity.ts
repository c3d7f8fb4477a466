/** What a node remembers about recent writes by counter name. It is in memory, bounded, and only for operators to look at. */
import { randomInt } from 'node:crypto';
import { type Bounds, HIGHEST } from '../counter/limits/bounds.ts';
import { hashName } from '../counter/name-order.ts';
import { REMEMBERED_BOUNDS, TOP_INTERVAL_MS, TOP_SKETCH_SIZE, TOP_WINDOW_MS } from '../limits.ts';
import { type Named, NameTable } from '../store/name-table.ts';
import { mergeRankings, type Ranking, SpaceSaving } from './top.ts';

export interface Top {
  /** By writes, whatever their outcome. */
  readonly hottest: Ranking;
  /** By writes that a bound, a limit or a condition rejected. */
  readonly rejected: Ranking;
}

export type UpperBounds = Omit<Bounds, 'min'>;

interface Remembered extends Named<Remembered> {
  max: Bounds['max'];
  limits: Bounds['limits'];
  expiry: Bounds['expiry'];
}

const newInterval = () => ({
  hottest: new SpaceSaving(TOP_SKETCH_SIZE),
  rejected: new SpaceSaving(TOP_SKETCH_SIZE),
});

export class Activity {
  readonly #seed = randomInt(2 ** 32);
  #current = newInterval();
  /** The intervals of the window, oldest first, including the current one. */
  #intervals = [this.#current];
  /** Two generations approximate an LRU cache without the cost of keeping a list in order. */
  #bounds = new NameTable<Remembered>(this.#seed);
  #olderBounds = new NameTable<Remembered>(this.#seed);

  /** Records `writes` to a counter, `rejected` of which were rejected. `bounds` is null for a write that takes none. */
  record(name: string, writes: number, rejected: number, bounds: Bounds | null): void {
    const hash = hashName(name, this.#seed);
    if (writes > 0) this.#current.hottest.add(name, hash, writes);
    if (rejected > 0) this.#current.rejected.add(name, hash, rejected);
    // The range of Redis's INCR is not a quota.
    if (bounds !== null && (bounds.limits.length > 0 || (bounds.max !== null && bounds.max !== HIGHEST)))
      this.#remember(name, hash, bounds);
  }

  /** Forgets the oldest interval. Call this every TOP_INTERVAL_MS. */
  rotate(): void {
    this.#current = newInterval();
    this.#intervals = [...this.#intervals, this.#current].slice(-TOP_WINDOW_MS / TOP_INTERVAL_MS);
  }

  top(limit: number, isVisible: (name: string) => boolean): Top {
    const merged = (kind: keyof Top) =>
      mergeRankings(
        this.#intervals.map((interval) => interval[kind].ranking(isVisible)),
        limit,
      );
    return { hottest: merged('hottest'), rejected: merged('rejected') };
  }

  /** The bounds of the counter's last write that had any. They come with each request, so the counter doesn't store them. */
  boundsOf(name: string): UpperBounds | null {
    return this.#bounds.get(name) ?? this.#olderBounds.get(name);
  }

  #remember(name: string, hash: number, { max, limits, expiry }: Bounds): void {
    const known = this.#bounds.get(name, hash);
    if (known !== null) {
      known.max = max;
      known.limits = limits;
      known.expiry = expiry;
      return;
    }
    if (this.#bounds.size === REMEMBERED_BOUNDS) {
      [this.#bounds, this.#olderBounds] = [this.#olderBounds, this.#bounds];
      this.#bounds.clear();
    }
    this.#bounds.add({ name, hash, next: null, max, limits, expiry });
  }
}
