/** Separates growth from noise, using the Theil-Sen slope estimator with Sen's confidence bounds (1968). */

export type Point = readonly [seconds: number, value: number];

export interface Trend {
  /** The median. */
  readonly level: number;
  /** The confidence interval of the change per day. */
  readonly perDay: readonly [low: number, high: number];
  readonly grows: boolean;
}

/** This initial fraction of a run is ignored, because the process is still filling caches and compiling code. */
export const SETTLED = 1 / 3;
/** The run is split into this many buckets, whose medians hide individual faults and garbage collections. */
const BUCKETS = 15;
/** The z-score at which noise is mistaken for growth once in 200 runs. */
const CERTAINTY = 2.58;
/** Growth by less than this fraction of the median over the observed period is ignored. */
const NEGLIGIBLE = 0.05;
const DAY = 86_400;

/** Returns null if there are too few points. */
export function trendOf(points: readonly Point[]): Trend | null {
  const end = points.at(-1)?.[0] ?? 0;
  const settled = points.filter(([at]) => at >= end * SETTLED);
  if (settled.length < 2 * BUCKETS) return null;
  const buckets = Array.from({ length: BUCKETS }, (_, index): Point => {
    const border = (at: number) => Math.round((at * settled.length) / BUCKETS);
    const bucket = settled.slice(border(index), border(index + 1));
    return [median(bucket.map(([at]) => at)), median(bucket.map(([, value]) => value))];
  });
  const slopes = buckets
    .flatMap(([at, value], index) =>
      buckets.slice(index + 1).map(([later, other]) => (other - value) / (later - at)),
    )
    .sort((a, b) => a - b);
  const deviation = Math.sqrt((BUCKETS * (BUCKETS - 1) * (2 * BUCKETS + 5)) / 18);
  const outside = Math.floor((slopes.length - CERTAINTY * deviation) / 2);
  const [low = 0, high = 0] = [slopes[outside], slopes[slopes.length - 1 - outside]];
  const level = median(settled.map(([, value]) => value));
  const watched = end - (settled[0]?.[0] ?? 0);
  const grows = low > 0 && median(slopes) * watched > NEGLIGIBLE * level;
  return { level, perDay: [low * DAY, high * DAY], grows };
}

function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.floor(sorted.length / 2)] ?? 0;
}
