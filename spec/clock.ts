/** A fake cluster clock that reads `now()`, and is synchronized unless a test changes that. */
export function synchronizedClock(now: () => number = () => 0) {
  return {
    get now() {
      return now();
    },
    isSet: true,
    isSynchronized: true,
    hasFailed: false,
  };
}
