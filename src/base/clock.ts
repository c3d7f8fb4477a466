/**
 * Time and timers. A node passes one clock to everything that reads the time or waits, so that a test can replace it, and no result depends on how
 * busy the machine is. Durations are in milliseconds.
 */
import { setTimeout as pause } from 'node:timers/promises';

/** The part of a Node.js timer that we use. */
export interface Timer {
  /** Starts the wait over, even if the timer has already fired. */
  refresh(): this;
  /** Lets the process exit while the timer is pending. */
  unref(): this;
}

export interface PauseOptions {
  /** Rejects the pause with an `AbortError`. */
  readonly signal?: AbortSignal | undefined;
  /** With false, the process may exit during the pause. */
  readonly ref?: boolean;
}

export interface Clock {
  /** This machine's Unix time, which can jump. Counters use cluster time instead. */
  wall(): number;
  /** The time since an arbitrary moment. It never goes back. */
  monotonic(): number;
  setTimeout(run: () => void, ms: number): Timer;
  setInterval(run: () => void, ms: number): Timer;
  /** Cancels a timer of either kind. */
  clear(timer: Timer | null | undefined): void;
  pause(ms: number, options?: PauseOptions): Promise<void>;
  /** A signal that aborts with a `TimeoutError` after `ms`. */
  timeout(ms: number): AbortSignal;
}

export const SYSTEM_CLOCK: Clock = {
  wall: () => Date.now(),
  monotonic: () => performance.now(),
  setTimeout: (run, ms) => setTimeout(run, ms),
  setInterval: (run, ms) => setInterval(run, ms),
  clear: (timer) => clearTimeout(timer as NodeJS.Timeout | undefined),
  pause: (ms, options) => pause(ms, undefined, options),
  timeout: (ms) => AbortSignal.timeout(ms),
};
