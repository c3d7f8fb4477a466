/** Counts within a window of time, as limiters need them. */
import { OutOfBounds } from './errors.ts';
import type { Quorate } from './quorate.ts';

/** A bound that no count reaches. The `RateLimit` field, which tells the time left, allows no larger numbers. */
const MOST = 999_999_999_999_999;

/** Milliseconds by which a new window can seem longer or shorter: nodes tell whole seconds. */
const SLACK_MS = 2_000;
const SET_ATTEMPTS = 5;

export interface Count {
  readonly value: number;
  /** Milliseconds until the window ends and the count is 0 again; null if there is none. */
  readonly endsAfter: number | null;
}

/** Adds to the count. The first change begins the window. */
export async function hit(quorate: Quorate, name: string, amount: number, windowMs: number): Promise<Count> {
  const options = { min: -MOST, max: MOST, window: windowMs };
  const { value, ttlMs } = await quorate.add(name, amount, options);
  return { value: Number(value), endsAfter: ttlMs };
}

/**
 * Sets the count, and begins a new window. No single change can do both. So a hit of another process may come in between and
 * begin a window of its length: then this begins anew.
 */
export async function set(quorate: Quorate, name: string, value: number, windowMs: number): Promise<Count> {
  const options = { min: value, max: value, saturate: true, window: windowMs };
  for (let attempt = 1; ; attempt += 1) {
    await quorate.reset(name);
    const added = await quorate.add(name, value, options);
    const count = { value: Number(added.value), endsAfter: added.ttlMs };
    const isOwn = Math.abs((count.endsAfter ?? 0) - windowMs) < SLACK_MS;
    if (isOwn || attempt === SET_ATTEMPTS) return count;
  }
}

/** The current count. A refused change tells it, with its window, and changes nothing. */
export async function look(quorate: Quorate, name: string): Promise<Count> {
  try {
    const { value } = await quorate.add(name, 0, { min: MOST });
    return countOf(value, null);
  } catch (error) {
    if (error instanceof OutOfBounds) return countOf(error.value, error.retryAfter);
    throw error;
  }
}

function countOf(value: bigint, seconds: number | null): Count {
  return { value: Number(value), endsAfter: seconds === null ? null : seconds * 1_000 };
}
