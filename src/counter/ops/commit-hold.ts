import { addWithin, boundsAt, ttlAfter } from '../bounds.ts';
import type { Hold } from '../entry.ts';
import { groupOf, noHold, rejectedHold, released, reported, reservationOf } from '../holds.ts';
import type { EntryInput, EntryKind, EntryOutcome } from '../kind.ts';
import { type OperationResult, rejected, succeeded } from '../result.ts';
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
}

export const commitHold: EntryKind<CommitHold> = {
  code: 8,
  right: 'add',
  apply,
  encode(to, { amount, force }) {
    to.optional(amount, (one) => to.integer(one));
    to.natural(force ? 1 : 0);
  },
  decode: (from) => ({
    type: 'commit-hold',
    amount: from.optional('amount', () => from.integer('amount')),
    force: from.choice(2, 'force flag') === 1,
  }),
};

function apply(
  value: Value,
  operation: CommitHold,
  { now, version, content: hold }: EntryInput,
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
  if (amount !== reserved) {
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
      return { result, write: { ...hold, hasRejectedCommit: true } };
    }
    after = rest.value;
  }
  const committed: Hold = { ...hold, status: 'committed', committed: amount };
  return { result: reported(succeeded(value, after), committed), write: committed };
}

/** Releases a live hold, and charges `amount` to the total and the meters in which it was placed, if they are still open. */
function withReserved(value: Value, hold: Hold, amount: bigint, now: number): Value {
  const { affectsTotal } = reservationOf(value, hold);
  const { meters, holds } = released(value, hold, amount);
  if (!affectsTotal) return valueWith(value.total, value.exists, value.period, meters, holds);
  // A commit renews an idle TTL, but doesn't start a window or remove a TTL.
  const { expiry } = hold.bounds;
  const period = expiry === null || expiry.type === 'idle' ? ttlAfter(value, hold.bounds, now) : value.period;
  return valueWith(value.total + amount, true, period, meters, holds);
}
