/** A customer's plan and overrides. Their fields have the names and the syntax that they have in the policy file. */
import { type Bounds, checkOptions, type Integer, instantOf, integerOf } from './arguments.ts';
import type { CalendarUnit, Checked, DurationLiteral } from './durations.ts';
import { QuorateError } from './errors.ts';
import { jsonReplacer } from './json.ts';
import type { Reply } from './reply.ts';

type LimitText<S extends string> = Checked<S, `${bigint | 'unlimited'}/${DurationLiteral | CalendarUnit}`>;

/** What applies to a customer before `until`, or after it. */
export interface PlanFields<S extends string = string, R extends string = string> {
  /** One of the policy's plans. Defaults to the policy's `default`. */
  readonly plan?: string | undefined;
  readonly zone?: string | undefined;
  readonly anchor?: Bounds['anchor'] | readonly string[];
  /** Such as `2000000/month` or `unlimited/day`. Each replaces the plan's limit with the same period, or adds one. */
  readonly limit?: LimitText<S> | readonly LimitText<S>[] | undefined;
  readonly max?: Integer | string | undefined;
  /** Such as `100/1s`. */
  readonly rate?: Checked<R, `${bigint}/${DurationLiteral}`> | undefined;
  readonly burst?: Integer | string | undefined;
  /** Such as `80%`. */
  readonly warn?: string | readonly string[] | undefined;
  /** What a period may use after its allowance and credits: an amount, or `unlimited`. */
  readonly overage?: Integer | string | undefined;
  /** Rejects all new usage. */
  readonly blocked?: boolean | undefined;
}

export interface Assignment<S extends string = string, R extends string = string> extends PlanFields<S, R> {
  /** When `then` takes over: a time, or `period-end`. Without `then`, only `plan`, `zone` and `anchor` stay. */
  readonly until?: Date | string | undefined;
  readonly then?: PlanFields | undefined;
  /** A change with a lower one than the stored one is rejected with `plan-superseded`. At least 1. */
  readonly revision?: number | undefined;
}

type Removable<T> = { readonly [Field in keyof T]?: T[Field] | null };

/** The fields to change. Null removes one. */
export type AssignmentPatch<S extends string = string, R extends string = string> = Removable<
  Omit<Assignment<S, R>, 'then'> & { readonly then?: Removable<PlanFields> | undefined }
>;

/** The bounds that a plan and its overrides result in. */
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
  readonly assignment: Assignment | null;
  readonly bounds: PlanBounds;
  /** The policy's billing unit; null if it has no history. */
  readonly bill: CalendarUnit | null;
}

const PLAN_FIELDS = ['plan', 'zone', 'anchor', 'limit', 'max', 'rate', 'burst', 'warn', 'overage', 'blocked'];

/** The node validates the values. A replacement removes a field by leaving it out. */
export function assignmentBody(assignment: AssignmentPatch, isReplacement = false): string {
  checkOptions(assignment, [...PLAN_FIELDS, 'until', 'then', 'revision'], 'the assignment');
  const { until, then } = assignment;
  if (then !== undefined && then !== null) checkOptions(then, PLAN_FIELDS, 'then');
  // JSON would turn NaN and an invalid date into null, which removes the field.
  return JSON.stringify({ ...assignment, until: until && instantOf('until', until) }, (field, value) =>
    isReplacement && value === null
      ? undefined
      : jsonReplacer(field, typeof value === 'number' ? Number(integerOf(field, value)) : value),
  );
}

export function planOf({ json, reason }: Reply): Plan {
  const { name, policy, mode, plan, assignment, bounds, bill } = json;
  if (typeof policy !== 'string') throw new QuorateError('bad-response', `expected a plan, but ${reason}`);
  return { name, policy, mode, plan, assignment, bounds, bill } as Plan;
}
