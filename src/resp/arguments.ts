/** The arguments of commands, with the errors that Redis gives for bad ones. */
import { HIGHEST, LOWEST } from '../counter/ops/add.ts';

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
