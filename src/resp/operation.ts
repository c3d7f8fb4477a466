/** The operations of a command on one counter, and their replies. */
import type { CounterService, Key, KeyVerdict, Outcome, Step, StepResult } from '../api/service.ts';
import { resultKept } from '../counter/keys.ts';
import { type CounterState, valueIn } from '../counter/state.ts';
import { NOTHING, valueAt } from '../counter/steps.ts';
import { HIGHEST, LOWEST } from './arguments.ts';
import { error, integer } from './reply.ts';

export type CounterOperation = {
  readonly counter: string;
  /** The reply once the counter has answered. `now`: milliseconds since 1970. */
  readonly reply: (result: StepResult, now: number) => string;
} & (
  | { readonly type: 'read' }
  /** Without bounds. `amount` is not negative. */
  | { readonly type: 'add'; readonly amount: bigint }
  /** `key`: if the client may repeat the step. */
  | { readonly type: 'step'; readonly step: Step; readonly key: Key | null }
);

/** The reply, and whether the counter has answered. If not, nothing was changed, or that is unknown. */
export interface Told {
  readonly reply: string;
  readonly outcome: 'answered' | 'unavailable' | 'unknown';
}

/** A command whose arguments are right. */
export interface Prepared {
  readonly operations: readonly CounterOperation[];
  /** One reply for the command. Missing if it has one operation, whose reply it is. */
  readonly join?: (told: readonly Told[]) => string;
  /** The command reads all counters, so it waits for the commands before it. */
  readonly readsAll?: boolean;
}

/** One reply of all, or the error if a counter has not answered. */
export function together(join: (replies: readonly string[]) => string): (told: readonly Told[]) => string {
  return (told) => {
    const failed = told.find(({ outcome }) => outcome !== 'answered');
    if (failed === undefined) return join(told.map(({ reply }) => reply));
    if (told.every(({ outcome }) => outcome === 'unavailable')) return failed.reply;
    const answered = told.filter(({ outcome }) => outcome === 'answered').length;
    return error(
      `ERR only ${answered} of ${told.length} counters have answered: ${failed.reply.slice(1).trimEnd()}`,
    );
  };
}

export function replyTo({ join }: Prepared, told: readonly Told[]): string {
  return join === undefined ? (told[0]?.reply ?? '') : join(told);
}

export type Add = Step & { readonly type: 'add' };

/** Adds nothing, without bounds. */
export const ADD: Add = {
  type: 'add',
  amount: 0n,
  min: null,
  max: null,
  saturates: false,
  limits: [],
  expiry: null,
  only: [],
};

/** Adds `amount` if the result has 64 bits. */
export function bounded(amount: bigint): Add {
  return { ...ADD, amount, min: LOWEST, max: HIGHEST };
}

/** In a transaction, reads and plain increments are steps, too: those of one counter take effect together. */
export function asStep(operation: CounterOperation): CounterOperation {
  if (operation.type === 'step') return operation;
  const step: Add = operation.type === 'read' ? { ...ADD, only: ['existing'] } : bounded(operation.amount);
  return { ...operation, type: 'step', step, key: null };
}

/** With `readsLocally`, reads answer the value that this node knows. */
export function carryOut(
  service: CounterService,
  operation: CounterOperation,
  readsLocally: boolean,
  done: (told: Told) => void,
): void {
  const { counter } = operation;
  const told = (outcome: Outcome) => done(toldOf(operation, outcome, service.now));
  if (operation.type === 'add') service.increment(counter, operation.amount, told, 'never');
  else if (operation.type === 'step') service.step(counter, operation.step, operation.key, told);
  else if (readsLocally) service.value(counter, told);
  else service.consistentValue(counter, { all: false }, told);
}

/** The same increment, `count` times. One reply follows the other. */
export function addRepeatedly(
  service: CounterService,
  operation: CounterOperation & { readonly type: 'add' },
  count: number,
  done: (replies: string) => void,
): void {
  const { counter, amount } = operation;
  const told = (outcome: Outcome) => {
    if (outcome.type !== 'counted') done(toldOf(operation, outcome, service.now).reply.repeat(count));
    else if (count === 1) done(integer(outcome.value));
    else done(totals(outcome.value, amount, count));
  };
  service.increment(counter, count === 1 ? amount : amount * BigInt(count), told, 'never', count);
}

/** The total after each increment, up to `last`. */
function totals(last: bigint, amount: bigint, count: number): string {
  const first = last - amount * BigInt(count - 1);
  const exact = [first, last].every((one) => Number.isSafeInteger(Number(one)));
  const [end, by] = exact ? [Number(last), Number(amount)] : [last, amount];
  let replies = '';
  for (let left = count - 1; left >= 0; left -= 1) {
    replies += integer(typeof end === 'number' ? end - left * Number(by) : end - BigInt(left) * BigInt(by));
  }
  return replies;
}

const KEY_PROBLEMS: Readonly<Record<Exclude<KeyVerdict['type'], 'answered'>, string>> = {
  'other content': 'this number of the key was used for another command; nothing was changed',
  superseded: 'a later number of this key was used; whether this command counted is not known',
  'too old': 'this key is too old; whether this command counted is not known',
  'no room': 'this counter has no room for another key now: send the command again as it is',
};

function toldOf(operation: CounterOperation, outcome: Outcome, now: number): Told {
  switch (outcome.type) {
    case 'counted':
      return { reply: integer(outcome.value), outcome: 'answered' };
    case 'stepped':
      return { reply: operation.reply(outcome.result, outcome.time), outcome: 'answered' };
    case 'read': {
      const { vote, time } = outcome;
      return { reply: operation.reply(read(vote?.state ?? null, time), time), outcome: 'answered' };
    }
    case 'keyed': {
      const { verdict } = outcome;
      if (verdict.type === 'answered')
        return { reply: operation.reply(resultKept(verdict.answer), now), outcome: 'answered' };
      return { reply: error(`ERR ${KEY_PROBLEMS[verdict.type]}`), outcome: 'unknown' };
    }
    case 'recorded':
      throw new TypeError('an increment that is never recorded was recorded');
    case 'unavailable':
      return { reply: error(`NOREPLICAS ${outcome.reason}`), outcome: 'unavailable' };
    case 'unknown': {
      const { reason = 'no majority answered in time' } = outcome;
      return { reply: error(`ERR ${reason}; the change may be made once or not at all`), outcome: 'unknown' };
    }
  }
}

/** A counter that is read, as if a step had left it as it was. */
function read(state: CounterState | null, now: number): StepResult {
  const value = state === null ? NOTHING : valueAt(valueIn(state), now);
  return { type: 'counted', before: value.exists ? value.total : null, value, applied: 0n };
}
