/** Limits how many counters and keys a token creates per minute on this node, because each takes space on every node. */

import { ALLOWANCE_PERIOD_MS } from '../../base/limits.ts';
import { hasData } from '../../counter/ops/restore.ts';
import { NOTHING, visibleValue } from '../../counter/value.ts';
import { countersOf, endsHold, entriesOf, mayStoreRecord, withExistingKey } from '../api/creations.ts';
import type { Execute, Result, Unavailable, WriteRequest } from '../api/execute.ts';
import { governed } from '../api/policies.ts';
import { lacksKey } from '../api/reasons.ts';
import type { Api } from '../api/service.ts';

/** Each is unlimited by default. */
export interface Allowance {
  readonly newCounters?: number | undefined;
  /** Idempotency keys and holds. An all-or-nothing request has one for each counter. */
  readonly newKeys?: number | undefined;
}

type OnWritten = (result: Result<WriteRequest['type']>) => void;

export class CreationAllowances {
  readonly #counters = new Charges();
  readonly #keys = new Charges();
  /** Builds the result for a request that exceeds the given limit. */
  readonly #exceeded: (limit: string) => Unavailable;

  constructor(exceeded: (limit: string) => Unavailable) {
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
    if (newCounters === undefined) this.#chargeKeys(api.execute, newKeys, request, done);
    else {
      // Writes that create nothing are looked up too: the lookup can wait for the disk, and they must not overtake others.
      findMissing(api.execute, countersOf(request), (missing) => {
        const isFree =
          missing.length === 0 || !mayStoreRecord(governed(request, api.service) ?? request, api.service.now);
        if (isFree || this.#counters.add(missing, newCounters))
          this.#chargeKeys(api.execute, newKeys, request, done);
        else this.#onlyIfRetry(api.execute, request, `${newCounters} new counters per minute`, done);
      });
    }
  }

  /** A key outlives its counter, as after a delete, and its retry creates nothing. */
  #onlyIfRetry(execute: Execute, request: WriteRequest, limit: string, done: OnWritten): void {
    if (entriesOf(request).length === 0) done(this.#exceeded(limit));
    else
      execute(withExistingKey(request, { mustBeRetry: true }), (result) =>
        done(lacksKey(result) ? this.#exceeded(limit) : result),
      );
  }

  #chargeKeys(execute: Execute, allowance: number | undefined, request: WriteRequest, done: OnWritten): void {
    if (allowance === undefined || this.#keys.add(entriesOf(request), allowance)) execute(request, done);
    else {
      // A retry must still get its response, or the allowance would keep clients from resolving unknown outcomes.
      execute(withExistingKey(request), (result) =>
        done(lacksKey(result) ? this.#exceeded(`${allowance} new keys and holds per minute`) : result),
      );
    }
  }
}

/** The distinct things that were charged to one allowance in the current period. */
export class Charges {
  #names = new Set<string>();
  /** By `performance.now()`. */
  #periodStart = -Infinity;

  /** Charges all of `names`, each once per period. Returns false and charges none if that would exceed `allowance`. */
  add(names: readonly string[], allowance: number): boolean {
    const now = performance.now();
    if (now - this.#periodStart >= ALLOWANCE_PERIOD_MS) [this.#names, this.#periodStart] = [new Set(), now];
    const fresh = names.filter((name) => !this.#names.has(name));
    if (fresh.length > 0 && this.#names.size + fresh.length > allowance) return false;
    for (const name of fresh) this.#names.add(name);
    return true;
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
