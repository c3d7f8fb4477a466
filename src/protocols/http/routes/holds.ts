/** The routes of a hold (docs/internals/state-machine.md, "Holds"). */

import type { ErrorCode } from '../../../base/error-codes.ts';
import { quote } from '../../../base/observe/quote.ts';
import { UNBOUNDED } from '../../../counter/limits/bounds.ts';
import type { EntryOperation } from '../../../counter/operation.ts';
import type { CommitHold } from '../../../counter/ops/commit-hold.ts';
import { GET_HOLD } from '../../../counter/ops/get-hold.ts';
import type { PlaceHold } from '../../../counter/ops/hold.ts';
import type { ResizeHold } from '../../../counter/ops/resize-hold.ts';
import type { VoidHold } from '../../../counter/ops/void-hold.ts';
import type { HoldReport, Rejected } from '../../../counter/result.ts';
import type { AppliedReply, PartResult } from '../../../service/api/execute.ts';
import { holdKey, withKey } from '../../../service/api/keys.ts';
import { promisedOutcome } from '../../../service/api/outcome.ts';
import { admissionFailure, byUntil, type ReplyTiming, secondsToWait } from '../../../service/api/quotas.ts';
import { unavailable } from '../../../service/api/reasons.ts';
import { invalid } from '../errors.ts';
import { holdDocs } from '../openapi/holds.ts';
import { flag } from '../query.ts';
import { type HttpResponse, problem, type Respond, withOutcome } from '../response.ts';
import { type Call, isWrite, type Route } from '../route.ts';
import { decodeId } from '../target.ts';
import { holdListRoute } from './entry-lists.ts';
import { holdRetentionOf, keyProblem, replayed } from './keys.ts';
import { onlyReply } from './operations.ts';
import {
  BOUND_PARAMETERS,
  bodyInteger,
  boundsOf,
  checkHoldAmount,
  HOLD_TTL,
  holdTtlOf,
  REVISION,
} from './parameters.ts';
import { annotate, headroomOf, rejectionResponse } from './quotas.ts';
import { failureResponse, heldOf, type NodeInfo, operationResponse } from './values.ts';

type HoldOperation = Exclude<EntryOperation, { readonly type: 'restore-entry' | 'grant' | 'revoke' }>;

const FORCE = flag('force', 'Counts the part that is not reserved even if it does not fit.');

const VOID: VoidHold = { type: 'void-hold', isAbort: false };

export const holdRoutes: readonly Route[] = [
  holdListRoute,
  {
    method: 'PUT',
    path: '/counter/{name}/holds/{id}',
    summary: 'Place a hold',
    permission: 'add',
    parameters: [...BOUND_PARAMETERS, HOLD_TTL],
    integer: { field: 'amount' },
    isKeyed: () => true,
    docs: holdDocs.place,
    serve: (call, done) => serveHold(call, placeOf(call), done),
  },
  {
    method: 'GET',
    path: '/counter/{name}/holds/{id}',
    summary: 'Read a hold',
    permission: 'read',
    form: 'json',
    docs: holdDocs.read,
    serve: (call, done) => serveHold(call, GET_HOLD, done),
  },
  {
    method: 'DELETE',
    path: '/counter/{name}/holds/{id}',
    summary: 'Void a hold',
    permission: 'add',
    isKeyed: () => true,
    isUrgent: true,
    docs: holdDocs.release,
    serve: (call, done) => serveHold(call, VOID, done),
  },
  {
    method: 'POST',
    path: '/counter/{name}/holds/{id}/commit',
    summary: 'Commit a hold',
    permission: 'add',
    parameters: [FORCE],
    integer: { field: 'amount', isOptional: true },
    isKeyed: () => true,
    isUrgent: true,
    docs: holdDocs.commit,
    serve: (call, done) => serveHold(call, commitOf(call), done),
  },
  {
    method: 'POST',
    path: '/counter/{name}/holds/{id}/extend',
    summary: 'Extend a hold',
    permission: 'add',
    parameters: [HOLD_TTL],
    isKeyed: () => true,
    // The work under a hold has been admitted, and a hold that expires may no longer fit when it is committed.
    isUrgent: true,
    docs: holdDocs.extend,
    serve: (call, done) => serveHold(call, { type: 'extend-hold', ttl: holdTtlOf(call.args) }, done),
  },
  {
    method: 'POST',
    path: '/counter/{name}/holds/{id}/resize',
    summary: 'Resize a hold',
    permission: 'add',
    parameters: [REVISION],
    integer: { field: 'amount' },
    isKeyed: () => true,
    docs: holdDocs.resize,
    serve: serveResize,
  },
];

function placeOf({ app, args, body, field }: Call): PlaceHold {
  const bounds = boundsOf(args, app.service);
  const amount = bodyInteger(body, field);
  checkHoldAmount(field ?? 'the amount in the body', amount, bounds);
  return { type: 'hold', amount, ttl: holdTtlOf(args), scope: 'single', ...bounds };
}

function commitOf({ args, body, field }: Call): CommitHold {
  return {
    type: 'commit-hold',
    amount: body === '' ? null : bodyInteger(body, field),
    force: args.has(FORCE),
  };
}

function serveResize(call: Call, done: Respond): void {
  const [amount, revision] = [bodyInteger(call.body, call.field), call.args.get(REVISION)];
  if (amount === 0n) throw invalid('the amount must not be 0; to release the hold, void it with DELETE');
  if (revision === null)
    throw invalid(
      'revision is required: send ?revision=1 with the first resize of a hold, and a higher one with each later resize',
    );
  serveHold(call, { type: 'resize-hold', amount, revision, ...UNBOUNDED }, done);
}

/** Reading a hold takes a vote, but it changes nothing even if the outcome of that vote is unknown. */
const READ_TIMED_OUT = unavailable('the read was not confirmed in time; retry');

/** A hold's ID makes all of its requests idempotent, so they ignore an Idempotency-Key. */
function serveHold({ app, client, raw, name }: Call, operation: HoldOperation, done: Respond): void {
  const { service } = app;
  const id = decodeId(raw.segments[1] ?? '', 'hold');
  const named = operation.type === 'hold' ? { ...operation, id } : operation;
  const keyed = withKey(named, holdKey(id, holdRetentionOf(raw.fields.headers, service)));
  const reads = !isWrite(raw.route);
  client.limit(app)({ type: 'operations', counter: name, operations: [keyed] }, (result) => {
    const response =
      result.type === 'applied'
        ? holdResponse({ name, id }, service, operation, onlyReply(result.replies))
        : failureResponse(service.self, reads && result.type === 'unknown' ? READ_TIMED_OUT : result);
    done(reads ? response : withOutcome(response, promisedOutcome(result, true)));
  });
}

/** Names a hold: `name` is its counter. */
export interface HoldName {
  readonly name: string;
  readonly id: string;
}

type HoldReply =
  | (Pick<AppliedReply & { readonly type: 'applied' }, 'type' | 'result' | 'slot' | 'time' | 'isReplay'> &
      Pick<PartResult, 'resolved'>)
  | (AppliedReply & { readonly type: 'key error' });

/** The text is the counter's value, except for a read, where it is the hold's status. */
export function holdResponse(
  { name, id }: HoldName,
  node: NodeInfo,
  operation: HoldOperation,
  reply: HoldReply,
): HttpResponse {
  if (reply.type === 'key error') return keyProblem(reply.error, node.keyTime);
  const { result, slot, time, resolved } = reply;
  if (result.type !== 'counted') {
    const applied =
      operation.type === 'hold' || operation.type === 'resize-hold'
        ? { ...operation, ...resolved }
        : operation;
    const rejection = holdRejection({ name, id }, applied, result, reply);
    return reply.isReplay && operation.type === 'resize-hold' ? replayed(rejection) : rejection;
  }
  const { hold, value } = result;
  if (hold === undefined) throw new TypeError('the result of an operation on a hold must report the hold');
  const counted = operationResponse(name, node.self, value, slot, time);
  annotate(counted, resolved?.plan, result.notices);
  const { headers, text, json } = counted;
  const { status, amount, expiresAt, revision = 0 } = hold;
  // These objects are new, and adding to them is several times faster than spreading them.
  headers['Counter-Held'] = json.held;
  headers['Hold-Status'] = status;
  if (status === 'held') headers['Hold-TTL-Ms'] = `${Math.ceil(expiresAt - time)}`;
  const headroom = operation.type === 'hold' ? headroomOf(resolved ?? operation, value, time) : null;
  if (headroom !== null) Object.assign(headers, headroom.headers);
  const isRead = operation.type === 'get-hold';
  const details = { id, status, amount: `${amount}`, expiresAt: isoTime(expiresAt), revision };
  const response = {
    status: 200,
    headers,
    text: isRead ? status : text,
    json: Object.assign(json, details, headroom?.json),
  };
  return reply.isReplay ? replayed(response) : response;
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
  timing: ReplyTiming,
): HttpResponse {
  const { type, value, hold } = result;
  const held = heldOf(value);
  if (operation.type === 'hold' && type !== 'hold ended' && type !== 'hold mismatch') {
    // Nothing is stored, so the hold has no status, and its ID can be used again.
    const response = rejectionResponse(name, operation, result, timing);
    return {
      ...response,
      headers: { ...response.headers, 'Counter-Held': held },
      json: { ...response.json, id },
    };
  }
  const [code, reason] = holdFailure(quote(id), operation, result);
  const headers: Record<string, string> = { 'Counter-Held': held };
  if (hold !== undefined) headers['Hold-Status'] = hold.status;
  const retryAt =
    operation.type === 'resize-hold' ? byUntil(result.retryAt, operation, result, timing.time) : null;
  const seconds = secondsToWait(retryAt, timing);
  if (seconds !== null) headers['Retry-After'] = `${seconds}`;
  const needsRevision = operation.type === 'resize-hold' && timing.isReplay && seconds === null;
  const advice = needsRevision ? '; that is final for this revision, so use a higher one' : '';
  const known = type === 'too large' ? {} : { value: `${value.total}`, held };
  const status =
    hold === undefined
      ? {}
      : { holdStatus: hold.status, amount: `${hold.amount}`, revision: hold.revision ?? 0 };
  const effect =
    code === 'hold-mismatch' || code === 'resize-superseded'
      ? 'this request changed nothing'
      : 'the counter was not changed';
  return problem(code, `${reason}${advice}; ${effect}`, headers, { name, ...known, id, ...status });
}

const ENDINGS = {
  held: 'is held',
  // A hold's entry doesn't record why its counter no longer reserves it.
  expired: 'has expired or was ended by a delete',
  committed: 'is already committed',
  voided: 'was voided',
  rejected: 'was rejected, or a void or a commit arrived before it',
};

function holdFailure(id: string, operation: HoldOperation, result: Rejected): readonly [ErrorCode, string] {
  const { type, hold } = result;
  const failure = admissionFailure(result);
  if (failure !== null)
    return operation.type === 'commit-hold' &&
      hold !== undefined &&
      (type === 'blocked' || type === 'no plan')
      ? [failure[0], `${failure[1]}, and ${unreserved(id, operation.amount ?? hold.amount, hold)}`]
      : failure;
  if (type === 'hold not found') return ['hold-not-found', `this counter has no hold with the ID ${id}`];
  if (hold === undefined)
    return [
      'hold-mismatch',
      `the ID ${id} was already used for a different hold, which may be held or committed`,
    ];
  if (type !== 'hold ended' && operation.type === 'resize-hold')
    return resizeFailure(id, operation, type, hold);
  if (type === 'hold ended' || operation.type !== 'commit-hold')
    return ['hold-ended', `the hold ${id} ${ENDINGS[hold.status]}`];
  return commitFailure(id, operation.amount ?? hold.amount, type, hold);
}

function resizeFailure(
  id: string,
  { amount, revision }: ResizeHold,
  type: Rejected['type'],
  hold: HoldReport,
): readonly [ErrorCode, string] {
  if (type === 'resize superseded')
    return ['resize-superseded', `the hold ${id} is already at revision ${hold.revision}`];
  if (type === 'hold mismatch')
    return revision === hold.revision
      ? ['hold-mismatch', `revision ${revision} of the hold ${id} was already used for a different amount`]
      : oppositeSign(id, amount, hold);
  const reason = type === 'not met' ? 'it cannot grow after a rejected commit' : `${amount} did not fit`;
  return ['out-of-bounds', `the hold ${id} stays at ${hold.amount}, because ${reason}`];
}

function oppositeSign(id: string, amount: bigint, hold: HoldReport): readonly [ErrorCode, string] {
  return ['hold-mismatch', `the hold ${id} is for ${hold.amount}, and ${amount} has the opposite sign`];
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
  if (type === 'hold mismatch') return oppositeSign(id, amount, hold);
  return ['out-of-bounds', `${amount} was not admitted, and ${unreserved(id, amount, hold)}`];
}

function unreserved(id: string, amount: bigint, hold: HoldReport): string {
  return hold.status === 'held'
    ? `the hold ${id} reserves ${hold.amount}: commit at most that, or use ?force`
    : `the hold ${id} ${ENDINGS.expired}: use ?force to count ${amount} anyway`;
}
