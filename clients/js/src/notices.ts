/** What a successful write reports about the counter's plan. */
import { notify } from './log.ts';
import type { Reply } from './reply.ts';

export interface Threshold {
  /** The limit's name in the `RateLimit` header, such as `month`. */
  readonly policy: string;
  readonly percent: number;
}

export interface Notices {
  /** The plan that the write was checked against; null if there was none. */
  readonly plan: string | null;
  /** Whether the amount exceeded a limit, and a policy in soft or shadow mode let it through. */
  readonly overLimit: boolean;
  /** The percentages of `warn` that this write took a limit's usage across. */
  readonly thresholds: readonly Threshold[];
  /** Whether this write took the allowance plus the credits below the plan's `lowBalance`. */
  readonly lowBalance: boolean;
}

/** One reason to tell a customer about their usage. */
export type Notice = { readonly name: string } & (
  | ({ readonly type: 'threshold' } & Threshold)
  | { readonly type: 'low-balance' }
);

export type OnNotice = (notice: Notice) => unknown;

/** Passes the notices in a successful response to `onNotice`. */
export function announce(json: Reply['json'], onNotice: OnNotice | undefined): void {
  if (onNotice === undefined) return;
  for (const counter of (Array.isArray(json.counters) ? json.counters : [json]) as Reply['json'][]) {
    const { thresholds, lowBalance } = noticesOf(counter);
    const name = String(counter.name);
    for (const { policy, percent } of thresholds)
      notify(onNotice, { type: 'threshold', name, policy, percent });
    if (lowBalance) notify(onNotice, { type: 'low-balance', name });
  }
}

export function noticesOf({ plan, overLimit, thresholds, lowBalance }: Reply['json']): Notices {
  return {
    plan: typeof plan === 'string' ? plan : null,
    overLimit: overLimit === true,
    thresholds: Array.isArray(thresholds) ? thresholds : [],
    lowBalance: lowBalance === true,
  };
}

/** The notices of one `amount` in a request that added `sum`, of which `later` came after it. */
export function noticesOfShare(json: Reply['json'], amount: bigint, later: bigint, sum: bigint): Notices {
  // Exactly one of the calls gets this notice: the last, after which it is true.
  const notices = noticesOf(
    json.lowBalance && !(later === 0n && amount > 0n) ? { ...json, lowBalance: false } : json,
  );
  if (amount === sum || !Array.isArray(json.limits)) return notices;
  const limits = json.limits.map(({ policy, max, used, held }) => ({
    policy,
    max: BigInt(max),
    used: BigInt(used),
    held: BigInt(held),
  }));
  const isExceeded = limits.some(({ max, used, held }) => used + held - later > max);
  const isCrossed = ({ policy, percent }: Threshold) =>
    limits.some((limit) => {
      const [after, share] = [limit.used - later, limit.max * BigInt(percent)];
      return limit.policy === policy && 100n * (after - amount) < share && share <= 100n * after;
    });
  return {
    ...notices,
    overLimit: notices.overLimit && amount > 0n && isExceeded,
    thresholds: notices.thresholds.filter(isCrossed),
  };
}
