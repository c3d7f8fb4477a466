/** Converts between an assignment and its JSON in the API. */
import { type Assignment, NO_ASSIGNMENT, type Policy } from '../counter/limits/policy.ts';
import { MAX_ASSIGNMENT_BYTES } from '../limits.ts';
import { quote } from '../observe/quote.ts';
import type { Fields } from './fields.ts';
import {
  type AssignmentJson,
  canonicalJson,
  decodeAssignment,
  encodeAssignment,
  fieldsUnder,
  hasSizes,
  overridden,
  type Phase,
  parseAssignment,
  SIZES,
} from './parsed-assignment.ts';
import { DefinedPolicy, planBounds } from './policies.ts';
import { InvalidBounds } from './syntax.ts';

const MAX_PLANS_LISTED = 10;

/**
 * The canonical form of `json`, which is NO_ASSIGNMENT for an empty object. Throws an InvalidBounds if it is malformed, or
 * doesn't combine with its plan, as do the other checks. An `until` of `period-end` is left for src/policy/change.ts to resolve.
 */
export function assignmentOf(policy: Policy, json: unknown): Assignment {
  const parsed = parseAssignment(json, true);
  const { until, next } = parsed;
  if (until !== Infinity && next === undefined) checkUntil(parsed);
  checkPhase(defined(policy), parsed, parsed.overrides);
  // A trial may end in no plan at all.
  if (next !== undefined && (next.plan !== undefined || Object.keys(next.overrides).length > 0))
    checkPhase(defined(policy), next, next.overrides);
  return checkedLength(encodeAssignment(parsed));
}

export function defined(policy: Policy): DefinedPolicy {
  if (policy instanceof DefinedPolicy) return policy;
  throw new TypeError('expected a policy from a file');
}

/** Checks that an `until` without `then` has something to end. */
export function checkUntil(phase: Phase): void {
  if (hasSizes(phase)) return;
  throw new InvalidBounds(
    `until requires an override to end (${SIZES.join(', ')}), or then; alone, it does not revert plan, zone or anchor`,
  );
}

/** Checks that `given`, which are among the overrides of `phase`, combine with its plan and with the others that apply. */
export function checkPhase(policy: DefinedPolicy, phase: Phase, given: Fields): void {
  const plan = planFields(policy, phase.plan ?? policy.defaultPlan);
  const { kept } = fieldsUnder(plan, policy.mode, phase.overrides);
  planBounds(policy, overridden(plan, { ...kept, ...given }));
}

export function planFields(policy: DefinedPolicy, name: string | null): Fields {
  const plan = name === null ? undefined : policy.fieldsOf(name);
  if (plan !== undefined) return plan;
  const problem =
    name === null ? 'plan is required, because there is no default' : `unknown plan ${quote(name)}`;
  const listed = [...policy.plans.keys().take(MAX_PLANS_LISTED)].join(', ');
  const more = policy.plans.size - MAX_PLANS_LISTED;
  throw new InvalidBounds(
    `${problem}; the policy ${policy.name} has ${listed}${more > 0 ? ` and ${more} more` : ''}`,
  );
}

export function checkedLength(assignment: Assignment): Assignment {
  // It is all ASCII.
  if (assignment.length <= MAX_ASSIGNMENT_BYTES) return assignment;
  throw new InvalidBounds(
    `an assignment may have at most ${MAX_ASSIGNMENT_BYTES} bytes; this one has ${assignment.length}`,
  );
}

/** What `assignmentOf` turns into this assignment. Null if there is none, or if this node can't read it. */
export function assignmentJson(assignment: Assignment): AssignmentJson | null {
  const parsed = assignment === NO_ASSIGNMENT ? null : decodeAssignment(assignment);
  return parsed && canonicalJson(parsed);
}
