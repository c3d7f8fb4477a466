/**
 * How many rows a write adds to a customer's activity. Only the proposer knows, so an allowance reserves what the write may add,
 * and settles that with the result. Neither changes what is replicated.
 */

import { isProtected } from '../../counter/limits/guard.ts';
import {
  type BatchedOperation,
  hasActivity,
  isEntryOperation,
  isErase,
  kindOf,
  rightFor,
} from '../../counter/operation.ts';
import { keepsHistory } from '../../counter/value.ts';
import type { AppliedReply, Principal, Result, WriteRequest } from './execute.ts';
import type { NodeService } from './service.ts';

type OperationsWrite = Extract<WriteRequest, { readonly type: 'operations' }>;

/** Without `assign`, a token can only set and delete the counters that have no activity. */
export function mayChangeAccount(request: WriteRequest, principal: Principal): request is OperationsWrite {
  return (
    request.type === 'operations' &&
    request.operations.some(hasActivity) &&
    principal.may('assign', request.counter)
  );
}

/** The most changes that `request` adds. Without a policy, that depends on this node's copy of the counter, which may be behind. */
export function expectedChanges(
  { counter, operations }: OperationsWrite,
  node: Pick<NodeService, 'policyOf' | 'peek'>,
): number {
  const [policy, local] = [node.policyOf(counter), node.peek(counter)];
  const isCustomer = policy !== null || (local !== null && isProtected({ ...local.value, ...local }));
  const hasHistory = Boolean(policy?.billingUnit) || (local !== null && keepsHistory(local.value));
  const isExpected = (one: BatchedOperation) =>
    isErase(one) ? isCustomer : rightFor(one) === 'assign' || (hasHistory && hasActivity(one));
  return operations.filter(isExpected).length;
}

/** The changes that this attempt of `request` has added, or null if its outcome is unknown. */
export function storedChanges(
  { counter, operations }: OperationsWrite,
  result: Result,
  node: Pick<NodeService, 'policyOf'>,
): number | null {
  if (result.type !== 'applied') return result.type === 'unavailable' ? 0 : null;
  const hasPolicy = node.policyOf(counter) !== null;
  return operations.filter((one, at) => isStored(one, result.replies[at], hasPolicy)).length;
}

function isStored(operation: BatchedOperation, reply: AppliedReply | undefined, hasPolicy: boolean): boolean {
  if (reply?.type !== 'applied' || reply.result.type !== 'counted' || reply.isReplay) return false;
  if (isEntryOperation(operation)) return hasActivity(operation);
  if (!hasPolicy && !reply.isProtected) return false;
  if (reply.verdict !== undefined)
    return reply.verdict.type === 'changed' && reply.verdict.change !== undefined;
  // A reset keeps the history, so the value after it tells as much as the one before.
  return Boolean(kindOf(operation).activity?.changeOf(operation, reply.result.value));
}
