/** The arguments of commands, with the errors that Redis gives for bad ones. */

import { HIGHEST, LOWEST } from '../counter/ops/add.ts';
import type { Expiry } from '../counter/value.ts';
import { MAX_TIME_MS, MAX_WINDOW_MS } from '../limits.ts';

/** The command was not carried out. The message begins with a code in capitals, and is for the client. */
export class CommandError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'CommandError';
  }
}

export const SYNTAX = 'ERR syntax error';

const INTEGER = /^(?:0|-?[1-9][0-9]{0,18})$/;

/** An integer of 64 bits. Throws a CommandError. */
export function integerIn(
  text: string | undefined,
  problem = 'value is not an integer or out of range',
): bigint {
  const value = text !== undefined && INTEGER.test(text) ? BigInt(text) : null;
  if (value === null || value < LOWEST || value > HIGHEST) throw new CommandError(`ERR ${problem}`);
  return value;
}

/** The options behind the first arguments of a command, taken in any order. */
export class Options {
  readonly #words: readonly string[];
  #next: number;

  constructor(args: readonly string[], from: number) {
    this.#words = args;
    this.#next = from;
  }

  get areLeft(): boolean {
    return this.#next < this.#words.length;
  }

  /** In capitals, as options are compared. */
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
