/** `POST /counters?all`, which adds to several counters or places a hold on each, all or nothing. */
import { randomUUID } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { Context } from 'koa';
import type { AllOrNothingRequest, AllOrNothingResult, Part, PartResult } from '../api/execute.ts';
import { holdKey, type KeyName, plainKey } from '../api/keys.ts';
import { quote } from '../api/quote.ts';
import { admit } from '../counter/bounds.ts';
import { GET_HOLD } from '../counter/ops/get-hold.ts';
import type { Rejected } from '../counter/result.ts';
import { V1_1 } from '../counter/version.ts';
import { GENERATED_KEY_RETENTION_MS, MAX_ALL_OR_NOTHING } from '../limits.ts';
import {
  type Answer,
  failureAnswer,
  type Here,
  heldOf,
  operationAnswer,
  problem,
  respond,
  toChange,
} from './answer.ts';
import { demand } from './authenticator.ts';
import type { RouteOptions } from './counter-routes.ts';
import { hasKey, within } from './errors.ts';
import { holdAnswer } from './holds.ts';
import { batchItemOf, countersOf } from './json.ts';
import { keyOf, keyProblem, keyTextOf, rejectedEarlier, replayed, retentionOf } from './keys.ts';
import {
  BOUND_PARAMETERS,
  boundsOf,
  checkHoldAmount,
  flag,
  holdTtlOf,
  integer,
  invalid,
  only,
} from './parameters.ts';
import { allowanceOf, rejectionAnswer } from './quotas.ts';
import { decodeHoldId } from './target.ts';

export const ALL_OR_NOTHING_PARAMETERS = ['all', 'hold', 'ttl'];

/** Validates the whole request and checks every permission before it touches any counter. */
export async function serveAllOrNothing(
  ctx: Context,
  query: string,
  counters: unknown,
  { api, authenticator }: RouteOptions,
): Promise<void> {
  const { service } = api;
  const { headers } = ctx.req;
  const parameters = new URLSearchParams(query);
  flag(parameters, 'all');
  if (parameters.has('expire')) throw invalid('with all, expire belongs to each counter in the body');
  const id = only(parameters, 'hold') === null ? null : holdIdIn(query);
  if (id === null && parameters.has('ttl')) throw invalid('ttl requires hold, like ?all&hold=cart-7&ttl=60s');
  const holdTtl = id === null ? null : holdTtlOf(parameters);
  const key = id === null ? requestKeyOf(headers, service) : holdKey(id, retentionOf(headers, service));
  const parts = partsOf(counters, service.now);
  const canRetry = id !== null || hasKey(headers);
  // The hold's ID may have come from the body, where `answerErrors` can't see it.
  ctx.state.isKeyed = canRetry;
  const client = authenticator.clientFrom(ctx.req);
  for (const { name } of parts) demand(client, 'add', name);
  const request: AllOrNothingRequest = {
    type: 'all or nothing',
    parts,
    key,
    holdTtl,
    isKeyGenerated: !canRetry,
  };
  const result = await new Promise<AllOrNothingResult>((done) => client.limit(api)(request, done));
  respond(ctx, toChange(answerOf(result, { id, canRetry }, service), canRetry));
}

/** Decodes the ID like one in a path, because URLSearchParams would turn different invalid IDs into the same one. */
function holdIdIn(query: string): string {
  const [, encoded = ''] = /(?:^|&)hold=([^&]*)/.exec(query) ?? [];
  return decodeHoldId(encoded.replaceAll('+', ' '));
}

/** The key is never a sequence, whose next number would replace decisions that a coordinator may still need. */
function requestKeyOf(headers: IncomingHttpHeaders, here: Here): KeyName {
  const text = keyTextOf(headers);
  if (text !== null) return plainKey(text, retentionOf(headers, here));
  // This rejects an Idempotency-TTL without a key.
  keyOf(headers, here);
  return plainKey(randomUUID(), Math.min(GENERATED_KEY_RETENTION_MS, here.keyRetention));
}

function partsOf(counters: unknown, now: number): Part[] {
  const names = new Set<string>();
  return countersOf(counters, MAX_ALL_OR_NOTHING).map((counter, at) =>
    within(
      () => `counters[${at}]`,
      () => {
        const part = partOf(counter, now);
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
  const amount = integer('amount', item.amount);
  const bounds = boundsOf(new URLSearchParams(item.query), now);
  checkHoldAmount('amount', amount, bounds);
  return { name: item.name, amount, ...bounds };
}

interface Call {
  /** The ID of the holds, or null if the node commits them. */
  readonly id: string | null;
  /** False if the node generated the key. */
  readonly canRetry: boolean;
}

function answerOf(result: AllOrNothingResult, call: Call, here: Here): Answer {
  switch (result.type) {
    case 'all': {
      const answer = successAnswer(result.results, call, here);
      return call.canRetry && result.results.every(({ isReplay }) => isReplay) ? replayed(answer) : answer;
    }
    case 'none': {
      const answer = rejectedAnswer(result.cause, call, here);
      return call.canRetry && result.cause.isReplay ? replayed(answer) : answer;
    }
    case 'ended':
      return holdAnswerOf(result.cause, call.id as string, here);
    case 'unfinished':
      return unfinishedAnswer(result, call, here);
    case 'too many keys':
      return keyProblem(result.type, here.keyTime);
    case 'unavailable':
      return failureAnswer(here.self, result);
  }
}

function successAnswer(results: readonly PartResult[], { id }: Call, here: Here): Answer {
  const counters = results.map((one) => {
    const { part, result, vote, time } = one;
    const { json } =
      id === null
        ? operationAnswer(part.name, here.self, result.value, vote, time)
        : holdAnswerOf(one, id, here);
    return { ...json, ...allowanceOf(part, result.value, time)?.json };
  });
  return {
    status: 200,
    headers: { 'Counter-Outcome': 'counted', 'Counter-Node': here.self ?? '' },
    text: results
      .map(({ part, result }) => `${encodeURIComponent(part.name)} ${result.value.total}\n`)
      .join(''),
    json: { counters },
  };
}

/** Describes one counter's hold as a lookup would. */
function holdAnswerOf(reply: PartResult, id: string, here: Here): Answer {
  const answer = holdAnswer({ name: reply.part.name, id }, here, GET_HOLD, { type: 'applied', ...reply });
  return answer.status === 200 ? answer : blaming(reply.part.name, answer);
}

const ABORTED =
  'the cluster aborted this request, so nothing was counted; send it again with a new Idempotency-Key';

function rejectedAnswer(cause: PartResult, { id }: Call, here: Here): Answer {
  const { part, time } = cause;
  const { name } = part;
  const result = cause.result as Rejected;
  const isEnded = result.type === 'hold ended';
  if (id !== null && (isEnded || result.type === 'hold mismatch')) return holdAnswerOf(cause, id, here);
  if (result.type === 'hold mismatch') return blaming(name, keyProblem('reused', here.keyTime));
  if (isEnded)
    return problem(
      'request-aborted',
      ABORTED,
      { 'Counter-Outcome': 'refused' },
      { name, value: `${result.value.total}`, held: heldOf(result.value) },
    );
  if (result.type !== 'out of bounds') return blaming(name, rejectionAnswer(name, part, result, time));
  // A stored decision doesn't have its reason, so a retry explains it by the current value, if that still rejects the amount.
  const current = admit(result.value, part.amount, part, time, here.clusterVersion);
  if (current.type !== 'admitted')
    return blaming(name, rejectionAnswer(name, part, { ...result, type: current.type }, time));
  const key = id === null ? 'Idempotency-Key' : 'hold ID';
  return blaming(name, rejectedEarlier(rejectionAnswer(name, part, result, time), key));
}

/** Says which counter caused the error. */
function blaming(name: string, answer: Answer): Answer {
  const detail = `counter ${quote(name)}: ${answer.json.detail}`;
  const outcome = answer.status === 422 ? 'unknown' : 'refused';
  const headers = { ...answer.headers, 'Counter-Outcome': outcome };
  return { ...answer, headers, text: `${detail}\n`, json: { ...answer.json, detail, name } };
}

function unfinishedAnswer(
  { name, isStuck }: AllOrNothingResult & { readonly type: 'unfinished' },
  { id, canRetry }: Call,
  { clusterVersion }: Here,
): Answer {
  const cause = isStuck ? 'lost its hold, and the amount no longer fits' : 'did not confirm in time';
  const state = id === null ? 'some amounts may be counted and others held' : 'some holds may be placed';
  const retry = `retry with the same ${id === null ? 'Idempotency-Key' : 'hold ID'}`;
  let advice = canRetry
    ? `${retry} to end in all or none`
    : 'without an Idempotency-Key, the request cannot be completed';
  if (isStuck) advice = 'a retry cannot complete the request';
  else if (id === null && clusterVersion >= V1_1)
    advice = `the cluster will count all or none${canRetry ? `; ${retry} to learn which` : ''}`;
  return problem('outcome-unknown', `counter ${quote(name)} ${cause}, so ${state}; ${advice}`, {}, { name });
}
