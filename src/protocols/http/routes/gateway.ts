/**
 * The forward-auth endpoint, which lets a gateway enforce a rate limit. See docs/connect/gateways.md.
 *
 * Gateways build their request from the end user's, so the method, the rest of the path, the query and the standard
 * headers are untrusted, and are ignored. Everything that the operator decides is in the first path segment and in two
 * headers that the gateway overwrites. The response may reach the end user, so an error reveals nothing about the cluster.
 */

import { ALLOWANCE_PERIOD_MS } from '../../../base/limits.ts';
import {
  check,
  ENVOY_NO_RETRY,
  gatewayLogs,
  type Judged,
  retryAdvice,
} from '../../../service/api/decision.ts';
import type { Read, Unavailable, Unknown } from '../../../service/api/execute.ts';
import { outcomeOfFailure } from '../../../service/api/outcome.ts';
import { authorize } from '../authorization.ts';
import { gatewayDocs, type REASONS } from '../openapi/gateway.ts';
import {
  type HttpResponse,
  NO_HEADERS,
  problem,
  type Respond,
  reasonPhrase,
  withOutcome,
} from '../response.ts';
import { type App, type Call, perApp, type Route } from '../route.ts';
import { type GatewayRequest, gatewayRequestOf, OPTIONS, OVERLOAD_OPTIONS } from './gateway-request.ts';
import { holdResponse } from './holds.ts';
import { replayed } from './keys.ts';
import { addResponse } from './operations.ts';
import { headroomOf } from './quotas.ts';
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
    docs: gatewayDocs(OPTIONS, OVERLOAD_OPTIONS),
    serve,
    onProblem: (app, { json }) =>
      logsOf(app).invalid('warn', 'gateway request invalid', {
        code: json.code,
        reason: json.detail,
        advice: "Check the gateway's configuration against docs/connect/gateways.md.",
      }),
  },
];

const logsOf = perApp(({ log, service }) => gatewayLogs(log, service.clock));

function serve(call: Call, done: Respond): void {
  const { app, client } = call;
  const request = gatewayRequestOf(call);
  const { counter, add, key, hold, isUpfront } = request;
  if (counter === null) return void done(denied(request, 'uncountable', 'the ID is not valid'));
  authorize(client, 'add', counter);
  const gateway = {
    service: app.service,
    execute: client.limit(app),
    metrics: app.metrics.http,
    logs: logsOf(app),
  };
  check(gateway, { counter, add: { ...add, isEnforced: true }, key, hold, isUpfront }, (decision) => {
    if (decision.type === 'judged') done(judgedResponse(app, counter, request, decision));
    else if (decision.type === 'unchecked') done(unchecked(app, request, decision.failure));
    else
      done(
        denied(
          request,
          'uncountable',
          'this request cannot be counted',
          'isOverAllowance' in decision.failure ? NEXT_ALLOWANCE : NO_HEADERS,
        ),
      );
  });
}

const NEXT_ALLOWANCE = { 'Retry-After': `${ALLOWANCE_PERIOD_MS / 1_000}` };

function judgedResponse(
  { service }: App,
  counter: string,
  request: GatewayRequest,
  decision: Judged,
): HttpResponse {
  const { source } = decision;
  const rejection = rejectionOf(request, decision);
  if (source.type === 'read') return rejection ?? queryResponse(service, counter, source, decision);
  const reply = source.isReplay ? { ...source, slot: null } : source;
  const { add, hold: id } = request;
  const admitted = () =>
    id === null
      ? addResponse(counter, service, add, reply)
      : holdResponse(
          { name: counter, id },
          service,
          { ...add, type: 'hold', ttl: 0, scope: 'single' },
          reply,
        );
  const response = rejection ?? withOutcome(admitted(), 'counted');
  return source.isReplay ? replayed(response) : response;
}

/** The response for a cost of 0. */
function queryResponse(
  { self }: App['service'],
  counter: string,
  read: Read,
  { bounds, value }: Judged,
): HttpResponse {
  const headroom = headroomOf(bounds, value, read.time);
  const { status, headers, text, json } = readResponse(counter, self, read, 'linearizable');
  return {
    status,
    headers: { ...headers, ...headroom?.headers },
    text,
    json: { ...json, ...headroom?.json },
    outcome: 'not-counted',
  };
}

/** Null if the request is admitted. */
function rejectionOf(request: GatewayRequest, { verdict, bounds }: Judged): HttpResponse | null {
  if (verdict.type !== 'over limit')
    return verdict.type === 'no plan' ? denied(request, 'no-plan', 'no plan allows this request') : null;
  const { quotas, policies, headers, retryAt } = verdict;
  const exceeded = quotas.filter(({ policy }) => policies.includes(policy));
  const isRate =
    exceeded.length > 0 && exceeded.every(({ policy, length }) => policy === 'rate' || length < MIN_QUOTA_MS);
  const reason = bounds.terms?.isBlocked ? 'blocked' : isRate ? 'rate-limited' : 'quota-exceeded';
  // A replay whose wait is over has no Retry-After, and yet a retry can succeed.
  const waitSeconds = Number(headers['Retry-After'] ?? (retryAt === null ? Infinity : 0));
  return denied(request, reason, 'rate limit exceeded', headers, waitSeconds);
}

/** A limit with a window of at least a day is a quota, and a shorter one is a rate limit. */
const MIN_QUOTA_MS = 86_400_000;

/** `reason` is for an application that writes its own response. */
function denied(
  { status }: GatewayRequest,
  reason: (typeof REASONS)[number],
  detail: string,
  headers = NO_HEADERS,
  waitSeconds = Number(headers['Retry-After'] ?? Infinity),
): HttpResponse {
  const advice = retryAdvice(1_000 * waitSeconds);
  const members = { status, title: reasonPhrase(status), reason };
  return { ...problem('rate-limited', detail, { ...headers, ...advice }, members), status };
}

/** This node could not check the limit. A 503 makes the gateway try another one. */
function unchecked(app: App, request: GatewayRequest, failure: Unavailable | Unknown): HttpResponse {
  // Another node may have counted a request with the same ID.
  const outcome = (request.key ?? request.hold) === null ? outcomeOfFailure(failure) : 'unknown';
  const closes = failure.type === 'unavailable' && failure.isIsolated;
  if (failure.type === 'unavailable' && failure.isOverloaded) return { ...shed(app, request), outcome };
  const lacksPlan = failure.type === 'unavailable' && failure.policyError === 'plan-unknown';
  const headers = { 'Retry-After': RETRY_AFTER, ...(lacksPlan && { 'Quorate-Cause': 'plan-unknown' }) };
  return { ...problem('limit-unavailable', UNCHECKED, headers), outcome, closes };
}

const UNCHECKED = 'the rate limit cannot be checked right now';

function shed({ service }: App, { overloadStatus }: GatewayRequest): HttpResponse {
  const scope = service.reportOverload();
  const status = overloadStatus[scope];
  const headers = {
    'Retry-After': RETRY_AFTER,
    'Quorate-Overloaded': 'true',
    ...(scope === 'cluster' && ENVOY_NO_RETRY),
  };
  return {
    ...problem('limit-unavailable', UNCHECKED, headers, { status, title: reasonPhrase(status) }),
    status,
  };
}
