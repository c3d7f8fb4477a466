/** A cluster time that shows `now()`, and is synchronized until a test says otherwise. */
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
