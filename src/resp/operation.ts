/** The operations of a command on one counter, and their replies. */
import { isolated, SEE_RECOVERY } from '../api/reasons.ts';
import type { CounterService, Key, KeyVerdict, Operation, OperationResult, Outcome } from '../api/service.ts';
import { resultKept } from '../counter/keys.ts';
import { HIGHEST, LOWEST, NOTHING, valueAt } from '../counter/operation.ts';
import { type CounterState, valueIn } from '../counter/state.ts';
import { OPERATIONS_PER_SLICE } from '../limits.ts';
import type { Keyspace } from './keyspace.ts';
import { error } from './reply.ts';
import type { Work } from './scheduler.ts';

export type Action = {
  readonly counter: string;
  /** The reply once the counter has answered. `now`: milliseconds since 1970. */
  readonly reply: (result: OperationResult, now: number) => string;
} & (
  | { readonly type: 'read' }
  /** INCR and its relatives. The bounds are those of a signed 64-bit integer. */
  | { readonly type: 'add'; readonly amount: bigint }
  /** `key`: if the client may repeat the step. */
  | { readonly type: 'step'; readonly step: Operation; readonly key: Key | null }
);

/** The reply, and whether the counter has answered. If not, nothing was changed, or that is unknown. */
export interface ActionResult {
  readonly reply: string;
  readonly outcome: 'answered' | 'unavailable' | 'unknown';
  /** What a step did to its counter. */
  readonly result?: OperationResult;
}

/** A command whose arguments are right. */
export interface Prepared {
  readonly operations: readonly Action[];
  /** One reply for the command. Missing if it has one operation, whose reply it is. */
  readonly join?: (told: readonly ActionResult[]) => string;
  /**
   * Replaces `join` if the reply takes several turns, or depends on the order of commands. Such a command runs alone: after
   * all earlier ones, and before any later one. `rewind` is described in keyspace.ts.
   */
  readonly work?: (told: readonly ActionResult[], rewind?: Keyspace['rewind']) => Work;
}

/** One reply of all, or the error if a counter has not answered. */
export function together(
  join: (replies: readonly string[]) => string,
): (told: readonly ActionResult[]) => string {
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

/** Clients retry a whole transaction on CLUSTERDOWN, so it must not contain that code if any part may have run. */
export function safeToReport(told: readonly ActionResult[]): readonly ActionResult[] {
  if (told.every(({ outcome }) => outcome === 'unavailable')) return told;
  return told.map((one) =>
    one.outcome === 'unavailable'
      ? { ...one, reply: one.reply.replace(/^-CLUSTERDOWN/, '-NOREPLICAS') }
      : one,
  );
}

export function replyTo({ join }: Prepared, told: readonly ActionResult[]): string {
  return join === undefined ? (told[0]?.reply ?? '') : join(told);
}

export const OVERFLOW = error('ERR increment or decrement would overflow');

export type Add = Operation & { readonly type: 'add' };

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
  // Not a spread, which is several times slower, and every INCR gets here.
  const { limits, only } = ADD;
  return { type: 'add', amount, min: LOWEST, max: HIGHEST, saturates: false, limits, expiry: null, only };
}

/** In a transaction, reads and plain increments are steps, too: those of one counter take effect together. */
export function asOperation(operation: Action): Action {
  if (operation.type === 'step') return operation;
  return { ...operation, type: 'step', step: operationOf(operation), key: null };
}

const READ: Add = { ...ADD, only: ['existing'] };

function operationOf(operation: Action): Operation {
  if (operation.type === 'step') return operation.step;
  return operation.type === 'read' ? READ : bounded(operation.amount);
}

/**
 * Runs the operations of one command or transaction. `done` gets their results, in order. Those on one counter take
 * effect together or not at all. With `readsLocally`, reads return the value that this node knows.
 */
export function carryOut(
  service: CounterService,
  operations: readonly Action[],
  readsLocally: boolean,
  done: (all: readonly ActionResult[]) => void,
): void {
  const all = new Array<ActionResult>(operations.length);
  let missing = operations.length;
  if (missing === 0) done(all);
  const settle = (place: number, outcome: Outcome) => {
    all[place] = toldOf(operations[place] as Action, outcome, service.now);
    missing -= 1;
    if (missing === 0) done(all);
  };
  const transactions = new Map<string, { readonly places: number[]; readonly steps: Operation[] }>();
  operations.forEach((operation, place) => {
    const { counter } = operation;
    const told = (outcome: Outcome) => settle(place, outcome);
    if (operation.type === 'read') {
      if (readsLocally) service.value(counter, told);
      else readConsistently(service, counter, told);
    } else if (operations.length === 1) {
      service.step(counter, operationOf(operation), operation.type === 'step' ? operation.key : null, told);
    } else {
      const transaction = transactions.get(counter) ?? { places: [], steps: [] };
      transactions.set(counter, transaction);
      transaction.places.push(place);
      transaction.steps.push(operationOf(operation));
    }
  });
  for (const [counter, { places, steps }] of transactions) {
    service.transact(counter, steps, (outcomes) => {
      for (const [at, outcome] of outcomes.entries()) settle(places[at] as number, outcome);
    });
  }
}

/**
 * Splits the operations of a command into slices that can be submitted in different turns, and returns their positions.
 * All changes of one counter are in the same slice, in order, so that they stay atomic.
 */
export function* slicesOf(operations: readonly Action[]): Generator<readonly number[], void> {
  const groups = Map.groupBy(operations.keys(), (place) => {
    const { type, counter } = operations[place] as Action;
    return type === 'read' ? place : counter;
  });
  let slice: number[] = [];
  for (const places of groups.values()) {
    if (slice.push(...places) < OPERATIONS_PER_SLICE) continue;
    yield slice;
    slice = [];
  }
  if (slice.length > 0) yield slice;
}

/** Fails fast on a node that sends its clients away: waiting for a majority would only delay their failover. */
function readConsistently(service: CounterService, counter: string, done: (outcome: Outcome) => void): void {
  const isolation = service.isolation();
  if (isolation?.isLasting) done(isolated(isolation.reason));
  else service.consistentValue(counter, { all: false }, done);
}

const KEY_PROBLEMS: Readonly<Record<Exclude<KeyVerdict['type'], 'answered'>, string>> = {
  'other content': 'this number of the key was used for another command; nothing was changed',
  superseded: 'a later number of this key was used; whether this command counted is not known',
  'too old': 'this key is too old; whether this command counted is not known',
  'no room': 'this counter has no room for another key now: send the command again as it is',
};

export function toldOf(operation: Action, outcome: Outcome, now: number): ActionResult {
  switch (outcome.type) {
    case 'applied':
      return {
        reply: operation.reply(outcome.result, outcome.time),
        outcome: 'answered',
        result: outcome.result,
      };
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
    case 'counted':
    case 'recorded':
      throw new TypeError('Redis commands make no unbounded increments');
    case 'unavailable': {
      // On CLUSTERDOWN, cluster clients reload the topology and retry at another node.
      const code = outcome.isIsolated ? 'CLUSTERDOWN' : 'NOREPLICAS';
      return { reply: error(`${code} ${outcome.reason}`), outcome: 'unavailable' };
    }
    case 'unknown': {
      const { reason = `no majority answered in time (${SEE_RECOVERY})` } = outcome;
      return { reply: error(`ERR ${reason}; the change may be made once or not at all`), outcome: 'unknown' };
    }
  }
}

/** A counter that is read, as if a step had left it as it was. */
function read(state: CounterState | null, now: number): OperationResult {
  const value = state === null ? NOTHING : valueAt(valueIn(state), now);
  return { type: 'counted', before: value.exists ? value.total : null, value, applied: 0n };
}
