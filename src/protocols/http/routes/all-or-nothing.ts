/** `POST /counters?all`, which adds to several counters or places a hold on each, all or nothing. */

import { randomUUID } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { MAX_ALL_OR_NOTHING } from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { admit } from '../../../counter/limits/bounds.ts';
import { GET_HOLD } from '../../../counter/ops/get-hold.ts';
import { integer } from '../../../counter/policy/syntax.ts';
import type { Rejected } from '../../../counter/result.ts';
import type {
  AllOrNothingRequest,
  AllOrNothingResult,
  Part,
  PartResult,
} from '../../../service/api/execute.ts';
import { holdKey, type KeyName, plainKey } from '../../../service/api/keys.ts';
import { isReplay, promisedOutcome } from '../../../service/api/outcome.ts';
import { planUnknown } from '../../../service/api/policies.ts';
import { retryTimeOf, secondsToWait } from '../../../service/api/quotas.ts';
import type { NodeService } from '../../../service/api/service.ts';
import { authorize } from '../authorization.ts';
import { invalid, within } from '../errors.ts';
import type { Arguments } from '../query.ts';
import { type HttpResponse, problem, type Respond, withOutcome } from '../response.ts';
import type { Call } from '../route.ts';
import { batchItemOf, checkPolicyIsMet, countersOf } from './batch-items.ts';
import { holdResponse } from './holds.ts';
import { hasKey, holdRetentionOf, keyOf, keyProblem, rejectedEarlier, replayed } from './keys.ts';
import {
  BOUND_PARAMETERS,
  boundsOf,
  checkHoldAmount,
  EXPIRE,
  HOLD_ID,
  HOLD_TTL,
  holdTtlOf,
} from './parameters.ts';
import { annotate, headroomOf, OVER_LIMIT, rejectionResponse } from './quotas.ts';
import { failureResponse, heldOf, type NodeInfo, operationResponse } from './values.ts';

/** The retention of the key that a node generates for an all-or-nothing request that has none. */
export const GENERATED_KEY_RETENTION_MS = 300_000;

/** Validates the whole request and checks every permission before it touches any counter. */
export function serveAllOrNothing(
  { app, client, raw }: Call,
  args: Arguments,
  counters: unknown,
  done: Respond,
): void {
  const { service } = app;
  const { headers } = raw.fields;
  if (args.has(EXPIRE)) throw invalid('with all, expire belongs to each counter in the body');
  const id = args.get(HOLD_ID);
  if (id === null && args.has(HOLD_TTL)) throw invalid('ttl requires hold, like ?all&hold=cart-7&ttl=60s');
  const holdTtl = id === null ? null : holdTtlOf(args);
  const key = id === null ? requestKeyOf(headers, service) : holdKey(id, holdRetentionOf(headers, service));
  const parts = partsOf(counters, service);
  const canRetry = id !== null || hasKey(headers);
  for (const { name } of parts) authorize(client, 'add', name);
  const request: AllOrNothingRequest = {
    type: 'all or nothing',
    parts,
    key,
    holdTtl,
    ...(id !== null && { holdId: id }),
    isKeyGenerated: !canRetry,
  };
  client.limit(app)(request, (result) => {
    const response = responseOf(result, { id, canRetry }, service);
    const outcome = promisedOutcome(result, canRetry);
    done(withOutcome(canRetry && isReplay(result) ? replayed(response) : response, outcome));
  });
}

function requestKeyOf(headers: IncomingHttpHeaders, node: NodeInfo): KeyName {
  // Its next number would replace decisions that a coordinator may still need.
  if (headers['idempotency-sequence'] !== undefined)
    throw invalid('an all-or-nothing request takes an Idempotency-Key, not an Idempotency-Sequence');
  return (
    keyOf(headers, node) ?? plainKey(randomUUID(), Math.min(GENERATED_KEY_RETENTION_MS, node.keyRetention))
  );
}

function partsOf(counters: unknown, service: NodeService): Part[] {
  const { now } = service;
  const names = new Set<string>();
  return countersOf(counters, MAX_ALL_OR_NOTHING).map((counter, at) =>
    within(
      () => `counters[${at}]`,
      () => {
        const part = partOf(counter, now);
        checkPolicyIsMet(part.name, service);
        if (names.has(part.name)) throw invalid(`the name ${quote(part.name)} appears twice`);
        names.add(part.name);
        return part;
      },
    ),
  );
}

/** A counter follows exactly the rules of a single hold. */
function partOf(json: unknown, now: number): Part {
  const item = batchItemOf(json, BOUND_PARAMETERS);
  const amount = integer(item.amount, 'amount');
  const bounds = boundsOf(item.args, { now });
  checkHoldAmount('amount', amount, bounds);
  return { name: item.name, amount, ...bounds };
}

interface Identity {
  /** The ID of the holds, or null if the node commits them. */
  readonly id: string | null;
  /** False if the node generated the key. */
  readonly canRetry: boolean;
}

function responseOf(result: AllOrNothingResult, identity: Identity, node: NodeInfo): HttpResponse {
  switch (result.type) {
    case 'all':
      return successResponse(result.results, identity, node);
    case 'none':
      return rejectedResponse(result.cause, identity, node);
    case 'ended':
      return holdResponseOf(result.cause, identity.id as string, node);
    case 'unfinished':
      return unfinishedResponse(result, identity);
    case 'too many keys':
      return keyProblem(result.type, node.keyTime);
    case 'unavailable':
      return failureResponse(node.self, result);
  }
}

function successResponse(results: readonly PartResult[], { id }: Identity, node: NodeInfo): HttpResponse {
  const counters = results.map((one) => {
    const { part, resolved, result, slot, time } = one;
    const headroom = headroomOf(resolved ?? part, result.value, time)?.json;
    if (id !== null) return { ...holdResponseOf(one, id, node).json, ...headroom };
    const response = operationResponse(part.name, node.self, result.value, slot, time);
    annotate(response, resolved?.plan, result.notices);
    return { ...response.json, ...headroom };
  });
  const isOverLimit = results.some(({ result }) => result.notices?.isOverLimit);
  return {
    status: 200,
    headers: { 'Counter-Node': node.self ?? '', ...(isOverLimit && OVER_LIMIT) },
    text: results
      .map(({ part, result }) => `${encodeURIComponent(part.name)} ${result.value.total}\n`)
      .join(''),
    json: { counters },
  };
}

/** Describes one counter's hold as a lookup would. */
function holdResponseOf(reply: PartResult, id: string, node: NodeInfo): HttpResponse {
  const response = holdResponse({ name: reply.part.name, id }, node, GET_HOLD, { type: 'applied', ...reply });
  return reply.result.type === 'counted' ? response : blaming(reply.part.name, response);
}

function rejectedResponse(cause: PartResult, { id }: Identity, node: NodeInfo): HttpResponse {
  const { name } = cause.part;
  const result = cause.result as Rejected;
  const isEnded = result.type === 'hold ended';
  if (id !== null && (isEnded || result.type === 'hold mismatch')) return holdResponseOf(cause, id, node);
  if (result.type === 'hold mismatch') return blaming(name, keyProblem('reused', node.keyTime));
  const key = id === null ? 'Idempotency-Key' : 'hold ID';
  if (isEnded || result.type === 'plan unknown') {
    const why = isEnded ? 'the cluster aborted this request' : planUnknown(name).reason;
    const members = { name, value: `${result.value.total}`, held: heldOf(result.value) };
    return problem(
      'request-aborted',
      `${why}, so nothing was counted; send it again with a new ${key}`,
      {},
      members,
    );
  }
  return blaming(name, declinedResponse(cause, key));
}

/** The response for a part that its counter has rejected. `key` is what a retry must replace. */
function declinedResponse(cause: PartResult, key: string): HttpResponse {
  const { time, isReplay } = cause;
  const part = { ...cause.part, ...cause.resolved };
  const result = cause.result as Rejected;
  // A stored decision doesn't have its reason, so a retry explains it by the current value, if that still rejects the amount.
  const current = result.type === 'out of bounds' ? admit(result.value, part.amount, part, time) : result;
  const isExplained = current.type !== 'admitted' && current.type !== 'plan unknown';
  const explained = isExplained ? { ...result, type: current.type } : result;
  if (!isReplay || result.type !== 'out of bounds') {
    const response = rejectionResponse(part.name, part, explained, cause);
    return isExplained && !isReplay ? response : rejectedEarlier(response, key, isExplained);
  }
  // The stored time may be the expiry of holds, which doesn't make a bound a quota that resets.
  const mayReset = part.limits.length > 0 || part.expiry !== null;
  const resetsAt = isExplained ? current.retryAt : mayReset ? result.retryAt : null;
  const response = rejectionResponse(part.name, part, { ...explained, retryAt: resetsAt }, cause);
  // The wait comes from the stored time, because with the current holds and windows, it might never end.
  const isWaiting = isExplained && result.retryAt !== null;
  const seconds = isWaiting ? secondsToWait(retryTimeOf(part, result, time), cause) : null;
  const { 'Retry-After': _, ...others } = response.headers;
  const headers = seconds === null ? others : { ...others, 'Retry-After': `${seconds}` };
  return rejectedEarlier({ ...response, headers }, key, isExplained);
}

/** Says which counter caused the error. */
function blaming(name: string, response: HttpResponse): HttpResponse {
  const detail = `counter ${quote(name)}: ${response.json.detail}`;
  return { ...response, text: `${detail}\n`, json: { ...response.json, detail, name } };
}

function unfinishedResponse(
  { name }: AllOrNothingResult & { readonly type: 'unfinished' },
  { id, canRetry }: Identity,
): HttpResponse {
  const retry = `retry with the same ${id === null ? 'Idempotency-Key' : 'hold ID'}`;
  const consequence =
    id === null
      ? `some amounts may be counted and others held; the cluster will count all or none${canRetry ? `; ${retry} to learn which` : ''}`
      : `some holds may be placed; ${retry} to end in all or none`;
  return problem(
    'outcome-unknown',
    `counter ${quote(name)} did not confirm in time, so ${consequence}`,
    {},
    { name },
  );
}
