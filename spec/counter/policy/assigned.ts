import type { Policy } from '../../../src/counter/limits/policy.ts';
import { encodeAssignment } from '../../../src/counter/policy/assignment.ts';
import type { DefinedPolicy } from '../../../src/counter/policy/policies.ts';
import { parseSubscription } from '../../../src/counter/policy/requests.ts';

/** The assignment with just this subscription. Throws an InvalidBounds. */
export function assignmentOf(policy: Policy | null, json: unknown): string {
  return encodeAssignment({ subscription: parseSubscription(policy as DefinedPolicy, json), overrides: [] });
}
