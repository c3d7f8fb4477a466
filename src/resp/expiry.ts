/** Parses the times at which keys expire. */
import type { Expiry } from '../counter/value.ts';
import { MAX_TIME_MS, MAX_WINDOW_MS } from '../limits.ts';
import { CommandError, integerIn } from './arguments.ts';

export const NEVER: Expiry = { type: 'never' };

const UNITS: Readonly<Record<string, readonly ['in' | 'at', number]>> = {
  EX: ['in', 1_000],
  PX: ['in', 1],
  EXAT: ['at', 1_000],
  PXAT: ['at', 1],
};

/** Milliseconds since 1970. Peers and the store decode no later time. */
const LATEST = MAX_TIME_MS - 1;

export function isExpiry(word: string): boolean {
  return Object.hasOwn(UNITS, word);
}

/** `word`: EX, PX, EXAT or PXAT. `command`: for the error. */
export function expiryOf(word: string, text: string, command: string, isPositive = true): Expiry {
  const [type, unit] = UNITS[word] ?? (['in', 1] as const);
  const time = Number(integerIn(text)) * unit;
  const latest = type === 'in' ? MAX_WINDOW_MS : LATEST;
  if ((isPositive && time <= 0) || time > latest)
    throw new CommandError(`ERR invalid expire time in '${command}' command`);
  return { type, time, keepsFirst: false };
}
