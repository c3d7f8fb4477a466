/** A customer's plan and overrides. Their fields have the names and the syntax that they have in the policy file. */
import { type Bounds, checkOptions, type Integer, instantOf, integerOf } from './arguments.ts';
import type { CalendarUnit, Checked, DurationLiteral } from './durations.ts';
import { QuorateError } from './errors.ts';
import { jsonReplacer } from './json.ts';
import type { Reply } from './nodes.ts';

type LimitText<S extends string> = Checked<S, `${bigint | 'unlimited'}/${DurationLiteral | CalendarUnit}`>;

export interface Assignment<S extends string = string, R extends string = string> {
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
  /** When the sizes revert to the plan's. `plan`, `zone` and `anchor` stay. */
  readonly until?: Date | string | undefined;
}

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
  readonly expire?: string;
}

export interface Plan {
  /** The name of the counter. */
  readonly name: string;
  readonly policy: string;
  readonly mode: 'enforce' | 'soft' | 'shadow';
  /** The assigned plan, or else the policy's default; null if there is neither. */
  readonly plan: string | null;
  readonly assignment: Assignment | null;
  readonly bounds: PlanBounds;
}

/** The node validates the values. */
export function assignmentBody(assignment: Assignment): string {
  const fields = ['plan', 'zone', 'anchor', 'limit', 'max', 'rate', 'burst', 'warn', 'until'];
  checkOptions(assignment, fields, 'the assignment');
  const { max, burst, until } = assignment;
  // JSON would turn NaN and an invalid date into null.
  const exact = (what: string, value?: Integer | string) =>
    typeof value === 'number' ? integerOf(what, value) : value;
  return JSON.stringify(
    {
      ...assignment,
      max: exact('max', max),
      burst: exact('burst', burst),
      until: until === undefined ? undefined : instantOf('until', until),
    },
    jsonReplacer,
  );
}

export function planOf({ json, reason }: Reply): Plan {
  const { name, policy, mode, plan, assignment, bounds } = json;
  if (typeof policy !== 'string') throw new QuorateError('bad-response', `expected a plan, but ${reason}`);
  return { name, policy, mode, plan, assignment, bounds } as Plan;
}
