/** A customer's subscription and overrides. Their fields have the names and the syntax that they have in the policy file. */
import { type Bounds, checkOptions, type Integer, instantOf, integerOf, invalid } from './arguments.ts';
import type { CalendarUnit, Checked, DurationLiteral } from './durations.ts';
import { QuorateError } from './errors.ts';
import { jsonReplacer } from './json.ts';
import { isReplayed, markIfDuplicate, type Reply } from './reply.ts';

type LimitText<S extends string> = Checked<S, `${bigint | 'unlimited'}/${DurationLiteral | CalendarUnit}`>;

/** What a subscription can replace, and an override can raise or cap. */
export interface Sizes<S extends string = string, R extends string = string> {
  /** Such as `2000000/month` or `unlimited/day`. Each refers to the plan's limit with the same period. Only a subscription can add one. */
  readonly limit?: LimitText<S> | readonly LimitText<S>[] | undefined;
  /** An amount, or `unlimited`. */
  readonly max?: Integer | string | undefined;
  /** Such as `100/1s`. */
  readonly rate?: Checked<R, `${bigint}/${DurationLiteral}`> | undefined;
  readonly burst?: Integer | string | undefined;
  /** What a period may use after its allowance and credits: an amount, or `unlimited`. */
  readonly overage?: Integer | string | undefined;
}

/** What applies to a customer before `until`, or after it. */
export interface Phase<S extends string = string, R extends string = string> extends Sizes<S, R> {
  /** One of the policy's plans. A policy without `plans` has one, named `default`. */
  readonly plan: string;
  /** Such as `80%`. */
  readonly warn?: string | readonly string[] | undefined;
  /** The write that takes the allowance plus the credits below this amount has `lowBalance`. */
  readonly lowBalance?: Integer | string | undefined;
  /** Rejects all new usage. */
  readonly blocked?: boolean | undefined;
}

/** `anchor`, `zone` and `revision` stay if they are omitted, and hold before and after `until`. Null removes one of the first two. */
export interface Subscription<S extends string = string, R extends string = string> extends Phase<S, R> {
  /** The time from which weeks, months and years count in UTC, or a day of the month or the week. */
  readonly anchor?: Bounds['anchor'] | string | readonly string[] | null;
  readonly zone?: string | null | undefined;
  /** When `then` takes over: a time, or `period-end` if the policy's billing unit is a month or a year. */
  readonly until?: Date | string | undefined;
  /** It inherits nothing from the first phase. With `{}`, the policy's default applies. */
  readonly then?: Phase | Readonly<Record<string, never>> | undefined;
  /** A change with a lower one than the stored one is rejected with `plan-superseded`. At least 1. */
  readonly revision?: number | undefined;
}

/** A size in effect is the largest of the subscription's and the raises, and then the smallest of that and the caps. */
export interface Override<S extends string = string, R extends string = string> {
  readonly raise?: Sizes<S, R> | undefined;
  readonly cap?: Sizes<S, R> | undefined;
  readonly blocked?: true | undefined;
  /** When it ends: a time, or `period-end`. A raise requires it. */
  readonly until?: Date | string | undefined;
}

export interface LiveOverride extends Override {
  readonly id: string;
  /** Its sizes that have no effect at present, such as `rate 500/1s`. */
  readonly ignored: readonly string[];
}

/** The bounds that a plan, a subscription and its overrides result in. */
export interface PlanBounds {
  readonly max?: string;
  readonly limit?: readonly string[];
  readonly zone?: string;
  readonly anchor?: readonly string[];
  readonly rate?: string;
  readonly burst?: string;
  readonly history?: number;
  readonly warn?: readonly string[];
  readonly overage?: string;
  readonly lowBalance?: string;
  readonly blocked?: boolean;
  readonly expire?: string;
}

export interface Plan {
  /** The name of the counter. */
  readonly name: string;
  readonly policy: string;
  readonly mode: 'enforce' | 'soft' | 'shadow';
  /** The plan in effect now: the assigned one, or else the policy's default; null if there is neither. */
  readonly plan: string | null;
  /** The stored subscription. After `clearPlan`, it has at most its cycle and its revision. */
  readonly assignment: Partial<Subscription> | null;
  readonly overrides: readonly LiveOverride[];
  readonly bounds: PlanBounds;
  /** The policy's billing unit; null if it has no history. */
  readonly bill: CalendarUnit | null;
  /** Whether an earlier attempt with the same key had already made this change. False for a read. */
  readonly replayed: boolean;
  /** Set after a change if the customer has credits that the plan won't spend, because its allowance is unlimited. */
  readonly warning?: string;
}

const SIZES = ['limit', 'max', 'rate', 'burst', 'overage'];
const PHASE = ['plan', ...SIZES, 'warn', 'lowBalance', 'blocked'];

/** The node validates the values. */
export function subscriptionBody(subscription: Subscription): string {
  checkOptions(subscription, [...PHASE, 'anchor', 'zone', 'until', 'then', 'revision'], 'the subscription');
  if (typeof subscription.plan !== 'string')
    throw invalid(
      'a subscription must name its plan, because nothing is merged; for a raise or a block, use setOverride',
    );
  if (subscription.then !== undefined) checkOptions(subscription.then, PHASE, 'then');
  return bodyOf(subscription);
}

export function overrideBody(override: Override): string {
  checkOptions(override, ['raise', 'cap', 'blocked', 'until'], 'the override');
  for (const name of ['raise', 'cap'] as const)
    if (override[name] !== undefined) checkOptions(override[name], SIZES, name);
  return bodyOf(override);
}

/** JSON would turn NaN and an invalid date into null, which removes an anchor. */
function bodyOf({ until, ...rest }: Subscription | Override): string {
  const { anchor }: Partial<Subscription> = rest;
  const isDate = typeof anchor === 'object' && anchor !== null && !Array.isArray(anchor);
  const times = {
    until: until && instantOf('until', until),
    anchor: isDate ? instantOf('anchor', anchor as Date) : anchor,
  };
  return JSON.stringify({ ...rest, ...times }, (field, value) =>
    jsonReplacer(field, typeof value === 'number' ? Number(integerOf(field, value)) : value),
  );
}

export function planOf(reply: Reply): Plan {
  const { json, reason } = reply;
  const { name, policy, mode, plan, assignment, overrides, bounds, bill, warning } = json;
  if (typeof policy !== 'string') throw new QuorateError('bad-response', `expected a plan, but ${reason}`);
  const found = {
    name,
    policy,
    mode,
    plan,
    assignment,
    overrides,
    bounds,
    bill,
    replayed: isReplayed(reply),
  };
  return markIfDuplicate({ ...found, ...(typeof warning === 'string' && { warning }) } as Plan, reply);
}
