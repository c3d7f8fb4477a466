import { ACTIVITY_RETENTION_MS, MAX_KEY_BYTES, UNLIMITED } from '../../base/limits.ts';
import { NO_EXPIRY, takenFrom, withRevocation } from '../accounts/credits.ts';
import { between, decodeSize, encodeSize } from '../accounts/ledger.ts';
import { type Authored, changeOf } from '../entries/change.ts';
import type { GrantEntry } from '../entries/entry.ts';
import type { EntryInput, EntryKind, EntryOutcome } from '../kind.ts';
import { rejected, succeeded, withReport } from '../result.ts';
import { type Value, valueWith } from '../value.ts';

/**
 * Raises the revoked part of a grant to `total`, so repeats and reordering are harmless (docs/internals/state-machine.md, "Credits"). If
 * there is no grant yet, it applies to the one that may still arrive.
 */
export interface Revoke extends Authored {
  readonly type: 'revoke';
  /** The ID whose hash is in the key. */
  readonly id: string;
  /** UNLIMITED revokes everything. */
  readonly total: bigint;
}

const NOT_GRANTED = {
  type: 'grant',
  time: 0,
  tag: 0,
  amount: 0n,
  expires: NO_EXPIRY,
  revoked: 0n,
  taken: null,
} as const;

export const revoke: EntryKind<Revoke> = {
  code: 20,
  right: 'assign',
  isWrite: () => true,
  bounds: () => null,
  takesPlan: false,
  underPolicy: () => 'needs assign',
  identity: (operation) => operation,
  mayCreateEntry: true,
  // Its origin applies a higher limit.
  ignoresMaxKeys: true,
  endsHold: false,
  isUrgent: false,
  holdMetric: null,
  apply,
  encode(to, { id, total }) {
    to.text(id);
    encodeSize(to, total);
  },
  decode: (from) => ({ type: 'revoke', id: from.text('grant ID', MAX_KEY_BYTES), total: decodeSize(from) }),
};

function apply(value: Value, { id, total }: Revoke, { now, content }: EntryInput): EntryOutcome {
  const before = content ?? { ...NOT_GRANTED, id };
  if (before.type !== 'grant') return { result: rejected('grant mismatch', value) };
  const isGranted = before.amount > 0n;
  const revoked = between(before.revoked, total, isGranted ? before.amount : UNLIMITED);
  const { account, taken } = withRevocation(value.account, before, revoked, now);
  const own = account?.grants.find((one) => one.tag === before.tag && one.taken !== null);
  const write: GrantEntry = {
    ...before,
    revoked,
    taken: own ? takenFrom(own) : (before.taken ?? 0n) + taken,
  };
  if (revoked === before.revoked && account === value.account)
    return {
      result: withReport(succeeded(value, value), before.taken === null ? before : write),
      isReplay: true,
    };
  const after = valueWith(value.total, value.exists, value.ttl, value.meters, value.holds, account);
  return {
    result: withReport(succeeded(value, after), write),
    write,
    keepUntil: isGranted ? 0 : now + ACTIVITY_RETENTION_MS,
    change: changeOf('revocation', {
      id,
      total: total === UNLIMITED ? null : `${total}`,
      revoked: `${taken}`,
    }),
  };
}
