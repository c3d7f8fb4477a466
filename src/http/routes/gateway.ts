/**
 * The forward-auth endpoint, which lets a gateway enforce a rate limit. See docs/gateways.md.
 *
 * Gateways build their request from the end user's, so the method, the rest of the path, the query and the standard
 * headers are untrusted, and are ignored. Everything that the operator decides is in the first path segment and in two
 * headers that the gateway overwrites. The response may reach the end user, so an error reveals nothing about the cluster.
 */

import { type Decision, decide, decideCheck, retryAdvice } from '../../api/decision.ts';
import type { Read, Result, Unavailable, Unknown } from '../../api/execute.ts';
import type { KeyName } from '../../api/keys.ts';
import { outcomeOfFailure } from '../../api/outcome.ts';
import { planUnknown } from '../../api/policies.ts';
import { isolated, unavailable } from '../../api/reasons.ts';
import { ALLOWANCE_PERIOD_MS, MAX_LOGGED_GATEWAY_PROBLEMS } from '../../limits.ts';
import { throttled } from '../../observe/throttle.ts';
import { authorize } from '../authorization.ts';
import { gatewayDocs } from '../openapi/gateway.ts';
import {
  type HttpResponse,
  NO_HEADERS,
  problem,
  type Respond,
  reasonPhrase,
  withOutcome,
} from '../response.ts';
import { type App, type Call, perApp, type Route } from '../route.ts';
import { type GatewayRequest, gatewayRequestOf, OPTIONS } from './gateway-request.ts';
import { replayed } from './keys.ts';
import { addResponse, onlyReply, operationRequest, type SuccessfulReply } from './operations.ts';
import { headroomOf, OVER_LIMIT } from './quotas.ts';
import { RETRY_AFTER, readResponse } from './values.ts';

export const gatewayRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/gateway/{name}',
    summary: 'Enforce a rate limit for a gateway',
    permission: 'add',
    scope: 'handler',
    isForwarded: true,
    lane: () => 'operation',
    docs: gatewayDocs(OPTIONS),
    serve,
    onProblem: (app, { json }) =>
      logsOf(app).invalidLog('warn', 'gateway request invalid', {
        code: json.code,
        reason: json.detail,
        advice: "Check the gateway's configuration against docs/gateways.md.",
      }),
  },
];

/** Gateways rarely log a response's body, so this is where an operator finds the cause. Each log has a budget of its own. */
const logsOf = perApp(({ log }) => {
  const byReason = () => throttled(log, { by: ['reason'], maxKinds: MAX_LOGGED_GATEWAY_PROBLEMS });
  return {
    invalidLog: byReason(),
    rejectedLog: byReason(),
    failedLog: byReason(),
    onceLog: throttled(log, { intervalMs: Infinity }),
  };
});

/** A valid request that its token allows. */
interface Check extends Pick<Call, 'app' | 'client'> {
  readonly counter: string;
  readonly request: GatewayRequest;
}

function serve(call: Call, done: Respond): void {
  const { app, client } = call;
  const request = gatewayRequestOf(call);
  const { counter, add, key } = request;
  if (counter === null) return void done(denied(request, 'the ID is not valid'));
  authorize(client, 'add', counter);
  if (request.failsOpen)
    logsOf(app).onceLog('warn', 'deprecated option', {
      option: 'unavailable=allow',
      advice:
        'With it, a node that is cut off admits every request. Fail open in the gateway instead: see docs/gateways.md.',
    });
  const check = { app, client, counter, request };
  const isolation = app.service.isolation();
  if (isolation !== null) {
    // A read, or a write at a slow node, would wait for its timeout while another node could respond.
    if (add.amount === 0n) app.metrics.http.reads.linearizable.failed += 1;
    else app.metrics.http.changes['not-counted'] += 1;
    done(unchecked(check, isolated(isolation.reason)));
  } else if (add.amount === 0n)
    client.limit(app)({ type: 'linearizable read', counter, all: false }, (result) =>
      done(result.type === 'read' ? checkResponse(check, result) : unchecked(check, result)),
    );
  // Any end user can make the gateway send IDs, which must not crowd out the keys of other clients.
  else charge(check, key === null || app.service.keyUsage < 0.5 ? key : { ...key, mustExist: true }, done);
}

function charge(check: Check, key: KeyName | null, done: Respond): void {
  const { app, client, counter, request } = check;
  client.limit(app)(operationRequest(counter, request.add, key), (result) => {
    const reason = key === null ? null : keyFailureOf(result);
    if (reason !== null) {
      // Counting twice in a failover does less harm than letting a flood turn off the limit.
      logsOf(app).failedLog('warn', 'request ID ignored', {
        reason,
        advice: 'Limits are still enforced, but a failover may count a request twice.',
      });
      charge(check, null, done);
    } else if (result.type !== 'applied') done(failureResponse(check, result));
    else {
      const reply = onlyReply(result.replies) as SuccessfulReply;
      done(
        reply.isReplay
          ? replayed(chargeResponse(check, { ...reply, vote: null }))
          : chargeResponse(check, reply),
      );
    }
  });
}

/** Why a request that changed nothing might succeed without its key. Null if it wouldn't. */
function keyFailureOf(result: Result<'operations'>): string | null {
  if (result.type === 'unknown') return null;
  if (result.type === 'unavailable')
    return result.isDiskFull || result.isOverAllowance ? result.reason : null;
  const reply = onlyReply(result.replies);
  if (reply.type === 'key error') return 'at least half of --max-keys are in use';
  return reply.isReplay && reply.result.type === 'period ended' ? "the first node's clock was wrong" : null;
}

function chargeResponse(check: Check, reply: SuccessfulReply): HttpResponse {
  const { app, counter, request } = check;
  const { result } = reply;
  const decision = decide(request.add, reply, app.service.clusterVersion);
  const rejection = rejectionOf(check, decision);
  if (rejection !== null) {
    if (result.type !== 'counted') return rejection;
    return withOutcome({ ...rejection, headers: { ...rejection.headers, ...OVER_LIMIT } }, 'counted');
  }
  return withOutcome(addResponse(counter, app.service, request.add, reply), 'counted');
}

/** The response for a cost of 0. */
function checkResponse(check: Check, read: Read): HttpResponse {
  const {
    app: { service },
    counter,
    request,
  } = check;
  const checked = decideCheck(request.add, service.policyOf(counter), read, service.clusterVersion);
  if (checked === null) {
    service.policyMetrics.unknownPlans += 1;
    return unchecked(check, planUnknown(counter));
  }
  const { decision, bounds, value } = checked;
  const rejection = rejectionOf(check, decision);
  if (rejection !== null) return rejection;
  const headroom = headroomOf(bounds, value, read.time);
  const { status, headers, text, json } = readResponse(counter, service.self, read, 'linearizable');
  return {
    status,
    headers: { ...headers, ...headroom?.headers },
    text,
    json: { ...json, ...headroom?.json },
    outcome: 'not-counted',
  };
}

/** Null if the request is admitted. */
function rejectionOf(check: Check, decision: Decision): HttpResponse | null {
  switch (decision.type) {
    case 'admitted':
      return null;
    case 'no plan':
      return denied(check.request, 'no plan allows this request');
    case 'over limit':
      return denied(check.request, 'rate limit exceeded', decision.headers);
    case 'failed':
      // This node computed the periods, so another one may do better.
      if (decision.code === 'period-ended') return unchecked(check, unavailable(decision.reason));
      return uncountable(check, decision.reason);
  }
}

function failureResponse(check: Check, failure: Unavailable | Unknown): HttpResponse {
  if (failure.type === 'unknown') return unchecked(check, failure);
  const { reason, policyError, isOverAllowance } = failure;
  // A node that is catching up takes existing counters for new ones.
  if (isOverAllowance && check.app.service.readiness().ready)
    return uncountable(check, reason, { 'Retry-After': `${ALLOWANCE_PERIOD_MS / 1_000}` });
  const isRuledOut = policyError === 'policy-conflict' || policyError === 'forbidden';
  return isRuledOut ? uncountable(check, reason) : unchecked(check, failure);
}

/** Rejects a request that a healthy node can't count. After any other status, a gateway might fail over, and then fail open. */
function uncountable({ app, counter, request }: Check, reason: string, headers = NO_HEADERS): HttpResponse {
  const advice = 'End users are rejected as if they were over the limit until the cause is fixed.';
  logsOf(app).rejectedLog('error', 'gateway request rejected', { counter, reason, advice });
  return denied(request, 'this request cannot be counted', headers);
}

function denied({ status }: GatewayRequest, detail: string, headers = NO_HEADERS): HttpResponse {
  const advice = retryAdvice(1_000 * Number(headers['Retry-After'] ?? Infinity));
  return {
    ...problem('rate-limited', detail, { ...headers, ...advice }, { status, title: reasonPhrase(status) }),
    status,
  };
}

/** This node could not check the limit. A 503 makes the gateway try another one. */
function unchecked({ app, counter, request }: Check, failure: Unavailable | Unknown): HttpResponse {
  const { reason = 'the commit was not confirmed in time' } = failure;
  logsOf(app).failedLog('warn', 'gateway check failed', { counter, reason, advice: 'Run `quorate status`.' });
  // Another node may have counted a request with the same ID.
  const outcome = request.key === null ? outcomeOfFailure(failure) : 'unknown';
  const closes = failure.type === 'unavailable' && failure.isIsolated;
  if (request.failsOpen && mayAffectAllNodes(app, failure))
    return { status: 200, headers: {}, text: outcome, json: { outcome }, outcome, closes };
  const detail = 'the rate limit cannot be checked right now';
  return { ...problem('limit-unavailable', detail, { 'Retry-After': RETRY_AFTER }), outcome, closes };
}

function mayAffectAllNodes({ service }: App, failure: Unavailable | Unknown): boolean {
  if (service.isolation() !== null) return service.hasLostMajority;
  // An unknown outcome without a reason is a timeout.
  if (failure.type === 'unknown') return failure.reason === undefined;
  return failure.isIsolated === true || failure.isDiskFull === true;
}
