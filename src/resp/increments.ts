/**
 * Merges identical increments of a counter that arrive in the same turn of the event loop, from any connection, into
 * one operation. INCR must check for overflow, so it can't be a sum, and each operation is encoded, sent and applied
 * separately.
 */
import type { Result } from '../api/execute.ts';
import type { Api } from '../api/service.ts';
import type { Client } from '../auth/access.ts';
import { int64Add } from '../counter/ops/add.ts';
import { NOTHING } from '../counter/value.ts';
import { type Action, OVERFLOW, resultOf } from './actions.ts';
import { integer } from './reply.ts';

type Increment = Action & { readonly type: 'increment' };

/** A command, or several identical ones in a row, that is waiting for its reply. */
export interface Caller {
  readonly count: number;
  /** The replies to all `count` commands, or null until they are known. */
  reply: string | null;
  readonly onReply: () => void;
}

interface Run {
  /** Each token has its own quotas. */
  readonly client: Client;
  readonly action: Increment;
  times: number;
  readonly callers: Caller[];
}

export class Increments {
  readonly #api: Api;
  readonly #onError: (error: unknown) => void;
  #runs: Run[] = [];
  /** Merge only into a counter's latest group, or an increment would overtake a different one. */
  #last = new Map<string, Run>();
  #isScheduled = false;

  constructor(api: Api, onError: (error: unknown) => void) {
    this.#api = api;
    this.#onError = onError;
  }

  /** Applies `action` `caller.count` times. Increments that would overflow are rejected individually. */
  add(client: Client, action: Increment, caller: Caller): void {
    const last = this.#last.get(action.counter);
    if (last?.client === client && last.action.amount === action.amount) {
      last.times += caller.count;
      last.callers.push(caller);
      return;
    }
    const run = { client, action, times: caller.count, callers: [caller] };
    this.#runs.push(run);
    this.#last.set(action.counter, run);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#onTurnEnd);
  }

  /** Submits the collected increments now. */
  flush(): void {
    const runs = this.#runs;
    if (runs.length === 0) return;
    this.#runs = [];
    // After `clear()`, V8 links a Map's old table to its new one, and minor collections would keep every run alive.
    this.#last = new Map();
    for (const run of runs) this.#submit(run);
  }

  #submit(run: Run): void {
    const { client, action, times } = run;
    const operation = int64Add(action.amount, times);
    const request = {
      type: 'operations',
      counter: action.counter,
      operations: [operation],
      merged: times,
    } as const;
    try {
      client.limit(this.#api)(request, (result) => reply(run, result));
    } catch (error) {
      this.#onError(error);
      reply(run, { type: 'unknown', reason: 'internal error' });
    }
  }

  readonly #onTurnEnd = (): void => {
    this.#isScheduled = false;
    this.flush();
  };
}

/** Gives each merged increment the total right after it. */
function reply({ action, times, callers }: Run, result: Result<'operations'>): void {
  const { amount } = action;
  const first = result.type === 'applied' ? result.replies[0] : undefined;
  const counted = first?.type === 'applied' && first.result.type === 'counted' ? first.result : null;
  const failure = counted === null ? resultOf(action, result, 0).reply : OVERFLOW;
  const { value, applied } = counted ?? { value: NOTHING, applied: 0n };
  const succeeded = counted === null ? 0 : times === 1 || amount === 0n ? times : Number(applied / amount);
  // Numbers are about twice as fast to add and format as bigints.
  const [last, step] = [Number(value.total), Number(amount)];
  const isExact = Math.abs(last) + Math.abs(step * succeeded) <= Number.MAX_SAFE_INTEGER;
  let left = succeeded;
  for (const caller of callers) {
    let replies = '';
    for (let count = caller.count; count > 0; count -= 1) {
      left -= 1;
      if (left < 0) replies += failure;
      else replies += integer(isExact ? last - left * step : value.total - BigInt(left) * amount);
    }
    caller.reply = replies;
    caller.onReply();
  }
}
