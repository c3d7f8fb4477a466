/** V8's full garbage collections. They are global to the process, like the event loop that they slow down. */
import { constants, type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';

let observer: PerformanceObserver | undefined;
let latest = -Infinity;

/** `entry` must be of type `gc`. */
export function isScavenge(entry: PerformanceEntry & { readonly detail?: unknown }): boolean {
  return (entry.detail as { kind: number }).kind === constants.NODE_PERFORMANCE_GC_MINOR;
}

/**
 * When a full collection last started marking or paused the event loop, on the clock of `performance.now`. Those before the first
 * call are unknown, and yield -Infinity.
 */
export function fullCollectionAt(): number {
  if (observer === undefined) {
    observer = new PerformanceObserver((list) => {
      latest = list.getEntries().findLast((entry) => !isScavenge(entry))?.startTime ?? latest;
    });
    observer.observe({ entryTypes: ['gc'] });
  }
  return latest;
}
