/**
 * Sizes V8's young generation by the load. V8 doubles it whenever as much has survived as it holds, which any steady load
 * brings about sooner or later. But a small fixed size is no better: with a backlog, requests outlive it, and collecting them
 * from the old generation takes the CPU that the node needs to catch up.
 */
import { constants, type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';

/**
 * The young generation may grow to `bytes` once its collections have paused the event loop for this share of a window.
 * The windows are short, because a busy node can't clear a backlog until it may grow. V8 shrinks it again when the node is idle.
 */
const YOUNG_GENERATION_STEPS = [
  { bytes: 16_777_216, pauseShare: 0.02, windowMs: 250 },
  { bytes: 33_554_432, pauseShare: 0.06, windowMs: 1_000 },
  { bytes: 67_108_864, pauseShare: 0.08, windowMs: 1_000 },
] as const;

/** Decides how large the young generation may get. Times are in milliseconds, and sizes are bytes of both semi-spaces. */
export class YoungGeneration {
  readonly #max: number;
  #allowed = 0;
  #since: number;
  #paused = 0;

  constructor(max: number, now: number) {
    this.#max = max;
    this.#since = now;
  }

  /** Notes collections that took `pause` in all and left it with `size`. Returns whether it may grow. */
  collected(now: number, pause: number, size: number): boolean {
    const step = YOUNG_GENERATION_STEPS.find(({ bytes }) => mayDouble(size, Math.min(bytes, this.#max)));
    if (step === undefined) return false;
    this.#paused += pause;
    if (now - this.#since >= step.windowMs) {
      this.#allowed = this.#paused >= step.pauseShare * (now - this.#since) ? step.bytes : 0;
      [this.#since, this.#paused] = [now, 0];
    }
    return mayDouble(size, this.#allowed);
  }
}

/** The reported size can be a few pages off. */
function mayDouble(size: number, max: number): boolean {
  return 1.9 * size <= max;
}

function isScavenge(entry: PerformanceEntry & { readonly detail?: unknown }): boolean {
  return (entry.detail as { kind: number }).kind === constants.NODE_PERFORMANCE_GC_MINOR;
}

/** Limits the young generation of this process to `max` bytes, and to what its load needs. */
export function governYoungGeneration(max: number): void {
  const policy = new YoungGeneration(max, performance.now());
  // V8 reads this flag each time it grows the space. On the command line, 1 has no effect.
  const allowGrowth = (isAllowed: boolean) =>
    setFlagsFromString(`--semi-space-growth-factor=${isAllowed ? 2 : 1}`);
  let isGrowing = false;
  allowGrowth(isGrowing);
  new PerformanceObserver((list) => {
    // A full collection takes as long under any load, so a single one would double the young generation of a quiet node.
    const pause = list
      .getEntries()
      .filter(isScavenge)
      .reduce((sum, { duration }) => sum + duration, 0);
    const size = getHeapSpaceStatistics().find((space) => space.space_name === 'new_space')?.space_size ?? 0;
    if (policy.collected(performance.now(), pause, size) === isGrowing) return;
    isGrowing = !isGrowing;
    allowGrowth(isGrowing);
  }).observe({ entryTypes: ['gc'] });
}
