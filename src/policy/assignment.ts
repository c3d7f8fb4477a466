/** Converts between an assignment and its JSON in the API. */
import { type Assignment, NO_ASSIGNMENT, type Policy } from '../counter/limits/policy.ts';
import { MAX_ASSIGNMENT_BYTES } from '../limits.ts';
import { quote } from '../observe/quote.ts';
import {
  type AssignmentJson,
  canonicalJson,
  decodeAssignment,
  encodeAssignment,
  overridden,
  parseAssignment,
  SIZES,
} from './parsed-assignment.ts';
import { DefinedPolicy, planBounds } from './policies.ts';
import { InvalidBounds } from './syntax.ts';

const MAX_PLANS_LISTED = 10;

/**
 * The canonical form of `json`, which is NO_ASSIGNMENT for an empty object. Throws an InvalidBounds if it is malformed, or
 * doesn't combine with its plan.
 */
export function assignmentOf(policy: Policy, json: unknown): Assignment {
  if (!(policy instanceof DefinedPolicy)) throw new TypeError('expected a policy from a file');
  const parsed = parseAssignment(json);
  if (parsed.until !== Infinity && SIZES.every((size) => parsed.overrides[size] === undefined))
    throw new InvalidBounds(
      `until requires an override to end (${SIZES.join(', ')}); it does not revert plan, zone or anchor`,
    );
  const name = parsed.plan ?? policy.defaultPlan;
  const plan = name === null ? undefined : policy.fieldsOf(name);
  if (plan === undefined) {
    const problem =
      name === null ? 'plan is required, because there is no default' : `unknown plan ${quote(name)}`;
    const listed = [...policy.plans.keys().take(MAX_PLANS_LISTED)].join(', ');
    const more = policy.plans.size - MAX_PLANS_LISTED;
    throw new InvalidBounds(
      `${problem}; the policy ${policy.name} has ${listed}${more > 0 ? ` and ${more} more` : ''}`,
    );
  }
  planBounds(policy, overridden(plan, parsed.overrides));
  const assignment = encodeAssignment(parsed);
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
