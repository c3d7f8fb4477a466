/**
 * Steps: changes of a counter that depend on its value, such as "add 2 if the result is at most 300".
 *
 * Times are milliseconds since 1970. The node that puts a step into a state reads them from its clock.
 */

import { MAX_OPERATION_DIGITS, MAX_WINDOWS } from '../limits.ts';

/** A limit on the amount that is added within a window of time. */
export interface Limit {
  readonly max: bigint;
  /** Milliseconds. */
  readonly window: number;
}

/** When the value of a counter is to end. */
export type Expiry =
  | { readonly type: 'never' }
  /** `time`: milliseconds after the step, or since 1970. With `keepsFirst`, a value that has an end keeps that one. */
  | { readonly type: 'in' | 'at'; readonly time: number; readonly keepsFirst: boolean }
  /**
   * HTTP's `window`: `time` milliseconds after the step, unless the value already has an expiry. Unlike a Redis TTL, it
   * also starts if the step is rejected because the counter is full.
   */
  | { readonly type: 'window'; readonly time: number };

/** Conditions of a step. `sooner` and `later`: the counter ends before or after the `expiry` of the step. */
export const CONDITIONS = ['new', 'existing', 'endless', 'ending', 'sooner', 'later'] as const;
export type Condition = (typeof CONDITIONS)[number];

export type Operation = {
  /** Null: the value ends when it would have ended. */
  readonly expiry: Expiry | null;
  /** The step counts only if all of them are met. */
  readonly only: readonly Condition[];
} & (
  | {
      readonly type: 'add';
      readonly amount: bigint;
      readonly min: bigint | null;
      readonly max: bigint | null;
      /** Whether a result beyond `min` or `max` becomes that bound. Otherwise the step is refused. */
      readonly saturates: boolean;
      /** All of them have to leave room for the amount. */
      readonly limits: readonly Limit[];
      /**
       * Repeats the addition up to this many times (at least 2), stopping before the first one that would cross `min`
       * or `max`. A pipeline of identical increments becomes one operation this way. `applied` shows how far it got.
       */
      readonly times?: number;
    }
  /** `total`: null deletes the counter. The windows of all limits end, unless a restore supplies them in `spent`. */
  | { readonly type: 'set'; readonly total: bigint | null; readonly spent?: readonly Spent[] }
);

export const RESET: Operation = { type: 'set', total: null, expiry: null, only: [] };

/** The time from `from` until `ends`, without `ends`. */
export interface Period {
  readonly from: number;
  readonly ends: number;
}

/** The amount that was added in the present window of a limit. */
export interface Spent extends Period {
  /** The limit's `window`. */
  readonly length: number;
  readonly amount: bigint;
}

/** The part of a counter's state that steps look at and change. */
export interface Value {
  /** 0 if the counter does not exist. */
  readonly total: bigint;
  /** Whether anything was counted since the counter was deleted, or its last period was over. */
  readonly exists: boolean;
  /** At its end the counter ceases to exist. Null: that never happens. */
  readonly period: Period | null;
  /** At most one for each length. */
  readonly spent: readonly Spent[];
}

export type OperationResult = {
  /** The total right before the step; null if the counter did not exist. */
  readonly before: bigint | null;
  /** The value right after the step. */
  readonly value: Value;
} & (
  | { readonly type: 'counted'; readonly applied: bigint }
  /** Nothing changed, except that a `window` may have started. `retryAt`: when the window that caused the rejection ends, if any. */
  | { readonly type: Rejection; readonly retryAt: number | null }
);

export type Rejection =
  | 'out of bounds'
  /** The counter does not meet a condition of the step. */
  | 'not met'
  /** Other steps have begun so many windows of other lengths that the state has no room for more. */
  | 'too many windows'
  /** The total has more digits than a step may have. The state would keep it once for each node. */
  | 'too large';

/** The range of a signed 64-bit integer, which bounds the values of Redis commands. */
export const [LOWEST, HIGHEST] = [-(2n ** 63n), 2n ** 63n - 1n];

/** A total of this size can be set, but not added to. */
export const TOO_LARGE = 10n ** BigInt(MAX_OPERATION_DIGITS);
const TOO_SMALL = -TOO_LARGE;

export function isTooLarge(total: bigint): boolean {
  return total >= TOO_LARGE || total <= TOO_SMALL;
}

export const NOTHING: Value = { total: 0n, exists: false, period: null, spent: [] };

/** `value` as it is at `now`, without the windows that have ended. */
export function valueAt(value: Value, now: number): Value {
  if (value.period === null && value.spent.length === 0) return value;
  const period = value.period === null ? null : shifted(value.period, now);
  if (period !== null && now >= period.ends) return NOTHING;
  const spent = value.spent.map((one) => shifted(one, now)).filter(({ ends }) => now < ends);
  return { ...value, period, spent };
}

/**
 * Restarts a period that begins in the future, so that it doesn't last too long after a majority of the clocks was set back.
 * Only a synchronized clock may write the result: one that is behind would end the period early for all the others.
 */
function shifted<P extends Period>(period: P, now: number): P {
  return now < period.from ? { ...period, from: now, ends: now + period.ends - period.from } : period;
}

/** The period of a value after a step. One that ends at a given time begins in 1970, so that no clock moves it. */
function periodAfter(period: Period | null, expiry: Expiry | null, now: number): Period | null {
  if (expiry === null) return period;
  if (expiry.type === 'never') return null;
  if (period !== null && (expiry.type === 'window' || expiry.keepsFirst)) return period;
  const from = expiry.type === 'at' ? 0 : now;
  return { from, ends: from + expiry.time };
}

/** `next`: the period that the step asks for. */
function isMet(condition: Condition, { exists, period }: Value, next: Period | null): boolean {
  const [ends, after] = [period?.ends ?? Infinity, next?.ends ?? Infinity];
  switch (condition) {
    case 'new':
      return !exists;
    case 'existing':
      return exists;
    case 'endless':
      return period === null;
    case 'ending':
      return period !== null;
    case 'sooner':
      return ends < after;
    case 'later':
      return ends > after;
  }
}

export function applyOperation(given: Value, step: Operation, now: number): OperationResult {
  const value = valueAt(given, now);
  const before = value.exists ? value.total : null;
  const refused = (type: Rejection, retryAt: number | null) => ({ type, before, value, retryAt });
  const counted = (after: Value) =>
    ({ type: 'counted', before, value: after, applied: after.total - value.total }) as const;

  const period = periodAfter(value.period, step.expiry, now);
  if (!step.only.every((condition) => isMet(condition, value, period))) return refused('not met', null);
  if (step.type === 'set') {
    const { total, spent = [] } = step;
    return counted(total === null ? NOTHING : { total, exists: true, period, spent });
  }
  if (isTooLarge(value.total)) return refused('too large', null);

  const { min, max, saturates, limits } = step;
  const asked = value.total + repeatedAmount(step, value.total);
  const total = saturates ? within(asked, min, max) : asked;
  if ((min !== null && total < min) || (max !== null && total > max)) {
    // A counter that was filled without a window would otherwise reject this step forever.
    const startsWindow = step.expiry?.type === 'window' && value.exists && fitsEmptyCounter(step);
    const after = startsWindow ? { ...value, period } : value;
    return { type: 'out of bounds', before, value: after, retryAt: after.period?.ends ?? null };
  }
  if (limits.length === 0) return counted({ total, exists: true, period, spent: value.spent });
  const applied = total - value.total;
  const spent = limits.map((limit) => spentIn(value, limit, now));
  const full = applied <= 0n ? [] : spent.filter((one, at) => one.amount + applied > (limits[at]?.max ?? 0n));
  if (full.length > 0) return refused('out of bounds', Math.max(...full.map(({ ends }) => ends)));
  const changed = spent.map((one) => ({ ...one, amount: positive(one.amount + applied) }));
  const others = value.spent.filter(({ length }) => !spent.some((one) => one.length === length));
  if (others.length + changed.length > MAX_WINDOWS)
    return refused('too many windows', Math.min(...others.map(({ ends }) => ends)));
  return counted({ total, exists: true, period, spent: [...others, ...changed] });
}

/** Whether `step` can give a counter a TTL or start the window of a limit. */
export function setsExpiry(step: Operation): boolean {
  const windows = step.type === 'add' ? step.limits : (step.spent ?? []);
  return windows.length > 0 || (step.expiry !== null && step.expiry.type !== 'never');
}

function fitsEmptyCounter({ amount, min, max, limits }: Operation & { readonly type: 'add' }): boolean {
  return within(amount, min, max) === amount && limits.every((limit) => amount <= limit.max);
}

/** The sum of the repetitions that fit. If not even the first one does, its amount, which the caller then rejects. */
function repeatedAmount(
  { amount, min, max, times }: Operation & { readonly type: 'add' },
  total: bigint,
): bigint {
  if (times === undefined || amount === 0n) return amount;
  if (within(total + amount, min, max) !== total + amount) return amount;
  const reachable = within(total + amount * BigInt(times), min, max) - total;
  return reachable - (reachable % amount);
}

/** Whether `step` leaves a counter that doesn't exist that way, like a delete or a rejected addition. */
export function createsNothing(step: Operation, now: number): boolean {
  return !valueAt(applyOperation(NOTHING, step, now).value, now).exists;
}

/** Whether `step` changes no counter, whatever its value. Reads inside a transaction take this form. */
export function isReadOnly(step: Operation): boolean {
  if (step.type !== 'add' || step.amount !== 0n || step.expiry !== null) return false;
  return !step.saturates && step.limits.length === 0 && step.only.includes('existing');
}

/** Applies all `steps`, one after the other. */
export function applyAll(
  before: Value,
  steps: readonly Operation[],
  now: number,
): { readonly value: Value; readonly results: readonly OperationResult[] } {
  let value = before;
  const results = steps.map((step) => {
    const result = applyOperation(value, step, now);
    value = result.value;
    return result;
  });
  return { value, results };
}

function spentIn(value: Value, { window }: Limit, now: number): Spent {
  const known = value.spent.find(({ length }) => length === window);
  return known ?? { length: window, from: now, ends: now + window, amount: 0n };
}

function within(value: bigint, min: bigint | null, max: bigint | null): bigint {
  if (max !== null && value > max) return max;
  return min !== null && value < min ? min : value;
}

function positive(amount: bigint): bigint {
  return amount > 0n ? amount : 0n;
}

/** A number for the content of a step. Two different steps have the same one by chance only, once in 2^28. */
export function digestOf(step: Operation): number {
  let digest = 0x811c_9dc5;
  const text = textOf(step);
  // FNV-1a (Fowler, Noll and Vo), of characters.
  for (let at = 0; at < text.length; at += 1) digest = Math.imul(digest ^ text.charCodeAt(at), 0x0100_0193);
  return digest >>> 4;
}

function textOf(step: Operation): string {
  const { expiry, only } = step;
  const time = expiry !== null && 'time' in expiry ? expiry.time : '';
  const keepsFirst = expiry !== null && 'keepsFirst' in expiry && expiry.keepsFirst;
  const rest = `${expiry?.type} ${time} ${keepsFirst} ${only}`;
  if (step.type === 'set') {
    const windows = step.spent?.map(({ amount, from, ends }) => ` ${amount}/${from}/${ends}`) ?? [];
    return `set ${step.total} ${rest}${windows.join('')}`;
  }
  const { amount, min, max, saturates, limits } = step;
  const text = `${amount} ${min} ${max} ${saturates} ${rest}${step.times ?? ''}`;
  return limits.reduce((before, limit) => `${before} ${limit.max}/${limit.window}`, text);
}
