/** Turns a write to a counter into an operation, and the operation's result into a response. */

import type { AppliedReply } from '../api/execute.ts';
import { type Bounds, boundsAt } from '../counter/bounds.ts';
import { type AnyOperation, applyOperation } from '../counter/operation.ts';
import type { Add } from '../counter/ops/add.ts';
import type { SetValue } from '../counter/ops/set.ts';
import type { Comparison } from '../counter/value.ts';
import { LATEST_VERSION } from '../counter/version.ts';
import { type Answer, type Here, heldOf, MISSING, operationAnswer, problem } from './answer.ts';
import { keyProblem, rejectedEarlier, replayed } from './keys.ts';
import {
  BOUND_PARAMETERS,
  bodyInteger,
  boundsOf,
  type Clock,
  cachingParser,
  checkAmount,
  duration,
  flag,
  invalid,
  only,
  optionalInteger,
  parametersOf,
} from './parameters.ts';
import { allowanceOf, rejectionAnswer } from './quotas.ts';

type Applied = Extract<AppliedReply, { readonly type: 'applied' }>;

const NO_CONDITIONS: Add['only'] = [];

export const ADD_PARAMETERS = [...BOUND_PARAMETERS, 'saturate'];
export const SET_PARAMETERS = ['ttl', 'ifeq'];

const addParameters = cachingParser((query, now) => {
  const parameters = parametersOf(query, ADD_PARAMETERS);
  const bounds = boundsOf(parameters, now);
  const saturates = flag(parameters, 'saturate');
  if (saturates && bounds.min === null && bounds.max === null) throw invalid('saturate requires min or max');
  return { ...bounds, saturates };
});

/** The operation that a POST to a counter requests. `body` has one character per byte. */
export function addOperationOf(query: string, body: string, clock: Clock, field?: string): Add {
  const parameters = addParameters(query, clock);
  const amount = bodyInteger(body, field);
  checkAmount(amount, parameters);
  const { min, max, saturates, limits, expiry } = parameters;
  return { type: 'add', expiry, only: NO_CONDITIONS, saturates, amount, min, max, limits };
}

/** The quota route takes the query of an addition, so that a client can use the same one for both. */
export function quotaBoundsOf(query: string, clock: Clock): Bounds {
  const bounds = addParameters(query, clock);
  if (bounds.max === null && bounds.limits.length === 0)
    throw invalid('a quota requires max, limit or rate, like ?limit=1000/month');
  return bounds;
}

/** The operation of a PUT. Like Redis's SET, it replaces the TTL, so a request without `ttl` removes it. */
export function setOperationOf(query: string, body: string, field?: string): SetValue {
  const parameters = parametersOf(query, SET_PARAMETERS);
  const ttl = only(parameters, 'ttl');
  const expiry: SetValue['expiry'] =
    ttl === null ? { type: 'never' } : { type: 'in', time: duration('ttl', ttl), keepsFirst: false };
  const total = bodyInteger(body, field);
  const expected = optionalInteger(parameters, 'ifeq');
  return {
    type: 'set',
    total,
    expiry,
    only: expected === null ? NO_CONDITIONS : [{ type: 'equal', total: expected }],
  };
}

/** Durations count from when the operation was applied, so a retry with the same key gets the same headers. */
export function appliedAnswer(
  name: string,
  here: Here,
  operation: AnyOperation,
  reply: AppliedReply,
): Answer {
  if (reply.type === 'key error') return keyProblem(reply.error, here.keyTime);
  if (!reply.isReplay) return resultAnswer(name, here, operation, reply);
  // A response is stored before its vote has a slot. With the lowest one, its old value never passes for a newer one.
  return replayed(resultAnswer(name, here, operation, { ...reply, vote: null }));
}

function resultAnswer(name: string, here: Here, operation: AnyOperation, reply: Applied): Answer {
  const { result, vote, time } = reply;
  switch (operation.type) {
    case 'add':
      return addAnswer(name, here, operation, reply);
    case 'set':
      return result.type === 'counted'
        ? operationAnswer(name, here.self, result.value, vote, time)
        : mismatchAnswer(name, operation.only[0] as Comparison, reply);
    case 'delete':
      return deleteAnswer(name, here, reply);
    default:
      throw new TypeError(`no counter route sends the operation ${operation.type}`);
  }
}

function addAnswer(
  name: string,
  { self }: Here,
  add: Add,
  { result, vote, time, isReplay }: Applied,
): Answer {
  if (result.type !== 'counted') {
    const rejection = rejectionAnswer(name, add, result, time);
    const isUnexplained =
      isReplay &&
      result.type === 'out of bounds' &&
      applyOperation(result.value, boundsAt(add, time), time, LATEST_VERSION).type !== result.type;
    return isUnexplained ? rejectedEarlier(rejection) : rejection;
  }
  // The first attempt may have saturated, although its retry wouldn't.
  const saturates = add.saturates || result.applied !== add.amount;
  const answer = operationAnswer(name, self, result.value, vote, time);
  const allowance = allowanceOf(add, result.value, time);
  if (!saturates && allowance === null) return answer;
  const applied = `${result.applied}`;
  if (saturates) answer.headers['Counter-Applied'] = applied;
  Object.assign(answer.headers, allowance?.headers);
  Object.assign(answer.json, { applied }, allowance?.json);
  return answer;
}

function mismatchAnswer(
  name: string,
  { total: expected }: Comparison,
  { result: { value } }: Applied,
): Answer {
  const detail = `the value is ${value.total}, not ${expected}; nothing was changed`;
  const members = { name, value: `${value.total}`, held: heldOf(value) };
  return problem('value-mismatch', detail, { 'Counter-Outcome': 'refused' }, members);
}

/** A DELETE returns the previous value. */
function deleteAnswer(name: string, { self }: Here, { result, vote, time }: Applied): Answer {
  const { before, value } = result;
  const answer = operationAnswer(name, self, { ...value, total: before ?? 0n }, vote, time);
  return before === null ? { ...answer, headers: { ...answer.headers, ...MISSING } } : answer;
}
