/**
 * Enforces the `assign` permission where the origin has no policy for a counter (docs/protocol.md, "Protected counters").
 * The origin decides by the state that it knows, and the proposer checks that the counter still has such a state.
 */
import { UNBOUNDED } from './bounds.ts';
import { type AnyOperation, type BatchedOperation, boundsIn, isEntryOperation } from './operation.ts';
import { plainAdd } from './ops/add.ts';
import { type Assignment, type Governed, NO_ASSIGNMENT } from './policy.ts';
import type { Value } from './value.ts';
import { type ClusterVersion, V1_2 } from './version.ts';

type Stored = Pick<Value, 'meters'> & { readonly assignment?: Assignment };

export function keepsHistory({ meters }: Stored): boolean {
  return meters.some(({ history }) => history !== undefined);
}

export function isProtected(state: Stored): boolean {
  return (state.assignment ?? NO_ASSIGNMENT) !== NO_ASSIGNMENT || keepsHistory(state);
}

/** The operation that a protected counter gets in place of `operation`. */
export function guarded<O extends AnyOperation & Governed>(
  operation: O,
  assignment: Assignment,
  version: ClusterVersion,
): O {
  if (operation.guard === 'deny') return denied(operation as BatchedOperation) as O;
  const bounds = operation.guard === 'restrict' && assignment !== NO_ASSIGNMENT ? boundsIn(operation) : null;
  if (bounds === null) return operation;
  // A plan's `max` applies to the total, which a short `expire` would reset.
  return { ...operation, expiry: null, ...(version >= V1_2 && { mode: 'restricted' }) };
}

/** Bounds that reject every amount, without using up a key. */
const DENIED = { ...UNBOUNDED, expiry: { type: 'never' }, mode: 'plan unknown' } as const;

/** It keeps the key, so a retry still gets its first outcome. A hold stays one, because a part must store its rejection. */
function denied(operation: BatchedOperation): AnyOperation {
  if (isEntryOperation(operation) && boundsIn(operation) !== null) return { ...operation, ...DENIED };
  return { ...plainAdd(0n), ...DENIED, ...(operation.key && { key: operation.key }) };
}
