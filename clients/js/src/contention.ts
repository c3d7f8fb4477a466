import { type Clock, sleep } from './clock.ts';
import { Contention } from './errors.ts';
import { BACKOFF_MS, MAX_CONTENTION_BACKOFF_MS, MIN_ATTEMPT_MS } from './limits.ts';

/**
 * Repeats `send` for as long as it meets contention and there is time. Nothing is ever counted under a key that has met
 * contention, so `send` must use a new one each time. `deadline` is on the monotonic clock.
 */
export async function retryContention<T>(clock: Clock, deadline: number, send: () => Promise<T>): Promise<T> {
  for (let round = 0; ; round += 1) {
    const start = clock.monotonic();
    try {
      return await send();
    } catch (error) {
      if (!(error instanceof Contention)) throw error;
      // Requests that have kept each other out would do so again after equal pauses.
      const pauseMs = Math.random() * Math.min(BACKOFF_MS * 2 ** round, MAX_CONTENTION_BACKOFF_MS);
      const now = clock.monotonic();
      // A request that runs out of time would turn a known outcome into an unknown one.
      if (deadline - now < pauseMs + (now - start) + 2 * MIN_ATTEMPT_MS) throw error;
      await sleep(clock, pauseMs);
    }
  }
}
