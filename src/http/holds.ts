/** Turns a request for a hold into an operation, and the operation's result into a response (docs/protocol.md, "Holds"). */
import type { AppliedReply } from '../api/execute.ts';
import { quote } from '../api/quote.ts';
import type { EntryOperation } from '../counter/operation.ts';
import type { CommitHold } from '../counter/ops/commit-hold.ts';
import type { ExtendHold } from '../counter/ops/extend-hold.ts';
import { GET_HOLD } from '../counter/ops/get-hold.ts';
import type { PlaceHold } from '../counter/ops/hold.ts';
import type { VoidHold } from '../counter/ops/void-hold.ts';
import type { HoldReport, Rejected } from '../counter/result.ts';
import type { ErrorCode } from '../error-codes.ts';
import { type Answer, type Here, heldOf, operationAnswer, problem } from './answer.ts';
import { keyProblem, replayed } from './keys.ts';
import {
  BOUND_PARAMETERS,
  bodyInteger,
  boundsOf,
  type Clock,
  cachingParser,
  checkHoldAmount,
  flag,
  holdTtlOf,
  invalid,
  parametersOf,
} from './parameters.ts';
import { admissionFailure, allowanceOf, rejectionAnswer } from './quotas.ts';

export type HoldOperation = Exclude<EntryOperation, { readonly type: 'restore-entry' }>;

export const PLACE_PARAMETERS = [...BOUND_PARAMETERS, 'ttl'];
export const COMMIT_PARAMETERS = ['force'];
export const EXTEND_PARAMETERS = ['ttl'];

/** `body` has one character per byte. */
export function holdOperationOf(
  type: HoldOperation['type'],
  query: string,
  body: string,
  clock: Clock,
  field?: string,
): HoldOperation {
  if (type === 'hold') return placeOf(query, body, clock, field);
  if (type === 'commit-hold') return commitOf(query, body, field);
  // The client may mean a TTL, or an amount to release.
  if (body !== '') throw invalid(`the body must be empty; got ${quote(body)}`);
  if (type === 'extend-hold') return extendOf(query);
  if (type === 'get-hold') return GET_HOLD;
  if (query !== '') parametersOf(query, []);
  return VOID;
}

const VOID: VoidHold = { type: 'void-hold', isAbort: false };

const placeParameters = cachingParser((query, now) => {
  const parameters = parametersOf(query, PLACE_PARAMETERS);
  return { ...boundsOf(parameters, now), ttl: holdTtlOf(parameters) };
});

function placeOf(query: string, body: string, clock: Clock, field?: string): PlaceHold {
  const parameters = placeParameters(query, clock);
  const amount = bodyInteger(body, field);
  checkHoldAmount(field ?? 'the amount in the body', amount, parameters);
  const { min, max, limits, expiry, ttl } = parameters;
  return { type: 'hold', amount, ttl, scope: 'single', min, max, limits, expiry };
}

function commitOf(query: string, body: string, field?: string): CommitHold {
  const force = query !== '' && flag(parametersOf(query, COMMIT_PARAMETERS), 'force');
  return { type: 'commit-hold', amount: body === '' ? null : bodyInteger(body, field), force };
}

function extendOf(query: string): ExtendHold {
  return { type: 'extend-hold', ttl: holdTtlOf(parametersOf(query, EXTEND_PARAMETERS)) };
}

/** Names a hold: `name` is its counter. */
export interface HoldName {
  readonly name: string;
  readonly id: string;
}

type HoldReply =
  | Pick<AppliedReply & { readonly type: 'applied' }, 'type' | 'result' | 'vote' | 'time' | 'isReplay'>
  | (AppliedReply & { readonly type: 'key error' });

/** The text is the counter's value, except for a read, where it is the hold's status. */
export function holdAnswer(
  { name, id }: HoldName,
  here: Here,
  operation: HoldOperation,
  reply: HoldReply,
): Answer {
  if (reply.type === 'key error') return keyProblem(reply.error, here.keyTime);
  const { result, vote, time } = reply;
  if (result.type !== 'counted') return holdRejection({ name, id }, operation, result, time);
  const { hold, value } = result;
  if (hold === undefined) throw new TypeError('the result of an operation on a hold must report the hold');
  const { headers, text, json } = operationAnswer(name, here.self, value, vote, time);
  const { status, amount, expiresAt } = hold;
  // These objects are new, and adding to them is several times faster than spreading them.
  headers['Counter-Held'] = json.held;
  headers['Hold-Status'] = status;
  if (status === 'held') headers['Hold-TTL-Ms'] = `${Math.ceil(expiresAt - time)}`;
  const allowance = operation.type === 'hold' ? allowanceOf(operation, value, time) : null;
  if (allowance !== null) Object.assign(headers, allowance.headers);
  const isRead = operation.type === 'get-hold';
  if (isRead) delete headers['Counter-Outcome'];
  const details = { id, status, amount: `${amount}`, expiresAt: isoTime(expiresAt) };
  const answer = {
    status: 200,
    headers,
    text: isRead ? status : text,
    json: Object.assign(json, details, allowance?.json),
  };
  return reply.isReplay ? replayed(answer) : answer;
}

let lastTime: { readonly time: number; readonly text: string | null } = { time: 0, text: null };

/** Null for a hold that was never placed. Formatting is slow, and consecutive holds mostly share their expiry. */
function isoTime(time: number): string | null {
  if (time !== lastTime.time) lastTime = { time, text: time === 0 ? null : new Date(time).toISOString() };
  return lastTime.text;
}

function holdRejection(
  { name, id }: HoldName,
  operation: HoldOperation,
  result: Rejected,
  now: number,
): Answer {
  const { type, value, hold } = result;
  const held = heldOf(value);
  if (operation.type === 'hold' && type !== 'hold ended' && type !== 'hold mismatch') {
    // Nothing is stored, so the hold has no status, and its ID can be used again.
    const answer = rejectionAnswer(name, operation, result, now);
    return { ...answer, headers: { ...answer.headers, 'Counter-Held': held }, json: { ...answer.json, id } };
  }
  const [code, reason] = admissionFailure(result) ?? holdFailure(quote(id), operation, result);
  const headers: Record<string, string> = { 'Counter-Held': held };
  // The outcome covers all requests with the ID, and another one may have been counted.
  const isMismatch = code === 'hold-mismatch';
  if (operation.type !== 'get-hold') headers['Counter-Outcome'] = isMismatch ? 'unknown' : 'refused';
  if (hold !== undefined) headers['Hold-Status'] = hold.status;
  const known = type === 'too large' ? {} : { value: `${value.total}`, held };
  const status = hold === undefined ? {} : { holdStatus: hold.status, amount: `${hold.amount}` };
  const effect = isMismatch ? 'this request changed nothing' : 'the counter was not changed';
  return problem(code, `${reason}; ${effect}`, headers, { name, ...known, id, ...status });
}

const ENDINGS = {
  held: 'is held',
  expired: 'has expired',
  committed: 'is already committed',
  voided: 'was voided',
  rejected: 'was rejected, or a void or a commit arrived before it',
};

function holdFailure(
  id: string,
  operation: HoldOperation,
  { type, hold }: Rejected,
): readonly [ErrorCode, string] {
  if (type === 'hold not found') return ['hold-not-found', `this counter has no hold with the ID ${id}`];
  if (hold === undefined)
    return [
      'hold-mismatch',
      `the ID ${id} was already used for a different hold, which may be held or committed`,
    ];
  if (type === 'hold ended' || operation.type !== 'commit-hold')
    return ['hold-ended', `the hold ${id} ${ENDINGS[hold.status]}`];
  return commitFailure(id, operation.amount ?? hold.amount, type, hold);
}

/** Waiting never helps a rejected commit, so there is no `quota-exceeded` and no Retry-After. */
function commitFailure(
  id: string,
  amount: bigint,
  type: Rejected['type'],
  hold: HoldReport,
): readonly [ErrorCode, string] {
  if (hold.status === 'committed')
    return ['hold-mismatch', `the hold ${id} was already committed with a different amount, ${hold.amount}`];
  if (type === 'hold mismatch')
    return ['hold-mismatch', `the hold ${id} is for ${hold.amount}, and ${amount} has the opposite sign`];
  const reason =
    hold.status === 'held'
      ? `reserves ${hold.amount}, and its bounds and limits did not admit more: commit at most that, or use ?force`
      : `has expired, and its bounds and limits did not admit a late commit: use ?force to count ${amount} anyway`;
  return ['out-of-bounds', `the hold ${id} ${reason}`];
}
