import { MAX_TIME_MS } from '../../limits.ts';
import type { Hold } from '../entries/entry.ts';
import {
  finished,
  groupOf,
  noHold,
  rejectedHold,
  released,
  reported,
  reservationOf,
} from '../holds/holds.ts';
import type { EntryInput, EntryKind, EntryOutcome } from '../kind.ts';
import { addWithin, boundsAt, succeededWithin, ttlAfter } from '../limits/bounds.ts';
import { isTransient, type OperationResult, rejected, succeeded } from '../result.ts';
import { type Value, valueWith } from '../value.ts';

/**
 * Counts `amount` and releases the hold. The part that a live hold reserved is never rejected. The rest, which is all of
 * it if the hold has expired, is an addition with the hold's bounds and limits, except that prepaid tokens aren't taken
 * again.
 */
export interface CommitHold {
  readonly type: 'commit-hold';
  /** Null commits the amount that is held. */
  readonly amount: bigint | null;
  /** Counts the unreserved part even if it exceeds a bound or a limit. */
  readonly force: boolean;
  /** For an all-or-nothing request: when its last hold was placed, as Unix time in milliseconds. */
  readonly placedAt?: number;
}

const [IS_FORCED, HAS_PLACEMENT] = [1, 2];

export const commitHold: EntryKind<CommitHold> = {
  code: 8,
  right: 'add',
  isWrite: () => true,
  bounds: () => null,
  // It could exceed its hold, and refund any amount.
  underPolicy: ({ amount }) => (amount !== null && amount < 0n ? 'needs assign' : 'allowed'),
  identity: (operation) => operation,
  mayCreateEntry: true,
  ignoresMaxKeys: false,
  endsHold: true,
  holdMetric: 'commit',
  downgraded: (operation) => operation,
  apply,
  encode(to, { amount, force, placedAt }) {
    to.optional(amount, (one) => to.integer(one));
    to.natural((force ? IS_FORCED : 0) + (placedAt === undefined ? 0 : HAS_PLACEMENT));
    if (placedAt !== undefined) to.natural(placedAt);
  },
  decode(from) {
    const amount = from.optional('amount', () => from.integer('amount'));
    const flags = from.choice(2 * HAS_PLACEMENT, 'flags of a commit');
    const operation = { type: 'commit-hold', amount, force: (flags & IS_FORCED) !== 0 } as const;
    return flags & HAS_PLACEMENT
      ? { ...operation, placedAt: from.choice(MAX_TIME_MS, 'time of a hold') }
      : operation;
  },
};

function apply(
  value: Value,
  operation: CommitHold,
  { now, version, key, content: hold }: EntryInput,
): EntryOutcome {
  if (hold === null) return { ...noHold(value, hold), write: rejectedHold(null) };
  if (hold.type !== 'hold') return noHold(value, hold);
  const unchanged = (result: OperationResult) => ({ result: reported(result, hold) });
  if (hold.status === 'voided' || hold.status === 'rejected') return unchanged(rejected('hold ended', value));
  const amount = operation.amount ?? hold.amount;
  if (hold.status === 'committed')
    return amount === hold.committed
      ? { result: reported(succeeded(value, value), hold), isReplay: true }
      : unchanged(rejected('hold mismatch', value));
  if (amount * hold.amount < 0n) return unchanged(rejected('hold mismatch', value));

  const isLive = groupOf(value, hold) !== null;
  const isWithinHold = hold.amount > 0n ? amount <= hold.amount : amount >= hold.amount;
  const covered = isWithinHold ? amount : hold.amount;
  const reserved = isLive ? covered : 0n;
  let after = isLive ? withReserved(value, hold, reserved, now) : value;
  let isOverLimit = false;
  // Only a delete releases an unfinished hold. It then commits as if just before that, which leaves nothing to count.
  if (amount !== reserved && hold.request === undefined) {
    const exemptions = {
      force: operation.force,
      prepaid: hold.prepaid === undefined ? 0n : covered - reserved,
    };
    const rest =
      hold.hasRejectedCommit && !operation.force
        ? rejected('out of bounds', value)
        : addWithin(after, amount - reserved, boundsAt(hold.bounds, now), now, version, exemptions);
    if (rest.type !== 'counted') {
      const result = reported(rejected(rest.type, value, rest.retryAt), hold);
      return isTransient(result, version)
        ? { result }
        : { result, write: { ...hold, hasRejectedCommit: true } };
    }
    after = rest.value;
    isOverLimit = rest.notices?.isOverLimit ?? false;
  }
  const { placedAt } = operation;
  const committed: Hold = {
    ...finished(hold),
    status: 'committed',
    committed: amount,
    ...(placedAt !== undefined && { placedAt }),
  };
  const keepUntil = placedAt === undefined ? 0 : placedAt + key.retention;
  const result = succeededWithin(value, after, hold.bounds, isOverLimit);
  return { result: reported(result, committed), write: committed, keepUntil };
}

/** Releases a live hold, and charges `amount` to the total and the meters in which it was placed, if they are still kept. */
function withReserved(value: Value, hold: Hold, amount: bigint, now: number): Value {
  const { affectsTotal } = reservationOf(value, hold);
  const { meters, holds } = released(value, hold, amount);
  if (!affectsTotal) return valueWith(value.total, value.exists, value.ttl, meters, holds);
  // A commit renews an idle TTL, but doesn't start a window or remove a TTL.
  const { expiry } = hold.bounds;
  const ttl = expiry === null || expiry.type === 'idle' ? ttlAfter(value, hold.bounds, now) : value.ttl;
  return valueWith(value.total + amount, true, ttl, meters, holds);
}
