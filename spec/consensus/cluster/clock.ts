/** A fake cluster clock that reads `now()`, and is synchronized unless a test changes that. */
export function synchronizedClock(now: () => number = () => 0) {
  return {
    get now() {
      return now();
    },
    isSet: true,
    isSynchronized: true,
    hasFailed: false,
    isSetBackFrom: (_passed: { readonly time: number }) => true,
    wallOffset: 0,
  };
}

/** With a clock that stands still, links send no probes and are never relayed. */
export const STOPPED_GAUGES = { monotonic: () => 0, cpuTime: () => 0, flushTime: () => 0, inboxAge: () => 0 };
