import type { Clock } from './clock.ts';
import { LOG_INTERVAL_MS } from './limits.ts';

export type Log = (kind: string, line: string) => void;

/** Returns a function that writes to the console at most one line of each kind per interval. */
export function throttledLog(clock: Clock): Log {
  const quietUntil = new Map<string, number>();
  return (kind, line) => {
    const now = clock.monotonic();
    if (now < (quietUntil.get(kind) ?? 0)) return;
    quietUntil.set(kind, now + LOG_INTERVAL_MS);
    console.error(`quorate: ${line}`);
  };
}

/** Calls one of the application's callbacks, which must not delay or fail the client's own work. */
export function notify<Args extends unknown[]>(
  callback: (...args: Args) => unknown,
  ...args: Args
): Promise<unknown> {
  return (async () => callback(...args))().catch(console.error);
}
