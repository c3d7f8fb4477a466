/** How much of a request's limits is left, and why it was rejected. HTTP and gRPC both report it in the RateLimit headers. */

import type { ErrorCode } from '../../base/error-codes.ts';
import { MAX_OPERATION_DIGITS, MAX_RESTRICTED_METERS, MAX_WINDOW_MS, UNLIMITED } from '../../base/limits.ts';
import { isAllowance } from '../../counter/accounts/account.ts';
import { paidBy } from '../../counter/accounts/ledger.ts';
import { held, heldIn, prepaidIn } from '../../counter/holds/hold-groups.ts';
import {
  admit,
  type Bounds,
  boundsAt,
  fitsNoWindow,
  isContention,
  releasedAt,
  roomBelow,
  roomUnder,
} from '../../counter/limits/bounds.ts';
import { CALENDAR_MS, unitIn } from '../../counter/limits/calendar.ts';
import { isMeterOf, type Limit, reportedMeter, roomAt, usedIn } from '../../counter/limits/meters.ts';
import type { Plan } from '../../counter/limits/policy.ts';
import { saturated } from '../../counter/ops/add.ts';
import { spanOf } from '../../counter/policy/syntax.ts';
import type { Rejected } from '../../counter/result.ts';
import { expiresAt, type Value, withoutUnfinished } from '../../counter/value.ts';
import type { SuccessfulReply } from './execute.ts';
import { PERIOD_ENDED } from './reasons.ts';

type Headers = Readonly<Record<string, string>>;

/** The state of one limit. Lengths are in milliseconds, and times are Unix times in milliseconds. */
export interface Quota {
  /** The name in the RateLimit headers: a window's length like `1m`, a calendar unit like `month`, or `rate`. */
  readonly policy: string;
  readonly max: bigint;
  /** The length of the window, or the time that an empty bucket takes to fill. */
  readonly length: number;
  readonly used: bigint;
  readonly held: bigint;
  /** What still fits, if credits, overage or a block make that differ from the rest of `max`. It may be negative. */
  readonly room?: bigint;
  /** The parts of `used` that credits and overage paid for. Only a plan's allowance has them. */
  readonly credited?: bigint;
  readonly over?: bigint;
  /** When `used` is back at 0. Null if no window is open, or the bucket is full. */
  readonly resetsAt: number | null;
  /** When more becomes available, which for a bucket is when it gains its next token. */
  readonly growsAt: number | null;
}

export type QuotaUsage = Omit<Quota, 'length' | 'growsAt'>;

/** No usage takes an unlimited overage below this. */
const NEARLY_UNLIMITED = UNLIMITED / 2n;

export function remainingIn({ max, used, held, room = max - used - held }: QuotaUsage): bigint {
  return room <= 0n ? 0n : room < NEARLY_UNLIMITED ? room : MAX_UNITS;
}

/** An unlimited limit only counts, so it has no quota to report. */
export function hasSize({ max }: Limit): boolean {
  return max !== UNLIMITED;
}

/** `value` must be current as of `now`. A `max` with a `window` is a limit too, and comes first. */
export function quotasOf(bounds: PlannedBounds, value: Value, now: number): Quota[] {
  const { max, expiry, limits } = boundsAt(bounds, now);
  const quotas = limits.filter(hasSize).map((limit) => quotaOf(limit, value, now, bounds));
  if (bounds.terms?.isBlocked) return quotas.map((one) => ({ ...one, room: 0n }));
  // A quota is never negative.
  if (expiry?.type !== 'lifetime' || max === null || max < 0n) return quotas;
  const ends = expiresAt(value, now);
  const usage = { used: value.total, held: held(value.holds, 'up'), resetsAt: ends, growsAt: ends };
  return [{ policy: spanOf(expiry.time), max, length: expiry.time, ...usage }, ...quotas];
}

/** Pass the `bounds` of a plan's limit, which may be its allowance. */
export function quotaOf(limit: Limit, value: Value, now: number, bounds?: Bounds): Quota {
  const { meters, holds } = value;
  const { max } = limit;
  // A calendar period runs whether or not a request has opened its meter.
  const isOpen = limit.type === 'calendar' || meters.some((one) => isMeterOf(one, limit));
  const meter = isOpen ? reportedMeter(meters, limit, now) : null;
  const used = meter === null ? 0n : usedIn(meter);
  const held = meter === null ? 0n : heldIn(holds, meter.tag);
  const ends = meter === null || meter.ends <= now ? null : meter.ends;
  if (limit.type === 'window')
    return {
      policy: spanOf(limit.length),
      max,
      length: limit.length,
      used,
      held,
      resetsAt: ends,
      growsAt: ends,
    };
  if (limit.type === 'calendar') {
    const unit = unitIn(limit.calendar);
    const length = CALENDAR_MS[unit];
    if (meter === null || bounds === undefined || !isAllowance(limit, bounds.terms?.billing))
      return { policy: unit, max, length, used, held, resetsAt: ends, growsAt: ends };
    const credited = paidBy('credited', meter.ledger);
    const over = paidBy('over', meter.ledger);
    const total = used + credited + over;
    const room = roomUnder(bounds, value, meter, limit, now);
    return {
      policy: unit,
      max,
      length,
      used: total > 0n ? total : 0n,
      held,
      room,
      credited,
      over,
      resetsAt: ends,
      growsAt: ends,
    };
  }
  const length = Math.min(Number((max * BigInt(limit.length)) / limit.count), MAX_WINDOW_MS);
  const growsAt = meter === null || ends === null ? null : roomAt(meter, used < max ? used : max, 1n);
  // The tokens that holds took count as held until they are refilled.
  const prepaid = prepaidIn(holds, meter?.tag ?? 0);
  const taken = prepaid < used ? prepaid : used;
  return { policy: 'rate', max, length, used: used - taken, held: held + taken, resetsAt: ends, growsAt };
}

/** The largest integer that a structured field can hold (RFC 9651, section 3.3.1). */
export const MAX_UNITS = 999_999_999_999_999n;

function unitsOf(amount: bigint): bigint {
  return amount > MAX_UNITS ? MAX_UNITS : amount;
}

export function secondsOf(milliseconds: number): number {
  return Math.max(1, Math.ceil(milliseconds / 1_000));
}

/**
 * The RateLimit headers: the request's limits and the remaining quota of each
 * (draft-ietf-httpapi-ratelimit-headers-12, sections 3 and 4). There are none if it has no limits.
 *
 * @param now The Unix time in milliseconds from which durations count.
 */
export function rateLimitHeaders(quotas: readonly Quota[], now: number): Headers {
  if (quotas.length === 0) return {};
  const policies: string[] = [];
  const states: string[] = [];
  for (const one of quotas) {
    const item = `${states.length === 0 ? '' : ', '}"${one.policy}"`;
    const units = `${unitsOf(remainingIn(one))}`;
    const seconds = one.growsAt === null ? null : secondsOf(one.growsAt - now);
    policies.push(item, `;q=${unitsOf(one.max)};w=${secondsOf(one.length)}`);
    // Draft 12 renamed `r` and `t` to `a` and `w`, but deployed parsers need the old pair.
    states.push(
      item,
      seconds === null ? `;r=${units};a=${units}` : `;r=${units};t=${seconds};a=${units};w=${seconds}`,
    );
  }
  // Unlike `+`, `join` keeps JSON.stringify fast in Node.js 26.15.
  return { 'RateLimit-Policy': policies.join(''), RateLimit: states.join('') };
}

export interface PlannedBounds extends Bounds {
  /** Set if the bounds are those of a plan. */
  readonly plan?: Plan;
}

/** An addition or a hold. */
export interface Charge extends PlannedBounds {
  readonly amount: bigint;
  readonly saturates?: boolean;
}

/** What `charge` tries to add to `value` under `bounds`. */
function amountOf(charge: Charge, value: Value, bounds: Bounds = charge): bigint {
  return charge.saturates ? saturated(value, charge.amount, bounds) : charge.amount;
}

/** When a rejected charge is worth retrying, or null if waiting won't help. All times are Unix times in milliseconds. */
export function retryTimeOf(charge: Charge, result: Rejected, now: number): number | null {
  const { type, value, retryAt } = result;
  const amount = amountOf(charge, value);
  // A replay can have a later value, in which the remaining holds are no longer in the way.
  const isFull = () => type === 'out of bounds' && admit(value, amount, charge, now).type === type;
  const mayFit = (retryAt !== null || isFull()) && !fitsNoWindow(amount, charge, value, now);
  const earliest = mayFit ? Math.min(retryAt ?? Infinity, releasedAt(amount, charge, value, now)) : Infinity;
  return byUntil(earliest === Infinity ? null : earliest, charge, result, now);
}

/** Whether a reset or a change of plan ends the rejection. A bound that never resets is not a quota, even if holds fill it. */
function isQuotaExceeded(charge: Charge, result: Rejected, now: number): boolean {
  const { value, retryAt } = result;
  const resetsAt = fitsNoWindow(amountOf(charge, value), charge, value, now) ? null : retryAt;
  return byUntil(resetsAt, charge, result, now) !== null;
}

/** `retryAt`, or the assignment's next `until` if that is earlier. Without `retryAt`, something that follows must be able to admit the charge. */
export function byUntil(
  retryAt: number | null,
  charge: Charge,
  { type, value }: Rejected,
  now: number,
): number | null {
  const { plan, min, max } = charge;
  if (plan === undefined || plan.until === Infinity) return retryAt;
  if (retryAt !== null) return Math.min(retryAt, plan.until);
  if (type !== 'out of bounds' && type !== 'blocked' && type !== 'no plan') return null;
  const helps = (bounds: Bounds) => {
    const later = { ...bounds, min, max: max === plan.bounds.max ? bounds.max : max };
    const amount = amountOf(charge, value, later);
    const next = admit(value, amount, later, now);
    return next.type === 'admitted' || (next.retryAt !== null && !fitsNoWindow(amount, later, value, now));
  };
  return plan.later(now).some(helps) ? plan.until : null;
}

/** When a reply's result was produced, and whether an earlier attempt decided it. */
export type ReplyTiming = Pick<SuccessfulReply, 'time' | 'startedAt' | 'isReplay'>;

/** The Unix time in milliseconds from which a reply's waits count. A replay's `time` can be that of the first attempt. */
function answeredAt({ time, startedAt = time, isReplay }: ReplyTiming): number {
  return isReplay ? Math.max(time, startedAt) : time;
}

/**
 * The seconds that a client should wait for `retryAt`, or null if there is nothing to wait for. A rejection is final for its key,
 * so the wait of a replay must end. Otherwise a client that obeys it would keep retrying that key for as long as it is stored.
 */
export function secondsToWait(retryAt: number | null, timing: ReplyTiming): number | null {
  const now = answeredAt(timing);
  return retryAt === null || (timing.isReplay && retryAt <= now) ? null : secondsOf(retryAt - now);
}

/** Why an addition or a hold was not admitted, with Retry-After and the RateLimit headers. */
export function explainRejection(charge: Charge, result: Rejected, timing: ReplyTiming) {
  const { value } = result;
  const { time: now } = timing;
  const amount = amountOf(charge, value);
  const retryAt = retryTimeOf(charge, result, now);
  const isContended = isContention(result, charge.amount, charge, now);
  const [code, reason]: readonly [ErrorCode, string] = (isContended
    ? CONTENTION
    : admissionFailure(result)) ?? [
    isQuotaExceeded(charge, result, now) ? 'quota-exceeded' : 'out-of-bounds',
    describeViolation({ ...charge, amount }, value, now),
  ];
  const seconds = secondsToWait(retryAt, timing);
  const wait: Headers = seconds === null ? {} : { 'Retry-After': `${seconds}` };
  const quotas = quotasOf(charge, withoutUnfinished(value), now);
  // Some clients wait for the reset in RateLimit instead, so that must end too.
  const pending = quotas.map((one) =>
    secondsToWait(one.growsAt, timing) === null ? { ...one, growsAt: null } : one,
  );
  const headers = { ...wait, ...rateLimitHeaders(pending, answeredAt(timing)) };
  return { code, reason, headers, quotas, retryAt, policies: violatedBy(amount, quotas) };
}

export const NO_PLAN = 'this counter has no assigned plan, and its policy has no default';

export const BLOCKED = "this counter's plan, its subscription or an override blocks it";

const CONTENTION = [
  'contention',
  'all-or-nothing requests in flight have reserved the remaining capacity',
] as const;

/** The names of the policies that have no room for `amount`. */
function violatedBy(amount: bigint, quotas: readonly Quota[]): string[] {
  return quotas.filter((one) => amount > remainingIn(one)).map(({ policy }) => policy);
}

/** The names of the limits that have no room for `charge`, and `total` if its `max` has none. */
export function exceededBy(charge: Charge, value: Value, now: number): string[] {
  const { amount, max } = charge;
  const limits = violatedBy(amount, quotasOf(charge, value, now));
  return max !== null && amount > roomBelow(value, max) ? ['total', ...limits] : limits;
}

/** The error code and the reason for a rejection that has nothing to do with the amount. Null for all others. */
export function admissionFailure({ type, value }: Rejected): readonly [ErrorCode, string] | null {
  switch (type) {
    case 'too large':
      return [
        'value-too-large',
        `this counter has more than ${MAX_OPERATION_DIGITS} digits, so it does not support bounds, holds or idempotency keys`,
      ];
    case 'too many windows':
      return [
        'too-many-windows',
        `this counter has ${value.meters.length} active limits with other windows, and this request may not add any beyond ${MAX_RESTRICTED_METERS}`,
      ];
    case 'too many holds':
      return ['too-many-holds', "this counter's holds are spread over too many expiry times"];
    case 'no plan':
      return ['no-plan', NO_PLAN];
    case 'blocked':
      return ['blocked', BLOCKED];
    case 'hold too long':
      return [
        'hold-too-long',
        'a hold cannot be extended to more than a day past the end of a period with history',
      ];
    case 'period ended':
      return ['period-ended', PERIOD_ENDED];
    default:
      return null;
  }
}

function describeViolation(charge: Charge, value: Value, now: number): string {
  const { amount, min, max } = charge;
  const reserved = amount === 0n ? 0n : held(value.holds, amount > 0n ? 'up' : 'down');
  const before = `the value is ${value.total}${reserved === 0n ? '' : `, and holds reserve ${reserved}`}`;
  const [highest, lowest] = amount > 0n ? [reserved, 0n] : [0n, reserved];
  if (max !== null && value.total + highest + amount > max)
    return `${before}: adding ${amount} would exceed max=${max}`;
  if (min !== null && value.total + lowest + amount < min)
    return `${before}: adding ${amount} would go below min=${min}`;
  const full = quotasOf({ ...charge, max: null }, value, now).filter((one) => amount > remainingIn(one));
  if (full.length === 0) return `adding ${amount} would exceed a limit`;
  return full.map((one) => `${describeUsage(one)}, and this adds ${amount}`).join('; ');
}

function describeUsage(quota: Quota): string {
  const { policy, max, used, held, credited = 0n, over = 0n } = quota;
  const remaining = remainingIn(quota);
  if (max === 0n && quota.room !== undefined)
    return `the plan includes no usage, so only credits and overage can pay: ${remaining} are left`;
  const extra =
    remaining > 0n && remaining > max - used - held ? `, credits and overage leave ${remaining}` : '';
  const where =
    policy === 'rate' ? 'the token bucket' : policy in CALENDAR_MS ? `the current ${policy}` : policy;
  const payers = [credited > 0n && `${credited} from credits`, over > 0n && `${over} from overage`].filter(
    Boolean,
  );
  const paid = payers.length === 0 ? '' : ` (${payers.join(', ')})`;
  return `${used} of ${max} in ${where} are used${paid}${held === 0n ? '' : `, holds reserve ${held}`}${extra}`;
}
