/** The check of a gateway's end user against a limit. `/gateway` and Envoy's rate limit service only translate its decision. */
import { addWithin, admit, type Bounds, boundsAt } from '../counter/limits/bounds.ts';
import { planAt, underPlan } from '../counter/limits/policy.ts';
import type { Add } from '../counter/ops/add.ts';
import { type Value, valueAt } from '../counter/value.ts';
import type { ClusterVersion } from '../counter/version.ts';
import { MAX_LOGGED_GATEWAY_PROBLEMS, MAX_SDK_WAIT_MS } from '../limits.ts';
import type { Log } from '../observe/log.ts';
import { throttled } from '../observe/throttle.ts';
import type {
  AppliedReply,
  Decided,
  Read,
  Result,
  SuccessfulReply,
  Unavailable,
  Unknown,
} from './execute.ts';
import { type KeyName, withKey } from './keys.ts';
import { logUnknownPlan, planUnknown } from './policies.ts';
import { admissionFailure, type Charge, explainRejection } from './quotas.ts';
import { isolated, unavailable } from './reasons.ts';
import type { Api } from './service.ts';

/** `execute` is that of the caller's token. */
export interface Gateway extends Api {
  /** Counts a check that fails before it reaches `execute`. */
  readonly metrics: { countFailure(isRead: boolean): void };
  readonly logs: ReturnType<typeof gatewayLogs>;
}

export interface GatewayCheck {
  readonly counter: string;
  readonly add: Add;
  /** The gateway's request ID, if it sent one. */
  readonly key?: KeyName | null;
}

export type Decision = Judged | Unjudged;

export interface Judged {
  readonly type: 'judged';
  readonly verdict: Verdict;
  /** The reply to the addition, or the read if the check only asks whether anything remains. */
  readonly source: SuccessfulReply | Read;
  /** The bounds that applied, and the counter's value after the check. */
  readonly bounds: Bounds;
  readonly value: Value;
}

type Verdict =
  | { readonly type: 'admitted' | 'no plan' }
  | ({ readonly type: 'over limit' } & Pick<
      ReturnType<typeof explainRejection>,
      'headers' | 'quotas' | 'retryAt'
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
export function gatewayLogs(log: Log) {
  const byReason = () => throttled(log, { by: ['reason'], maxKinds: MAX_LOGGED_GATEWAY_PROBLEMS });
  return {
    invalid: byReason(),
    rejected: byReason(),
    failed: byReason(),
    byPolicy: throttled(log, { by: ['policy'] }),
  };
}

/**
 * The header that keeps the SDKs of OpenAI and Anthropic from retrying a rejection, unless a short wait helps. `waitMs` is
 * Infinity if no wait does.
 */
export function retryAdvice(waitMs: number): Readonly<Record<string, string>> {
  return waitMs > MAX_SDK_WAIT_MS ? { 'X-Should-Retry': 'false' } : {};
}

/** An amount of 0 asks whether anything remains. Adding 0 can't tell, because it always fits. A refund of 0 is still a refund. */
export function isQuery({ amount, saturates }: Add): boolean {
  return amount === 0n && !saturates;
}

/** Calls `done` exactly once, possibly before it returns. */
export function check(gateway: Gateway, request: GatewayCheck, done: (decision: Decision) => void): void {
  const { service, execute, metrics } = gateway;
  const { counter, add, key = null } = request;
  const isolation = service.isolation();
  if (isolation !== null) {
    // A read, or a write at a slow node, would wait for its timeout while another node could respond.
    metrics.countFailure(isQuery(add));
    done(unchecked(gateway, counter, isolated(isolation.reason)));
  } else if (isQuery(add))
    execute({ type: 'linearizable read', counter, all: false }, (result) =>
      done(result.type === 'read' ? queried(gateway, request, result) : failed(gateway, counter, result)),
    );
  // Any end user can make the gateway send IDs, which must not crowd out the keys of other clients.
  else
    charge(
      gateway,
      request,
      key === null || service.keyUsage < 0.5 ? key : { ...key, mustExist: true },
      done,
    );
}

function charge(
  gateway: Gateway,
  request: GatewayCheck,
  key: KeyName | null,
  done: (decision: Decision) => void,
): void {
  const { counter, add } = request;
  gateway.execute(
    { type: 'operations', counter, operations: [key === null ? add : withKey(add, key)] },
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

function charged(gateway: Gateway, { counter, add }: GatewayCheck, source: SuccessfulReply): Decision {
  const failure = inadmissible(gateway, counter, source.result);
  if (failure !== null) return failure;
  const verdict = verdictOf(add, source, gateway.service.clusterVersion);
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

function queried(gateway: Gateway, { counter, add }: GatewayCheck, source: Read): Decision {
  const { service } = gateway;
  const { state, time } = source;
  const [policy, version] = [service.policyOf(counter), service.clusterVersion];
  const one = { ...add, amount: 1n };
  const resolved =
    policy === null
      ? undefined
      : underPlan({ ...one, policy }, planAt(policy.resolve(state.assignment, time), version));
  const bounds: Charge = boundsAt(resolved ?? one, time);
  if (bounds.mode === 'plan unknown') {
    service.policyMetrics.unknownPlans += 1;
    logUnknownPlan(gateway.logs.byPolicy, counter, resolved?.plan);
    return unchecked(gateway, counter, planUnknown(counter));
  }
  const value = valueAt(state, time, version);
  const result = addWithin(
    value,
    1n,
    bounds.mode === 'soft' ? { ...bounds, mode: undefined } : bounds,
    time,
    version,
  );
  const failure = inadmissible(gateway, counter, result);
  if (failure !== null) return failure;
  const verdict = verdictOf(bounds, { result, time, resolved }, version);
  return { type: 'judged', verdict, source, bounds, value };
}

function verdictOf(
  charge: Charge,
  { result, time, resolved }: Pick<Decided, 'result' | 'time' | 'resolved'>,
  version: ClusterVersion,
): Verdict {
  if (result.type === 'no plan') return { type: 'no plan' };
  if (result.type !== 'counted')
    return { type: 'over limit', ...explainRejection({ ...charge, ...resolved }, result, time) };
  if (resolved?.mode !== 'soft' || !result.notices?.isOverLimit) return { type: 'admitted' };
  // This request was charged, so the wait is that of the next one.
  const enforced = { ...charge, ...resolved, mode: undefined };
  const next = admit(result.value, charge.amount, enforced, time, version);
  if (next.type === 'admitted') return { type: 'over limit', headers: {}, quotas: [], retryAt: null };
  return { type: 'over limit', ...explainRejection(enforced, next, time) };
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
  return (isRuledOut || isOverAllowance ? uncountable : unchecked)(gateway, counter, failure);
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
