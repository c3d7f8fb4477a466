/** The check of a gateway's end user against a limit. `/gateway` and Envoy's rate limit service only translate its decision. */

import { randomUUID } from 'node:crypto';
import type { Clock } from '../../base/clock.ts';
import { DEFAULT_HOLD_TTL_MS, JOB_RETENTION_MS } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { addWithin, admit, type Bounds, boundsAt, boundsOnly } from '../../counter/limits/bounds.ts';
import { type Governed, NO_ASSIGNMENT, underPlan } from '../../counter/limits/policy.ts';
import type { Add } from '../../counter/ops/add.ts';
import { type Value, valueAt } from '../../counter/value.ts';
import type {
  AppliedReply,
  Decided,
  PartResult,
  Read,
  Result,
  SuccessfulReply,
  Unavailable,
  Unknown,
} from './execute.ts';
import { holdKey, type KeyName, requestKey, withKey } from './keys.ts';
import { accountRead, logUnknownPlan, planUnknown } from './policies.ts';
import { admissionFailure, type Charge, explainRejection, type ReplyTiming, secondsOf } from './quotas.ts';
import { isolated, unavailable } from './reasons.ts';
import type { Api, ShortfallNote } from './service.ts';
import { neededBy } from './shortfalls.ts';

/** The fraction of --max-keys from which gateways' request IDs are ignored. Any end user can make a gateway send them, and they must not crowd out other keys. */
const MAX_KEY_USAGE_FOR_GATEWAYS = 0.5;
/** The longest Retry-After that a gateway lets an SDK sleep through. OpenAI's ignores a longer one, and retries in vain. */
const MAX_SDK_WAIT_MS = 60_000;
/** The distinct reasons that each log of `/gateway` reports per minute. */
const MAX_LOGGED_GATEWAY_PROBLEMS = 8;

/** How long an idle counter that a check has created is kept, unless it has a policy. It also stays until its limits have reset. */
export const CHECK_EXPIRY = { type: 'idle', time: 60_000, isDefault: true } as const;

/** `execute` is that of the caller's token. */
export interface Gateway extends Api {
  /** Counts a check that fails before it reaches `execute`. */
  readonly metrics: { countFailure(isRead: boolean): void };
  readonly logs: ReturnType<typeof gatewayLogs>;
}

export interface GatewayCheck {
  readonly counter: string;
  readonly add: Add & Pick<Governed, 'isEnforced'>;
  /** The gateway's request ID, if it sent one. */
  readonly key?: KeyName | null;
  /** The ID of a hold to place instead of adding. The gateway commits or voids it once it knows the response. */
  readonly hold?: string | null;
  /** Set if the amount is no report of work that is done. */
  readonly isUpfront?: boolean;
}

export type Decision<Reply extends Decided = Decided> = Judged<Reply> | Unjudged;

export interface Judged<Reply extends Decided = SuccessfulReply> {
  readonly type: 'judged';
  readonly verdict: Verdict;
  /** The reply to the addition, or the read if the check added nothing. */
  readonly source: Reply | Read;
  /** The bounds that applied, and the counter's value after the check. */
  readonly bounds: Bounds;
  readonly value: Value;
}

type OnDecision = (decision: Decision<SuccessfulReply>) => void;

type Verdict =
  | { readonly type: 'admitted' | 'no plan' }
  | ({ readonly type: 'over limit' } & Pick<
      ReturnType<typeof explainRejection>,
      'headers' | 'quotas' | 'retryAt' | 'policies'
    >);

export interface Unjudged {
  /**
   * After `unchecked`, the gateway should try another node. `uncountable` means that even a healthy node can't count the
   * request, so the end user must be rejected: after an error, the gateway might fail over, and then fail open.
   */
  readonly type: 'unchecked' | 'uncountable';
  readonly failure: Unavailable | Unknown;
}

/** Gateways rarely log a response's body, so this is where an operator finds the cause. Each log has a budget of its own. */
export function gatewayLogs(log: Log, clock: Clock) {
  const byReason = () => throttled(log, { by: ['reason'], maxKinds: MAX_LOGGED_GATEWAY_PROBLEMS, clock });
  return {
    invalid: byReason(),
    rejected: byReason(),
    failed: byReason(),
    byPolicy: throttled(log, { by: ['policy'], clock }),
  };
}

/**
 * The header that keeps the SDKs of OpenAI and Anthropic from retrying a rejection, unless a short wait helps. `waitMs` is
 * Infinity if no wait does.
 */
export function retryAdvice(waitMs: number): Readonly<Record<string, string>> {
  return waitMs > MAX_SDK_WAIT_MS ? { 'X-Should-Retry': 'false' } : {};
}

/** Envoy doesn't retry a response with this header, whatever its status. */
export const ENVOY_NO_RETRY = { 'x-envoy-ratelimited': 'true' };

/** An amount of 0 asks whether there is room for another call. Adding 0 can't tell, because it always fits. A refund of 0 is still a refund. */
export function isQuery({ amount, saturates }: Add): boolean {
  return amount === 0n && !saturates;
}

/** Calls `done` exactly once, possibly before it returns. */
export function check(gateway: Gateway, request: GatewayCheck, done: OnDecision): void {
  const { counter, add, key = null, hold = null } = request;
  if (isQuery(add)) return void preview(gateway, request, done);
  const failure = failureIfUnfit(gateway, counter, false);
  if (failure !== null) return void done(failure);
  if (hold !== null) return void reserve(gateway, request, hold, done);
  const isSpare = key === null || gateway.service.keyUsage < MAX_KEY_USAGE_FOR_GATEWAYS;
  charge(gateway, request, isSpare ? key : { ...key, mustExist: true }, done);
}

/** Like `check`, but only reads whether the amount would fit. */
export function preview(gateway: Gateway, request: GatewayCheck, done: OnDecision): void {
  const { counter } = request;
  const failure = failureIfUnfit(gateway, counter, true);
  if (failure !== null) return void done(failure);
  const { service } = gateway;
  const { add } = request;
  let read: Result<'linearizable read'> | undefined;
  let note: ShortfallNote | Unavailable | Unknown | null | undefined = isQuery(add) ? undefined : null;
  const decide = () => {
    if (read === undefined || note === undefined) return;
    if (read.type !== 'read') return done(failed(gateway, counter, read));
    if (note === null) return done(queried(gateway, request, read));
    if ('type' in note) return done(failed(gateway, counter, note));
    const decision = queriedUnder(note, gateway, request, read);
    if (note.value > 0n && isAdmission(decision)) service.shortfalls.clear(counter, note);
    done(decision);
  };
  gateway.execute(accountRead(counter, service), (result) => {
    read = result;
    // A failure doesn't wait for the other read, and a request that is shed doesn't start it.
    if (result.type !== 'read') note ??= result;
    decide();
  });
  if (note === undefined)
    service.shortfalls.read(counter, (found) => {
      if (note !== undefined) return;
      note = found;
      decide();
    });
}

/** Decides a check of 0. */
function queriedUnder(
  note: ShortfallNote,
  gateway: Gateway,
  { counter, add }: GatewayCheck,
  read: Read,
): Decision<never> {
  const judge = (amount: bigint) => queried(gateway, { counter, add: { ...add, amount } }, read);
  const needed = neededBy(note.value, valueAt(read.state, read.time).total);
  const decision = judge(needed);
  if (needed === 1n || decision.type !== 'judged' || decision.verdict.type !== 'over limit') return decision;
  const { verdict } = decision;
  if ((verdict.retryAt ?? Infinity) <= note.until) return decision;
  // The room may never come, but the note ends.
  const plain = judge(1n);
  if (!isAdmission(plain)) return plain;
  const headers = { ...verdict.headers, 'Retry-After': `${secondsOf(note.until - read.time)}` };
  return { ...decision, verdict: { ...verdict, headers, retryAt: note.until } };
}

function isAdmission(decision: Decision): boolean {
  return decision.type === 'judged' && decision.verdict.type === 'admitted';
}

/** Fails if this node lacks the counter's policy, or is isolated. It would then wait for a timeout while another node could respond. */
function failureIfUnfit(gateway: Gateway, counter: string, isRead: boolean): Unjudged | null {
  const isolation = gateway.service.isolation();
  const failure = gateway.service.billing.refusal(counter) ?? (isolation && isolated(isolation.reason));
  if (failure === null) return null;
  gateway.metrics.countFailure(isRead);
  return unchecked(gateway, counter, failure);
}

const UNINFORMED = unavailable(
  'this node is connecting to the other nodes, which may have a policy for this counter',
);

/** For a counter without any limit at this node. Null if its end user may be admitted uncounted, because no member bills it. */
export function failureIfUnsure(gateway: Gateway, counter: string): Unjudged | null {
  const failure = failureIfUnfit(gateway, counter, true);
  return failure ?? (gateway.service.billing.isInformed ? null : unchecked(gateway, counter, UNINFORMED));
}

const NO_KEYS = unavailable(
  '--max-keys is reached, and charging several counters together takes a key on each',
);
const ABORTED = unavailable('the cluster aborted the charge of several counters; retry');

/**
 * Like `check` for 1 to MAX_ALL_OR_NOTHING distinct counters, which are charged all or nothing. The amounts must be
 * positive. The first request's key covers all of them. Calls `done` exactly once for each request.
 */
export function checkTogether<R extends GatewayCheck>(
  gateway: Gateway,
  requests: readonly R[],
  done: (request: R, decision: Decision) => void,
): void {
  const first = requests[0] as R;
  if (requests.length === 1) return void check(gateway, first, (decision) => done(first, decision));
  const failAll = (failure: Unjudged) => {
    for (const request of requests) done(request, failure);
  };
  const isolation = failureIfUnfit(gateway, first.counter, false);
  if (isolation !== null) return void failAll(isolation);
  const parts = requests.map(({ counter: name, add }) => ({
    ...boundsOnly(add),
    name,
    amount: add.amount,
    isEnforced: add.isEnforced,
  }));
  const settle = (request: R, reply: PartResult) => done(request, charged(gateway, request, reply));
  const key = first.key ?? requestKey(randomUUID());
  const isKeyGenerated = key !== first.key;
  gateway.execute({ type: 'all or nothing', parts, key, isKeyGenerated, holdTtl: null }, (result) => {
    const cause = 'cause' in result && result.cause?.result.type !== 'hold ended' ? result.cause : undefined;
    if (result.type === 'all')
      for (const [at, reply] of result.results.entries()) settle(requests[at] as R, reply);
    else if (cause !== undefined && cause.result.type !== 'plan unknown') {
      for (const request of requests)
        if (request.counter === cause.part.name) settle(request, cause);
        else preview(gateway, request, (decision) => done(request, decision));
    } else if (result.type === 'unfinished') failAll(unchecked(gateway, result.name, { type: 'unknown' }));
    else {
      const failure =
        result.type === 'too many keys'
          ? uncountable(gateway, first.counter, NO_KEYS)
          : failed(gateway, first.counter, result.type === 'unavailable' ? result : ABORTED);
      // The gateway may fail open, so a failure must not hide a rejection.
      for (const request of requests)
        preview(gateway, request, (decision) => done(request, isRejection(decision) ? decision : failure));
    }
  });
}

function isRejection(decision: Decision): boolean {
  return decision.type === 'judged' ? decision.verdict.type !== 'admitted' : decision.type === 'uncountable';
}

/** Whether this node's copy of the counter, which may be stale, says that its customer is blocked. */
function looksBlocked(service: Api['service'], counter: string): boolean {
  const local = service.peek(counter);
  const plan = local && service.policyOf(counter)?.resolve(local.assignment ?? NO_ASSIGNMENT, local.time);
  return plan?.bounds.terms?.isBlocked === true;
}

function charge(gateway: Gateway, request: GatewayCheck, key: KeyName | null, done: OnDecision): void {
  const { counter, add, isUpfront } = request;
  gateway.execute(
    { type: 'operations', counter, operations: [key === null ? add : withKey(add, key)], isUpfront },
    (result) => {
      const reason = key === null ? null : keyFailureOf(result);
      if (reason !== null) {
        // Counting twice in a failover does less harm than letting a flood turn off the limit.
        const advice = 'Limits are still enforced, but a failover may count a request twice.';
        gateway.logs.failed('warn', 'request ID ignored', { reason, advice });
        charge(gateway, request, null, done);
      } else if (result.type !== 'applied') done(failed(gateway, counter, result));
      else done(charged(gateway, request, result.replies[0] as SuccessfulReply));
    },
  );
}

function reserve(gateway: Gateway, request: GatewayCheck, id: string, done: OnDecision): void {
  const { counter, add } = request;
  const { amount, isEnforced } = add;
  const hold = {
    type: 'hold',
    id,
    amount,
    ttl: DEFAULT_HOLD_TTL_MS,
    scope: 'single',
    ...boundsOnly(add),
    isEnforced,
  } as const;
  const operations = [withKey(hold, holdKey(id, JOB_RETENTION_MS))];
  gateway.execute({ type: 'operations', counter, operations }, (result) => {
    if (result.type !== 'applied') return done(failed(gateway, counter, result));
    const reply = result.replies[0] as AppliedReply;
    if (reply.type === 'key error') done(unchecked(gateway, counter, NO_KEY_FOR_HOLD));
    else if (reply.result.type === 'hold ended' || reply.result.type === 'hold mismatch')
      done(uncountable(gateway, counter, HOLD_REUSED));
    else done(charged(gateway, request, reply));
  });
}

const NO_KEY_FOR_HOLD = unavailable('--max-keys is reached, and each hold takes a key');
const HOLD_REUSED = unavailable('the ID of the hold was already used');

function charged<Reply extends Decided>(
  gateway: Gateway,
  { counter, add }: GatewayCheck,
  source: Reply,
): Decision<Reply> {
  const failure = inadmissible(gateway, counter, source.result);
  if (failure !== null) return failure;
  const verdict = verdictOf(add, source);
  return { type: 'judged', verdict, source, bounds: source.resolved ?? add, value: source.result.value };
}

/** Why a request that changed nothing might succeed without its key. Null if it wouldn't. */
function keyFailureOf(result: Result<'operations'>): string | null {
  if (result.type === 'unknown') return null;
  if (result.type === 'unavailable')
    return result.isDiskFull || result.isOverAllowance ? result.reason : null;
  const reply = result.replies[0] as AppliedReply;
  if (reply.type === 'key error') return 'at least half of --max-keys are in use';
  return reply.isReplay && reply.result.type === 'period ended' ? "the first node's clock was wrong" : null;
}

function queried(gateway: Gateway, { counter, add }: GatewayCheck, source: Read): Decision<never> {
  const { service } = gateway;
  const { state, time } = source;
  const policy = service.policyOf(counter);
  const resolved =
    policy === null ? undefined : underPlan({ ...add, policy }, policy.resolve(state.assignment, time));
  const bounds: Charge = boundsAt(resolved ?? add, time);
  if (bounds.mode === 'plan unknown') {
    service.policyMetrics.unknownPlans += 1;
    logUnknownPlan(gateway.logs.byPolicy, counter, resolved?.plan);
    return failed(gateway, counter, planUnknown(counter));
  }
  const value = valueAt(state, time);
  const result = addWithin(
    value,
    add.amount,
    bounds.mode === 'soft' ? { ...bounds, mode: undefined } : bounds,
    time,
  );
  const failure = inadmissible(gateway, counter, result);
  if (failure !== null) return failure;
  const verdict = verdictOf(bounds, { result, time, resolved });
  return { type: 'judged', verdict, source, bounds, value };
}

function verdictOf(charge: Charge, reply: ReplyTiming & Pick<Decided, 'result' | 'resolved'>): Verdict {
  const { result, time, resolved } = reply;
  if (result.type === 'no plan') return { type: 'no plan' };
  if (result.type !== 'counted')
    return { type: 'over limit', ...explainRejection({ ...charge, ...resolved }, result, reply) };
  if (resolved === undefined || !result.notices?.isOverLimit) return { type: 'admitted' };
  // A soft limit has charged this request, so the wait is that of the next one.
  const enforced = { ...charge, ...resolved, mode: undefined };
  const next = admit(result.value, charge.amount, enforced, time);
  if (next.type === 'admitted')
    return { type: 'over limit', headers: {}, quotas: [], retryAt: null, policies: [] };
  return { type: 'over limit', ...explainRejection(enforced, next, reply) };
}

/** The decision if the addition was rejected for a reason that is not the end user's, or else null. */
function inadmissible(gateway: Gateway, counter: string, result: Decided['result']): Unjudged | null {
  if (result.type === 'counted' || result.type === 'no plan' || result.type === 'blocked') return null;
  const failure = admissionFailure(result);
  if (failure === null) return null;
  const [code, reason] = failure;
  // This node computed the periods, so another one may do better.
  return (code === 'period-ended' ? unchecked : uncountable)(gateway, counter, unavailable(reason));
}

function failed(gateway: Gateway, counter: string, failure: Unavailable | Unknown): Unjudged {
  if (failure.type === 'unknown') return unchecked(gateway, counter, failure);
  const isRuledOut = failure.policyError === 'policy-conflict' || failure.policyError === 'forbidden';
  // A node that is catching up takes existing counters for new ones.
  const isOverAllowance = failure.isOverAllowance && gateway.service.readiness().ready;
  // A block needs no plan. The failure has just brought this node's copy up to date.
  const isBlocked = failure.policyError === 'plan-unknown' && looksBlocked(gateway.service, counter);
  return (isRuledOut || isOverAllowance || isBlocked ? uncountable : unchecked)(gateway, counter, failure);
}

function uncountable({ service, logs }: Gateway, counter: string, failure: Unavailable): Unjudged {
  const advice = 'End users are rejected as if they were over the limit until the cause is fixed.';
  const policy = service.policyOf(counter)?.name;
  logs.rejected('error', 'gateway request rejected', { counter, policy, reason: failure.reason, advice });
  return { type: 'uncountable', failure };
}

function unchecked({ logs }: Gateway, counter: string, failure: Unavailable | Unknown): Unjudged {
  const { reason = 'the commit was not confirmed in time' } = failure;
  logs.failed('warn', 'gateway check failed', { counter, reason, advice: 'Run `quorate status`.' });
  return { type: 'unchecked', failure };
}
