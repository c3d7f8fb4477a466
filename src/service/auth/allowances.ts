/** Limits how many counters and keys a token creates per minute on this node, because each takes space on every node. */

import type { Clock } from '../../base/clock.ts';
import { ALLOWANCE_PERIOD_MS } from '../../base/limits.ts';
import { hasData } from '../../counter/ops/restore.ts';
import { NOTHING, visibleValue } from '../../counter/value.ts';
import { expectedChanges, mayChangeAccount, storedChanges } from '../api/account-changes.ts';
import { countersOf, endsHold, entriesOf, mayStoreRecord, withExistingKey } from '../api/creations.ts';
import type { Execute, Principal, Result, Unavailable, WriteRequest } from '../api/execute.ts';
import { underPolicies } from '../api/policies.ts';
import { lacksKey } from '../api/reasons.ts';
import type { Api } from '../api/service.ts';

/** Each is unlimited by default. */
export interface Allowance {
  readonly newCounters?: number | undefined;
  /** Idempotency keys, holds, and changes in the activity, each with its key or grant ID. An all-or-nothing request has one for each counter. */
  readonly newKeys?: number | undefined;
}

const CHANGES_COUNT = "each change to a customer's account counts as a key";

type OnWritten = (result: Result<WriteRequest['type']>) => void;

export class CreationAllowances {
  readonly #counters = new Charges();
  readonly #keys = new Charges();
  readonly #token: Principal;
  /** Builds the result for a request that exceeds the given limit. */
  readonly #exceeded: (limit: string) => Unavailable;

  constructor(token: Principal, exceeded: (limit: string) => Unavailable) {
    this.#token = token;
    this.#exceeded = exceeded;
  }

  /** Executes `request` unless it would create more than `allowance` has left. */
  execute(api: Api, allowance: Allowance, request: WriteRequest, done: OnWritten): void {
    if (!endsHold(request)) this.#chargeCounters(api, allowance, request, done);
    else {
      // Ending a hold is free. But for an unknown ID it stores a rejection, and only the proposer can tell which it is.
      api.execute(withExistingKey(request), (result) =>
        lacksKey(result) ? this.#chargeCounters(api, allowance, request, done) : done(result),
      );
    }
  }

  #chargeCounters(
    api: Api,
    { newCounters, newKeys }: Allowance,
    request: WriteRequest,
    done: OnWritten,
  ): void {
    if (newCounters === undefined) this.#chargeKeys(api, newKeys, request, done);
    else {
      // Writes that create nothing are looked up too: the lookup can wait for the disk, and they must not overtake others.
      findMissing(api.execute, countersOf(request), (missing) => {
        const isFree =
          missing.length === 0 || !mayStoreRecord(underPolicies(request, api.service), api.service.now);
        if (isFree || this.#counters.add(missing, newCounters, api.service.clock))
          this.#chargeKeys(api, newKeys, request, done);
        else this.#onlyIfRetry(api.execute, request, `${newCounters} new counters per minute`, done);
      });
    }
  }

  /** A retry creates nothing, even if its counter is gone by now. A sequence's next number is not a retry. */
  #onlyIfRetry(execute: Execute, request: WriteRequest, limit: string, done: OnWritten): void {
    if (entriesOf(request).length === 0) done(this.#exceeded(limit));
    else
      execute(withExistingKey(request, { mustBeRetry: true }), (result) =>
        done(lacksKey(result) ? this.#exceeded(limit) : result),
      );
  }

  #chargeKeys(api: Api, allowance: number | undefined, request: WriteRequest, done: OnWritten): void {
    const { execute, service } = api;
    if (allowance === undefined) return void execute(request, done);
    const isChange = mayChangeAccount(request, this.#token);
    const changes = isChange ? expectedChanges(request, service) : 0;
    const settle = this.#keys.reserve(entriesOf(request), changes, allowance, service.clock);
    if (settle !== null)
      return void execute(request, (result) => {
        if (isChange) settle(storedChanges(request, result, service) ?? changes);
        done(result);
      });
    // A retry must still get its response, or the allowance would keep clients from resolving unknown outcomes.
    const limit = `${allowance} new keys and holds per minute`;
    if (changes > 0) this.#onlyIfRetry(execute, request, `${limit} (${CHANGES_COUNT})`, done);
    else
      execute(withExistingKey(request), (result) => done(lacksKey(result) ? this.#exceeded(limit) : result));
  }
}

/** What was charged to one allowance in the current period. */
export class Charges {
  /** `start` is by `Clock.monotonic`. */
  #period = { start: -Infinity, names: new Set<string>(), unnamed: 0 };

  /** Charges all of `names`, each once per period. Returns false and charges none if that would exceed `allowance`. */
  add(names: readonly string[], allowance: number, clock: Clock): boolean {
    return this.reserve(names, 0, allowance, clock) !== null;
  }

  /**
   * Like `add`, but for a request that is expected to make `changes`. It costs one for each, which covers as many of its `names`.
   * Returns a function that corrects the charge with the actual number, or null if the request doesn't fit.
   */
  reserve(
    names: readonly string[],
    changes: number,
    allowance: number,
    clock: Clock,
  ): ((actual: number) => void) | null {
    const now = clock.monotonic();
    if (now - this.#period.start >= ALLOWANCE_PERIOD_MS)
      this.#period = { start: now, names: new Set(), unnamed: 0 };
    const period = this.#period;
    const fresh = names.filter((name) => !period.names.has(name));
    const unnamed = Math.max(0, changes - fresh.length);
    const count = fresh.length + unnamed;
    if (count > 0 && period.names.size + period.unnamed + count > allowance) return null;
    for (const name of fresh) period.names.add(name);
    period.unnamed += unnamed;
    return (actual) => {
      period.unnamed += Math.max(0, actual - fresh.length) - unnamed;
    };
  }
}

/** Reports the counters that have no value, holds, history, credits or assignment, or that this node can't look up. */
function findMissing(execute: Execute, counters: readonly string[], done: (missing: string[]) => void): void {
  const missing: string[] = [];
  let waiting = counters.length;
  for (const counter of counters) {
    execute({ type: 'local read', counter }, (found) => {
      const value = found.type === 'read' ? visibleValue(found.state, found.time) : NOTHING;
      const isAssigned = found.type === 'read' && Boolean(found.state.assignment);
      if (!hasData(value) && !isAssigned) missing.push(counter);
      waiting -= 1;
      if (waiting === 0) done(missing);
    });
  }
}
