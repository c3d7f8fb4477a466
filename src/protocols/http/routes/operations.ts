/** Turns a write to a counter into an operation, and the operation's result into a response. */

import { boundsAt } from '../../../counter/limits/bounds.ts';
import type { Resolved } from '../../../counter/limits/policy.ts';
import { type AnyOperation, applyOperation, type BatchedOperation } from '../../../counter/operation.ts';
import type { Add } from '../../../counter/ops/add.ts';
import type { SetValue } from '../../../counter/ops/set.ts';
import type { Comparison } from '../../../counter/value.ts';
import type { AppliedReply, Result, SuccessfulReply } from '../../../service/api/execute.ts';
import { type KeyName, withKey } from '../../../service/api/keys.ts';
import { invalid } from '../errors.ts';
import type { Arguments } from '../query.ts';
import { type HttpResponse, problem } from '../response.ts';
import { keyProblem, rejectedEarlier, replayed } from './keys.ts';
import { boundsOf, checkAmount, SATURATE } from './parameters.ts';
import { annotate, headroomOf, rejectionResponse } from './quotas.ts';
import {
  countedResponse,
  failureResponse,
  heldOf,
  MISSING,
  type NodeInfo,
  operationResponse,
  recordedResponse,
} from './values.ts';

export const NO_CONDITIONS: Add['only'] = [];

export function addOperationOf(name: string, args: Arguments, amount: bigint, node: NodeInfo): Add {
  const bounds = boundsOf(args, node);
  const { min, max, limits, expiry, warn } = bounds;
  const saturates = args.has(SATURATE);
  // Under a policy, the plan may supply the maximum.
  if (saturates && min === null && max === null && node.policyOf(name) === null)
    throw invalid('saturate requires min or max');
  checkAmount(amount, bounds);
  const add: Add = { type: 'add', expiry, only: NO_CONDITIONS, saturates, amount, min, max, limits };
  return warn === undefined ? add : { ...add, warn };
}

/** Builds the response to an operation of type `O` that was applied or rejected. */
export type Presenter<O> = (
  name: string,
  node: NodeInfo,
  operation: O,
  reply: SuccessfulReply,
) => HttpResponse;

/** An operation on an entry must have a key. */
export function operationRequest(counter: string, operation: AnyOperation, key: KeyName | null) {
  const operations = [key === null ? (operation as BatchedOperation) : withKey(operation, key)];
  return { type: 'operations', counter, operations } as const;
}

export function onlyReply([reply]: readonly AppliedReply[]): AppliedReply {
  if (reply === undefined) throw new TypeError('expected the reply to one operation');
  return reply;
}

/** The response to a plain increment. */
export function sumResponse(name: string, node: NodeInfo, result: Result<'sum'>): HttpResponse {
  const { self } = node;
  // Under a policy, the sum has become an addition.
  if (result.type === 'applied')
    return writeResponse(
      name,
      node,
      (onlyReply(result.replies) as SuccessfulReply).resolved as Add & Resolved,
      result,
      addResponse,
    );
  if (result.type === 'counted') {
    const response = countedResponse(name, self, result.value, result.slot);
    annotate(response, undefined, result.notices);
    return response;
  }
  return result.type === 'recorded' ? recordedResponse(name, self) : failureResponse(self, result);
}

/** The durations in a success count from when the operation was applied, so its replay has the same headers. */
export function writeResponse<O>(
  name: string,
  node: NodeInfo,
  operation: O,
  result: Result<'operations'>,
  present: Presenter<O>,
): HttpResponse {
  if (result.type !== 'applied') return failureResponse(node.self, result);
  const reply = onlyReply(result.replies);
  if (reply.type === 'key error') return keyProblem(reply.error, node.keyTime);
  if (!reply.isReplay) return present(name, node, operation, reply);
  // A response is stored before its vote has a slot. With the lowest one, its old value never passes for a newer one.
  return replayed(present(name, node, operation, { ...reply, slot: null }));
}

export function addResponse(
  name: string,
  { self }: NodeInfo,
  add: Add,
  reply: SuccessfulReply,
): HttpResponse {
  const { result, slot, time, resolved } = reply;
  if (result.type !== 'counted') {
    const charge = resolved === undefined ? add : { ...add, ...resolved };
    const rejection = rejectionResponse(name, charge, result, reply);
    if (!reply.isReplay) return rejection;
    const isExplained =
      result.type !== 'out of bounds' ||
      applyOperation(result.value, boundsAt(charge, time), time).type === result.type;
    return rejectedEarlier(rejection, 'Idempotency-Key', isExplained);
  }
  // The first attempt may have saturated, although its retry wouldn't.
  const saturates = add.saturates || result.applied !== add.amount;
  const response = operationResponse(name, self, result.value, slot, time);
  annotate(response, resolved?.plan, result.notices);
  const headroom = headroomOf(resolved ?? add, result.value, time);
  if (!saturates && headroom === null) return response;
  const applied = `${result.applied}`;
  if (saturates) response.headers['Counter-Applied'] = applied;
  Object.assign(response.headers, headroom?.headers);
  Object.assign(response.json, { applied }, headroom?.json);
  return response;
}

export function setResponse(
  name: string,
  { self }: NodeInfo,
  set: SetValue,
  { result, slot, time }: SuccessfulReply,
): HttpResponse {
  const { value } = result;
  if (result.type === 'counted') return operationResponse(name, self, value, slot, time);
  const { total: expected } = set.only[0] as Comparison;
  const detail = `the value is ${value.total}, not ${expected}; nothing was changed`;
  const members = { name, value: `${value.total}`, held: heldOf(value) };
  return problem('value-mismatch', detail, {}, members);
}

/** A DELETE returns the previous value. */
export function deleteResponse(
  name: string,
  { self }: NodeInfo,
  _: unknown,
  { result, slot, time }: SuccessfulReply,
): HttpResponse {
  const { before, value } = result;
  const response = operationResponse(name, self, { ...value, total: before ?? 0n }, slot, time);
  return before === null ? { ...response, headers: { ...response.headers, ...MISSING } } : response;
}
