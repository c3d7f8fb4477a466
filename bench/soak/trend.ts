/** Tells growth from noise: the slope of Theil and Sen, with Sen's confidence bounds (1968). */

export type Point = readonly [seconds: number, value: number];

export interface Trend {
  /** The median. */
  readonly level: number;
  /** By how much it changes in a day: at least, and at most. */
  readonly perDay: readonly [low: number, high: number];
  readonly grows: boolean;
}

/** The first part of a run does not count: the process fills caches and buffers, and compiles code. */
export const SETTLED = 1 / 3;
/** The medians of so many stretches are compared, so that neither a fault nor a garbage collection matters. */
const STRETCHES = 15;
/** A quantile of the normal distribution: noise is taken for growth once in 200 times. */
const CERTAINTY = 2.58;
/** Growth by less than this share of the level, over the watched time, does not count. */
const NEGLIGIBLE = 0.05;
const DAY = 86_400;

/** Null if there are too few points to tell. */
export function trendOf(points: readonly Point[]): Trend | null {
  const end = points.at(-1)?.[0] ?? 0;
  const settled = points.filter(([at]) => at >= end * SETTLED);
  if (settled.length < 2 * STRETCHES) return null;
  const stretches = Array.from({ length: STRETCHES }, (_, index): Point => {
    const border = (at: number) => Math.round((at * settled.length) / STRETCHES);
    const stretch = settled.slice(border(index), border(index + 1));
    return [median(stretch.map(([at]) => at)), median(stretch.map(([, value]) => value))];
  });
  const slopes = stretches
    .flatMap(([at, value], index) =>
      stretches.slice(index + 1).map(([later, other]) => (other - value) / (later - at)),
    )
    .sort((a, b) => a - b);
  const deviation = Math.sqrt((STRETCHES * (STRETCHES - 1) * (2 * STRETCHES + 5)) / 18);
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
