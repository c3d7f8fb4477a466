import { MalformedError } from '../../base/bytes.ts';
import { GRANT_RETENTION_MS, MAX_KEY_BYTES, MAX_TIME_MS } from '../../base/limits.ts';
import { isAllowance } from '../accounts/account.ts';
import { NO_EXPIRY, withGrant } from '../accounts/credits.ts';
import { between } from '../accounts/ledger.ts';
import { type Authored, changeOf } from '../entries/change.ts';
import type { GrantEntry } from '../entries/entry.ts';
import type { EntryInput, EntryKind, EntryOutcome } from '../kind.ts';
import { meterFor } from '../limits/meters.ts';
import type { WithPlan } from '../limits/policy.ts';
import { type Rejection, rejected, succeeded, withReport } from '../result.ts';
import type { Value } from '../value.ts';

/** Adds prepaid credits, once per ID (docs/internals/state-machine.md, "Credits"). */
export interface GrantCredits extends WithPlan, Authored {
  readonly type: 'grant';
  /** The ID whose hash is in the key. */
  readonly id: string;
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
  encode(to, { id, amount, expires }) {
    to.text(id);
    to.integer(amount);
    to.natural(expires === 'period-end' ? 0 : expires + 1);
  },
  decode(from) {
    const [id, amount] = [from.text('grant ID', MAX_KEY_BYTES), from.integer('credits')];
    if (amount < 1n) throw new MalformedError('credits', 'at least 1', amount);
    const time = from.choice(MAX_TIME_MS + 1, 'expiry of credits');
    return { type: 'grant', id, amount, expires: time === 0 ? 'period-end' : time - 1 };
  },
};

/** RFC 3339, or null for NO_EXPIRY. */
export function expiryJson(expires: number): string | null {
  return expires === NO_EXPIRY ? null : new Date(expires).toISOString();
}

function apply(value: Value, operation: GrantCredits, { now, content, tag }: EntryInput): EntryOutcome {
  const { id, amount } = operation;
  if (content !== null && content.type !== 'grant') return { result: rejected('grant mismatch', value) };
  // A retry may have another expiry, because a webhook's handler is likely to compute it from the current time.
  if (content?.amount === amount)
    return { result: withReport(succeeded(value, value), content), isReplay: true };
  if (content?.amount) return { result: withReport(rejected('grant mismatch', value), content) };
  const expires = operation.expires === 'period-end' ? periodEnd(value, operation, now) : operation.expires;
  if (typeof expires === 'string') return { result: rejected(expires, value) };
  if (expires <= now) return { result: rejected('grant expired', value) };
  const revoked = between(0n, content?.revoked ?? 0n, amount);
  const account = withGrant(value.account, { tag, expires, amount, used: 0n, revoked, taken: revoked }, now);
  if (account === null) return { result: rejected('too many grants', value) };
  const taken = content && revoked;
  const write: GrantEntry = { type: 'grant', id, time: now, tag, amount, expires, revoked, taken };
  return {
    result: withReport(succeeded(value, { ...value, account }), write),
    write,
    keepUntil: Math.min(NO_EXPIRY, expires + GRANT_RETENTION_MS),
    change: changeOf('grant', {
      id,
      amount: `${amount}`,
      expires: expiryJson(expires),
      revoked: `${revoked}`,
    }),
  };
}

/** After a change of zone, only the counter knows when its period ends. */
function periodEnd({ meters }: Value, { currentPlan }: GrantCredits, now: number): number | Rejection {
  const allowance = currentPlan?.limits.find((limit) => isAllowance(limit, currentPlan.terms?.billing));
  if (allowance === undefined) return currentPlan?.mode === 'plan unknown' ? 'plan unknown' : 'no plan';
  return meterFor(meters, allowance, now)?.ends ?? 'period ended';
}
