/** Parses command arguments, and rejects invalid ones with the same errors as Redis. */

import { MAX_TIME_MS, MAX_WINDOW_MS } from '../../base/limits.ts';
import { HIGHEST, LOWEST } from '../../counter/limits/bounds.ts';
import type { Expiry } from '../../counter/value.ts';
import { NO_TIME } from '../../service/api/reasons.ts';
import type { NodeService } from '../../service/api/service.ts';

/** Rejects a command before it runs. The message is sent to the client, and starts with an uppercase error code. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
}

/** Rejects a value that Redis would store. */
export class NotACounter extends CommandError {}

export const SYNTAX = 'ERR syntax error';

/** The start of an argument, decoded for an error message. */
export function excerpt(bytes: string, length = 128): string {
  return Buffer.from(bytes.slice(0, length), 'latin1').toString();
}

const INTEGER = /^(?:0|-?[1-9][0-9]{0,18})$/;

/** Parses a signed 64-bit integer. Throws a CommandError. */
export function integerIn(
  text: string | undefined,
  problem = 'value is not an integer or out of range',
  Rejection = CommandError,
): bigint {
  const value = text !== undefined && INTEGER.test(text) ? bigIntOf(text) : null;
  if (value === null || value < LOWEST || value > HIGHEST) throw new Rejection(`ERR ${problem}`);
  return value;
}

/** `BigInt` calls into V8's runtime, unless its argument is a 32-bit integer. */
function bigIntOf(digits: string): bigint {
  return digits.length < 10 ? BigInt(Number(digits) | 0) : BigInt(digits);
}

/** Reads the options that follow a command's positional arguments. */
export class OptionReader {
  readonly #words: readonly string[];
  #next: number;

  constructor(args: readonly string[], from: number) {
    this.#words = args;
    this.#next = from;
  }

  get left(): number {
    return this.#words.length - this.#next;
  }

  get areLeft(): boolean {
    return this.left > 0;
  }

  /** Whether the next argument starts like a number, which no option's name does. */
  get isNumberNext(): boolean {
    return /^[-+]?\d/.test(this.#words[this.#next] ?? '');
  }

  /** The next argument in uppercase, because option names are case-insensitive. */
  word(): string {
    return this.value().toUpperCase();
  }

  value(): string {
    const word = this.#words[this.#next];
    if (word === undefined) throw new CommandError(SYNTAX);
    this.#next += 1;
    return word;
  }
}

export const NEVER: Expiry = { type: 'never' };

const UNITS: Readonly<Record<string, readonly ['in' | 'at', bigint]>> = {
  EX: ['in', 1_000n],
  PX: ['in', 1n],
  EXAT: ['at', 1_000n],
  PXAT: ['at', 1n],
};

/** Milliseconds since 1970. Peers and the store reject later times. */
const LATEST = MAX_TIME_MS - 1;
const LONGEST = BigInt(MAX_WINDOW_MS);

export function isExpiry(word: string): boolean {
  return Object.hasOwn(UNITS, word);
}

/**
 * Parses an expiry. `word` is EX, PX, EXAT or PXAT, and `command` is used in the error message. Like Redis, it rejects a
 * time that overflows 64 bits of milliseconds. Libraries ask for huge TTLs when they mean "forever". An operation can't carry
 * such a duration, so it becomes a time, counted from `clock.now` in Unix milliseconds.
 */
export function expiryOf(
  word: string,
  text: string,
  command: string,
  clock: Pick<NodeService, 'now' | 'clockStatus'>,
  isPositive = true,
): Extract<Expiry, { readonly keepsFirst: boolean }> {
  const [type, unit] = UNITS[word] ?? (['in', 1n] as const);
  const time = integerIn(text) * unit;
  const isLong = type === 'in' && time > LONGEST;
  if (isLong && !clock.clockStatus().isSynchronized) throw new CommandError(`NOREPLICAS ${NO_TIME}`);
  const end = isLong ? time + BigInt(Math.floor(clock.now)) : time;
  if (end > HIGHEST || time < (isPositive ? 1n : LOWEST))
    throw new CommandError(`ERR invalid expire time in '${command}' command`);
  return { type: isLong ? 'at' : type, time: Math.min(Number(end), LATEST), keepsFirst: false };
}
