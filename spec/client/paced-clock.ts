import type { ExecutionContext } from 'ava';
import { FakeClock } from '../fake-clock.ts';

const STEP_MS = 5;

/**
 * For a client of real nodes that needs a long timeout while they are healthy, and must use it up once the test has caused an outage.
 * It follows the real time, or lags on a busy machine, until the test calls `hurry`.
 */
export function pacedClock(t: ExecutionContext) {
  const clock = new FakeClock();
  let speed = 1;
  const timer = setInterval(() => clock.advance(speed * STEP_MS), STEP_MS);
  t.teardown(() => clearInterval(timer));
  const { monotonic, setTimeout, clear } = clock;
  return {
    wall: Date.now,
    monotonic,
    setTimeout,
    setInterval: clock.setInterval,
    clear,
    hurry(isHurried = true): void {
      speed = isHurried ? 50 : 1;
    },
  };
}
