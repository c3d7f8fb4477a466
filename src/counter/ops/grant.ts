import { MalformedError } from '../../bytes.ts';
import { GRANT_RETENTION_MS, LASTING_GRANT_RETENTION_MS, MAX_TIME_MS } from '../../limits.ts';
import { isAllowance } from '../accounts/account.ts';
import { granted, NO_EXPIRY } from '../accounts/credits.ts';
import type { Grant } from '../entries/entry.ts';
import type { EntryInput, EntryKind, EntryOutcome } from '../kind.ts';
import { meterFor } from '../limits/meters.ts';
import type { WithPlan } from '../limits/policy.ts';
import { type Rejection, rejected, succeeded, withGrant } from '../result.ts';
import type { Value } from '../value.ts';

/** Adds prepaid credits, once per ID (docs/internals/protocol.md, "Credits"). */
export interface GrantCredits extends WithPlan {
  readonly type: 'grant';
  /** At least 1. */
  readonly amount: bigint;
  /** A Unix time in milliseconds, NO_EXPIRY, or the end of the open billing period. */
  readonly expires: number | 'period-end';
}

export const grant: EntryKind<GrantCredits> = {
  code: 19,
  right: 'assign',
  isWrite: () => true,
  bounds: () => null,
  takesPlan: true,
  underPolicy: () => 'needs assign',
  identity: (operation) => operation,
  mayCreateEntry: true,
  // Its origin applies a higher limit.
  ignoresMaxKeys: true,
  endsHold: false,
  isUrgent: false,
  holdMetric: null,
  apply,
  encode(to, { amount, expires }) {
    to.integer(amount);
    to.natural(expires === 'period-end' ? 0 : expires + 1);
  },
  decode(from) {
    const amount = from.integer('credits');
    if (amount < 1n) throw new MalformedError('credits', 'at least 1', amount);
    const time = from.choice(MAX_TIME_MS + 1, 'expiry of credits');
    return { type: 'grant', amount, expires: time === 0 ? 'period-end' : time - 1 };
  },
};

function apply(value: Value, operation: GrantCredits, { now, content, tag }: EntryInput): EntryOutcome {
  const { amount } = operation;
  if (content !== null) return retried(value, content.type === 'grant' ? content : null, amount);
  const expires = operation.expires === 'period-end' ? periodEnd(value, operation, now) : operation.expires;
  if (typeof expires === 'string') return { result: rejected(expires, value) };
  if (expires <= now) return { result: rejected('grant expired', value) };
  const credits = granted(value.credits, { tag, expires, left: amount }, now);
  if (credits === null) return { result: rejected('too many expiries', value) };
  const group = credits.find((one) => one.expires === expires)?.tag ?? tag;
  const write: Grant = { type: 'grant', amount, expires, group, revoked: null };
  return {
    result: withGrant(succeeded(value, { ...value, credits }), write),
    write,
    keepUntil: expires === NO_EXPIRY ? now + LASTING_GRANT_RETENTION_MS : expires + GRANT_RETENTION_MS,
  };
}

/** A retry may have another expiry, because a webhook's handler is likely to compute it from the current time. */
function retried(value: Value, first: Grant | null, amount: bigint): EntryOutcome {
  if (first === null) return { result: rejected('grant mismatch', value) };
  if (first.amount === amount) return { result: withGrant(succeeded(value, value), first), isReplay: true };
  return {
    result: withGrant(rejected(first.amount === 0n ? 'grant revoked' : 'grant mismatch', value), first),
  };
}

/** After a change of zone, only the counter knows when its period ends. */
function periodEnd({ meters }: Value, { currentPlan }: GrantCredits, now: number): number | Rejection {
  const allowance = currentPlan?.limits.find((limit) => isAllowance(limit, currentPlan.terms?.billing));
  if (allowance === undefined) return currentPlan?.mode === 'plan unknown' ? 'plan unknown' : 'no plan';
  return meterFor(meters, allowance, now)?.ends ?? 'period ended';
}
