import { setTimeout as pause } from 'node:timers/promises';

const LONGEST_MS = 1_024;

/**
 * Exponential backoff with jitter between compare-and-swap attempts. A failed attempt also costs a quorum write, so
 * without backoff many clients on one counter would make hardly any progress.
 */
export async function backOff(failures: number): Promise<void> {
  await pause(Math.random() * Math.min(LONGEST_MS, 2 ** failures));
}
