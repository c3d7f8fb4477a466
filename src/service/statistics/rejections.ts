/**
 * Each customer's latest rejection on this node, which tells support why calls fail although something is left. It is kept only in
 * memory, because a rejection must cost no flush.
 */

import type { Plan } from '../../counter/limits/policy.ts';
import { type AnyOperation, entryKindOf } from '../../counter/operation.ts';
import type { CommitHold } from '../../counter/ops/commit-hold.ts';
import { isRejectedByPlan } from '../../counter/result.ts';
import type { Decided } from '../api/execute.ts';
import { exceededBy } from '../api/quotas.ts';

/** A node remembers the latest rejection of at least this many customers, and of at most twice as many. Likewise for names without a plan. */
export const REMEMBERED_REJECTIONS = 4_096;

export interface RememberedRejection {
  /** A Unix time in milliseconds. */
  readonly time: number;
  /** For the commit or the growth of a hold, the part that was not reserved. */
  readonly amount: bigint;
  /** Null for a commit, whose reply doesn't have it. */
  readonly plan: Plan | null;
  /** The limits that had no room, like `month`, `1m`, `rate` or `total`. */
  readonly limits: readonly string[];
}

/** Two generations approximate an LRU cache. */
class Generations {
  newer = new Map<string, RememberedRejection>();
  older = new Map<string, RememberedRejection>();

  set(name: string, rejection: RememberedRejection): void {
    this.older.delete(name);
    if (this.newer.set(name, rejection).size === REMEMBERED_REJECTIONS)
      [this.newer, this.older] = [new Map(), this.newer];
  }

  delete(name: string): void {
    if (!this.newer.delete(name)) this.older.delete(name);
  }
}

export class Rejections {
  readonly #customers = new Generations();
  /** Anyone can make up names without a plan, which must not displace those of customers. */
  readonly #others = new Generations();

  /** Ignores a reply unless it rejects a positive amount under a policy, or the commit of a hold. */
  record(name: string, { result, resolved, time }: Decided, operation?: AnyOperation): void {
    if (!isRejectedByPlan(result)) return;
    const { hold } = result;
    const isCommit = operation !== undefined && entryKindOf(operation)?.holdMetric === 'commit';
    const requested = isCommit ? ((operation as CommitHold).amount ?? hold?.amount) : resolved?.amount;
    const amount = (requested ?? 0n) - (hold?.status === 'held' ? hold.amount : 0n);
    if (requested === undefined || amount <= 0n) return;
    const isOver = resolved !== undefined && result.type === 'out of bounds';
    const limits = isOver ? exceededBy({ ...resolved, amount }, result.value, time) : [];
    const [table, other] = resolved?.plan.name
      ? [this.#customers, this.#others]
      : [this.#others, this.#customers];
    other.delete(name);
    table.set(name, { time, amount, plan: resolved?.plan ?? null, limits });
  }

  get(name: string): RememberedRejection | undefined {
    return this.#maps.find((map) => map.has(name))?.get(name);
  }

  *[Symbol.iterator](): Generator<[name: string, RememberedRejection]> {
    for (const map of this.#maps) yield* map;
  }

  get #maps() {
    return [this.#customers.newer, this.#customers.older, this.#others.newer, this.#others.older];
  }
}
