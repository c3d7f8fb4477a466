/** Time and timers. A client passes one clock to everything that reads the time or waits, so that our tests can replace it. */

/** Browsers and Workers identify a timer by a number. */
export type Timer = number | { unref?(): void };

/** Times and durations are in milliseconds. */
export interface Clock {
  /** This machine's Unix time, which can jump. */
  wall(): number;
  /** The time since an arbitrary moment. It never goes back. */
  monotonic(): number;
  setTimeout(run: () => void, ms: number): Timer;
  setInterval(run: () => void, ms: number): Timer;
  /** Cancels a timer of either kind. */
  clear(timer: Timer | null | undefined): void;
}

/** The key under which a client has its clock. It is the same in every copy of the client, for the reason that brand.ts gives. */
export const CLOCK = Symbol.for('quorate@1.clock');

/** An application's test may mock only one kind of timer, and the `clearTimeout` of a mock can't cancel a real interval. */
class Interval {
  readonly #id: ReturnType<typeof setInterval>;

  constructor(run: () => void, ms: number) {
    this.#id = setInterval(run, ms);
  }

  clear(): void {
    clearInterval(this.#id);
  }
}

/** It looks up the globals on each call, because an application's test may replace them at any time. */
export const SYSTEM_CLOCK: Clock = {
  wall: () => Date.now(),
  monotonic: () => performance.now(),
  setTimeout: (run, ms) => setTimeout(run, ms),
  setInterval: (run, ms) => new Interval(run, ms) as Timer,
  clear: (timer) => (timer instanceof Interval ? timer.clear() : clearTimeout(timer as number | undefined)),
};

/** Resolves early if the signal aborts. */
export function sleep(clock: Clock, milliseconds: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const end = () => {
      clock.clear(timer);
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = clock.setTimeout(end, milliseconds);
    signal?.addEventListener('abort', end);
  });
}
