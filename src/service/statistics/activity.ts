/** What a node remembers about recent writes by counter name. It is in memory, bounded, and only for operators to look at. */
import { randomInt } from 'node:crypto';
import { ByteWriter } from '../../base/bytes.ts';
import { TOP_INTERVAL_MS, TOP_WINDOW_MS } from '../../base/limits.ts';
import { EncodedKey, hashName, Memtable } from '../../consensus/index.ts';
import { type Bounds, HIGHEST } from '../../counter/limits/bounds.ts';
import { decodeBounds, encodeBounds } from '../../counter/limits/bounds-format.ts';
import { mergeRankings, type Ranking, SpaceSaving } from './top.ts';

/** Each interval's sketch holds up to twice this many names, and undercounts by at most its total divided by this. */
export const TOP_SKETCH_SIZE = 256;
/** A node remembers the bounds of at least this many of the counters that were last written with any, and at most twice that. */
export const REMEMBERED_BOUNDS = 2_048;

export interface Top {
  /** By writes, whatever their outcome. */
  readonly hottest: Ranking;
  /** By writes that a bound, a limit or a condition rejected. */
  readonly rejected: Ranking;
}

export type UpperBounds = Omit<Bounds, 'min'>;

const writer = new ByteWriter();
/** Most requests have the same bounds as the one before. */
let latest: { readonly bounds: UpperBounds; readonly bytes: Buffer } | null = null;

function encoded({ max, limits, expiry }: Bounds): Buffer {
  if (latest?.bounds.limits !== limits || latest.bounds.max !== max || latest.bounds.expiry !== expiry) {
    const bounds = { min: null, max, limits, expiry };
    encodeBounds(writer.begin(), bounds);
    latest = { bounds, bytes: writer.written };
  }
  return latest.bytes;
}

/** More than the longest name and bounds take. */
const RECORD_BYTES = 2_048;
const GENERATION_BYTES = REMEMBERED_BOUNDS * RECORD_BYTES;
const newGeneration = () => Memtable.withRoom(GENERATION_BYTES + RECORD_BYTES);

const newInterval = () => ({
  hottest: new SpaceSaving(TOP_SKETCH_SIZE),
  rejected: new SpaceSaving(TOP_SKETCH_SIZE),
});

export class Activity {
  readonly #seed = randomInt(2 ** 32);
  #current = newInterval();
  /** The intervals of the window, oldest first, including the current one. */
  #intervals = [this.#current];
  /**
   * Two generations approximate an LRU cache. They are outside the heap, where each entry would live just long enough to be promoted,
   * and a busy node would keep stalling for full garbage collections. They take megabytes, so the first write with bounds creates them.
   */
  #generations: [newer: Memtable, older: Memtable] | null = null;

  /** Records `writes` to a counter, `rejected` of which were rejected. `bounds` is null for a write that takes none. */
  record(name: string, writes: number, rejected: number, bounds: Bounds | null): void {
    const hash = hashName(name, this.#seed);
    if (writes > 0) this.#current.hottest.add(name, hash, writes);
    if (rejected > 0) this.#current.rejected.add(name, hash, rejected);
    // The range of Redis's INCR is not a quota.
    if (bounds !== null && (bounds.limits.length > 0 || (bounds.max !== null && bounds.max !== HIGHEST)))
      this.#remember(name, bounds);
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
    const key = EncodedKey.ofText(name);
    const generation = this.#generations?.find((one) => one.find(key) !== 0);
    return generation === undefined ? null : decodeBounds(generation.read(generation.find(key)));
  }

  #remember(name: string, bounds: Bounds): void {
    this.#generations ??= [newGeneration(), newGeneration()];
    const newer = this.#generations[0];
    // Bounds that keep changing their size leave gaps.
    if (newer.size === REMEMBERED_BOUNDS || newer.usedBytes > GENERATION_BYTES)
      this.#generations = [this.#generations[1].recycle(), newer];
    const bytes = encoded(bounds);
    this.#generations[0].set(EncodedKey.ofText(name), bytes, 0, bytes.length, 0);
  }
}
