import { type Clock, SYSTEM_CLOCK } from '../../../src/base/clock.ts';
import { FakeClock } from '../../fake-clock.ts';

export interface StoreClock extends Clock {
  /** Lets time pass, and fires the intervals that become due. */
  advance(ms: number): void;
  /** Lets time pass as in a suspended process, where no timer fires. */
  skip(ms: number): void;
}

/**
 * A clock for a real store. Time passes only when the test says so or the store pauses, so no deadline cuts a check short, and a
 * slow disk never times out. Pauses and one-time timers are real, because they drive the work in the background.
 */
export function storeClock(): StoreClock {
  const fake = new FakeClock();
  let skipped = 0;
  const skip = (ms: number) => {
    skipped += ms;
  };
  return {
    ...SYSTEM_CLOCK,
    monotonic: () => fake.monotonic() + skipped,
    setInterval: fake.setInterval,
    clear(timer) {
      for (const clock of [fake, SYSTEM_CLOCK]) clock.clear(timer);
    },
    pause: (ms) => SYSTEM_CLOCK.pause(ms).then(() => skip(ms)),
    advance: (ms) => fake.advance(ms),
    skip,
  };
}
