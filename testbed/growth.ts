/** Tells growth from noise, by comparing the end of a run with an earlier stretch of it. */

/** `progress` is how far the run has come, such as in seconds or in connections. */
export type Point = readonly [progress: number, value: number];

export interface Growth {
  /** The medians of the earlier stretch and of the end. */
  readonly before: number;
  readonly after: number;
  readonly grows: boolean;
}

/** This initial fraction of a run is ignored, because the process is still filling its caches. */
export const SETTLED = 1 / 3;
/** The fraction of the run that each of the two stretches covers. */
const STRETCH = 1 / 6;
/** With fewer samples in a stretch, a single fault could decide the verdict. */
const MIN_SAMPLES = 3;
const DEFAULT_TOLERANCE = 0.05;

/**
 * Growth by less than the fraction `tolerance` is ignored. Returns null if the run ended before it reached `minProgress`, or has
 * too few points.
 */
export function growthOf(
  points: readonly Point[],
  minProgress: number,
  tolerance = DEFAULT_TOLERANCE,
): Growth | null {
  const end = points.at(-1)?.[0] ?? 0;
  const between = (from: number, to: number) =>
    points.filter(([at]) => at >= from * end && at <= to * end).map(([, value]) => value);
  const [earlier, last] = [between(SETTLED, SETTLED + STRETCH), between(1 - STRETCH, 1)];
  if (end < minProgress || Math.min(earlier.length, last.length) < MIN_SAMPLES) return null;
  // Most of the last samples must exceed most of the earlier ones, which a spike or a sawtooth doesn't bring about.
  const grows = quantile(last, 0.25) > (1 + tolerance) * quantile(earlier, 0.75);
  return { before: quantile(earlier, 0.5), after: quantile(last, 0.5), grows };
}

function quantile(values: readonly number[], fraction: number): number {
  return values.toSorted((a, b) => a - b)[Math.round(fraction * (values.length - 1))] ?? 0;
}
