/**
 * Enforces the `assign` permission where the origin has no policy for a counter (docs/internals/state-machine.md, "Protected counters").
 * The origin decides by the state that it knows, and the proposer checks that the counter still has such a state.
 */

import type { Content } from '../entries/entry.ts';
import { type AnyOperation, type BatchedOperation, boundsIn, isEntryOperation } from '../operation.ts';
import { plainAdd } from '../ops/add.ts';
import { keepsHistory, type Value } from '../value.ts';
import { type Bounds, UNBOUNDED } from './bounds.ts';
import { isMeterOf, type Limit } from './meters.ts';
import { type Assignment, type Governed, NO_ASSIGNMENT } from './policy.ts';

type Stored = Pick<Value, 'meters' | 'account'> & { readonly assignment?: Assignment };

export function isProtected(state: Stored): boolean {
  return (state.assignment ?? NO_ASSIGNMENT) !== NO_ASSIGNMENT || keepsHistory(state);
}

/** The operation that a counter with `state` gets in place of `operation`. Its batch may be what `protects` the counter. */
export function guarded<O extends AnyOperation & Governed>(
  operation: O,
  state: Stored,
  protects: boolean,
): O {
  const { guard } = operation;
  if (guard === 'deny' && protects) return denied(operation as BatchedOperation) as O;
  // An ordinary counter has no activity.
  if (guard === 'audit' && !protects) return { ...operation, author: undefined };
  const bounds = guard === 'deny' || guard === 'restrict' ? boundsIn(operation) : null;
  if (bounds === null) return operation;
  return {
    ...operation,
    ...(isEntryOperation(operation) && { mode: 'guarded' }),
    ...restrictions(bounds, state, protects),
  };
}

/** An entry's content as a counter with `state` uses it. A hold keeps its bounds, and may be older than the protection. */
export function guardedContent(content: Content, state: Stored): Content {
  if (content.type !== 'hold' || !isGuardMode(content.bounds.mode)) return content;
  return {
    ...content,
    bounds: { ...content.bounds, ...restrictions(content.bounds, state, isProtected(state)) },
  };
}

export function isGuardMode(mode: Bounds['mode']): mode is 'guarded' | 'restricted' {
  return mode === 'guarded' || mode === 'restricted';
}

/** What changes in the bounds of a token without `assign`. */
function restrictions({ limits, expiry }: Bounds, state: Stored, protects: boolean): Partial<Bounds> | null {
  // A plan's `max` applies to the total, which a short `expire` would reset.
  if (state.assignment || (expiry?.type === 'lifetime' && protects))
    return { expiry: null, mode: 'restricted' };
  if (!protects) return null;
  // Without an assignment, the limits may be the caller's own, so it can still raise their rates.
  const isHarmless = (limit: Limit) => state.meters.some((one) => isMeterOf(one, limit));
  return limits.every(isHarmless) ? null : { mode: 'restricted' };
}

/** Bounds that reject every amount, without using up a key. */
const DENIED = { ...UNBOUNDED, expiry: { type: 'never' }, mode: 'plan unknown' } as const;

/** It keeps the key, so a retry still gets its first outcome. A hold stays one, because a part must store its rejection. */
function denied(operation: BatchedOperation): AnyOperation {
  if (isEntryOperation(operation) && boundsIn(operation) !== null) return { ...operation, ...DENIED };
  return { ...plainAdd(0n), ...DENIED, ...(operation.key && { key: operation.key }) };
}
