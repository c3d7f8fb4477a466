import { MAX_ASSIGNMENT_BYTES } from '../../limits.ts';
import type { Kind } from '../kind.ts';
import type { Assignment, WithPlan } from '../limits/policy.ts';
import { succeeded } from '../result.ts';
import { OLDEST_VERSION } from '../version.ts';

/** Replaces the counter's assignment, and leaves its value alone. */
export interface Assign extends WithPlan {
  readonly type: 'assign';
  readonly assignment: Assignment;
}

export const assign: Kind<Assign> = {
  code: 16,
  right: 'assign',
  since: OLDEST_VERSION,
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
  setsExpiry: () => false,
  encode: (to, { assignment }) => to.text(assignment),
  decode: (from) => ({ type: 'assign', assignment: from.text('assignment', MAX_ASSIGNMENT_BYTES) }),
};
