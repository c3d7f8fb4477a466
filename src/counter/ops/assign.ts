import { MAX_ASSIGNMENT_BYTES } from '../../limits.ts';
import type { Key } from '../entries/entry.ts';
import type { Kind } from '../kind.ts';
import type { Assignment, Plan, WithPlan } from '../limits/policy.ts';
import { succeeded } from '../result.ts';
import type { Value } from '../value.ts';
import { type Add, plainAdd } from './add.ts';

/** Replaces the counter's assignment, and leaves its value alone. */
export interface Assign extends WithPlan {
  readonly type: 'assign';
  /** While there is a `change`, this is only the request, which is what a key's digest must cover. */
  readonly assignment: Assignment;
  /** Never encoded: the origin turns it into an assignment with `decided`, and the proposer checks what that assumed. */
  readonly change?: Change | undefined;
}

export interface Change {
  /** The JSON merge patch. Null if the request replaces the assignment. */
  readonly patch: string | null;
  /** Must be pure, because it runs again whenever the assumption was wrong. */
  decide(context: ChangeContext): ChangeVerdict;
}

/** The counter as its origin knows it at `now`, a Unix time in milliseconds. */
export interface ChangeContext {
  readonly assignment: Assignment;
  readonly value: Value;
  readonly now: number;
}

export type ChangeVerdict =
  | { readonly type: 'changed'; readonly assignment: Assignment }
  /** The stored revision is higher. */
  | { readonly type: 'superseded' }
  | { readonly type: 'invalid'; readonly reason: string }
  /** Another node may know the stored plan. */
  | { readonly type: 'undecided'; readonly plan: Plan };

/** Marks the operation that a change has become, and its reply. For a replay, the result says what the first attempt did. */
export interface WithVerdict {
  readonly change?: undefined;
  readonly verdict?: ChangeVerdict & { readonly before: Assignment };
}

/**
 * A rejected change is sent as an addition that can't succeed, so that the proposer checks its assumption, and its key stores
 * the rejection. The results are `not met`, `out of bounds` and `plan unknown`, which no key stores.
 */
const REJECTIONS = {
  invalid: { ...plainAdd(0n), only: ['new', 'existing'] },
  superseded: { ...plainAdd(0n), min: 1n, max: 0n },
  undecided: { ...plainAdd(0n), mode: 'plan unknown' },
} satisfies Record<string, Add>;

/** What is sent for `operation`, whose change is `change`. */
export function decided(
  operation: Assign & { readonly key?: Key | undefined },
  change: Change,
  context: ChangeContext,
): (Assign | Add) & WithVerdict {
  const verdict = { ...change.decide(context), before: context.assignment };
  if (verdict.type === 'changed')
    return { ...operation, assignment: verdict.assignment, change: undefined, verdict };
  return {
    ...REJECTIONS[verdict.type],
    ...(operation.key && { key: operation.key }),
    ...(verdict.type === 'undecided' && { plan: verdict.plan }),
    verdict,
  };
}

export const assign: Kind<Assign> = {
  code: 16,
  right: 'assign',
  isWrite: () => true,
  bounds: () => null,
  takesPlan: true,
  withPolicyExpiry: (operation) => operation,
  underPolicy: () => 'needs assign',
  identity: (operation) => operation,
  whenBlocked: () => null,
  inScript: () => null,
  freesSpace: false,
  optimistic: null,
  assigns: { after: ({ assignment }) => assignment },
  apply: (value) => succeeded(value, value),
  // The time decides whether the stored assignment has elapsed.
  setsExpiry: ({ change }) => change !== undefined,
  encode: (to, { assignment }) => to.text(assignment),
  decode: (from) => ({ type: 'assign', assignment: from.text('assignment', MAX_ASSIGNMENT_BYTES) }),
};
