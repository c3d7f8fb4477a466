/**
 * Merges the equal increments that arrive for a counter in one turn of the event loop, on any connections, into one
 * operation. INCR checks for overflow in consensus, where each operation is encoded, sent and applied separately.
 */
import type { Result } from '../api/execute.ts';
import type { Api } from '../api/service.ts';
import type { Client } from '../auth/access.ts';
import { int64Add } from '../counter/ops/add.ts';
import { type Action, OVERFLOW, resultOf } from './operation.ts';
import { integer } from './reply.ts';

type Increment = Action & { readonly type: 'add' };

interface Run {
  /** Each token has its own quotas. */
  readonly client: Client;
  readonly operation: Increment;
  times: number;
  readonly callers: { readonly count: number; readonly done: (replies: string) => void }[];
}

export class Increments {
  readonly #api: Api;
  readonly #onError: (error: unknown) => void;
  #runs: Run[] = [];
  /** Only a counter's last run may grow, or an increment would overtake a different one. */
  readonly #last = new Map<string, Run>();
  #isScheduled = false;

  constructor(api: Api, onError: (error: unknown) => void) {
    this.#api = api;
    this.#onError = onError;
  }

  /** Applies `operation` `count` times. `done` gets all replies. Increments that would overflow are rejected one by one. */
  add(client: Client, operation: Increment, count: number, done: (replies: string) => void): void {
    const last = this.#last.get(operation.counter);
    if (last?.client === client && last.operation.amount === operation.amount) {
      last.times += count;
      last.callers.push({ count, done });
      return;
    }
    const run = { client, operation, times: count, callers: [{ count, done }] };
    this.#runs.push(run);
    this.#last.set(operation.counter, run);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#onTurnEnd);
  }

  /** Submits the collected increments now. */
  flush(): void {
    const runs = this.#runs;
    if (runs.length === 0) return;
    this.#runs = [];
    this.#last.clear();
    for (const run of runs) {
      const { client, operation, times } = run;
      const step = int64Add(operation.amount, times);
      try {
        client.limit(this.#api)(
          { type: 'operations', counter: operation.counter, operations: [step], key: null, merged: times },
          (result) => reply(run, result),
        );
      } catch (error) {
        this.#onError(error);
        reply(run, { type: 'unknown', reason: 'internal error' });
      }
    }
  }

  readonly #onTurnEnd = (): void => {
    this.#isScheduled = false;
    this.flush();
  };
}

function reply({ operation, times, callers }: Run, result: Result<'operations'>): void {
  const first = result.type === 'applied' ? result.replies[0] : undefined;
  if (first?.type !== 'applied' || first.result.type !== 'counted') {
    const failure = resultOf(operation, result, 0).reply;
    for (const { count, done } of callers) done(failure.repeat(count));
    return;
  }
  const { amount } = operation;
  const { value, applied } = first.result;
  let total = value.total - applied;
  let left = times === 1 || amount === 0n ? times : Number(applied / amount);
  for (const { count, done } of callers) {
    const added = Math.min(count, left);
    left -= added;
    total += added === 1 ? amount : amount * BigInt(added);
    const replies = added === 1 ? integer(total) : totals(total, amount, added);
    done(added === count ? replies : replies + OVERFLOW.repeat(count - added));
  }
}

/** The total after each increment, up to `last`. */
function totals(last: bigint, amount: bigint, count: number): string {
  const first = last - amount * BigInt(count - 1);
  const exact = [first, last, last - first].every((one) => Number.isSafeInteger(Number(one)));
  const [end, by] = exact ? [Number(last), Number(amount)] : [last, amount];
  let replies = '';
  for (let left = count - 1; left >= 0; left -= 1) {
    replies += integer(typeof end === 'number' ? end - left * Number(by) : end - BigInt(left) * BigInt(by));
  }
  return replies;
}
