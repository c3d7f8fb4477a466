import { FakeClock } from './fake-clock.ts';

/** A fake clock whose pauses take no time, for code that pauses between I/O. Each one ends once `during` has. */
export function pausingWith(during = async () => {}): FakeClock {
  return Object.assign(new FakeClock(), { pause: during });
}
