/** The routes of a counter's prepaid credits (docs/internals/state-machine.md, "Credits"). */

import type { ErrorCode } from '../../../base/error-codes.ts';
import { MAX_GRANTS, UNLIMITED } from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { creditsLeft, type GrantReport, NO_EXPIRY } from '../../../counter/accounts/credits.ts';
import type { Assignment } from '../../../counter/limits/policy.ts';
import { expiryJson, type GrantCredits } from '../../../counter/ops/grant.ts';
import type { Revoke } from '../../../counter/ops/revoke.ts';
import { unlimitedAllowanceWarning } from '../../../counter/policy/bounds.ts';
import { INTEGER_SCHEMA, integer, YEAR_10000 } from '../../../counter/policy/syntax.ts';
import type { Rejected } from '../../../counter/result.ts';
import { tokenOf } from '../../../service/api/audit.ts';
import type { AppliedReply, SuccessfulReply, Unavailable, Unknown } from '../../../service/api/execute.ts';
import { grantKey } from '../../../service/api/keys.ts';
import { outcomeOf, promisedOutcome } from '../../../service/api/outcome.ts';
import { admissionFailure } from '../../../service/api/quotas.ts';
import { lacksKey } from '../../../service/api/reasons.ts';
import type { NodeService } from '../../../service/api/service.ts';
import { assignablePolicy } from '../../../service/api/shadow.ts';
import type { Outcomes } from '../../../service/statistics/metrics.ts';
import { invalid } from '../errors.ts';
import { creditDocs } from '../openapi/credits.ts';
import type { Parameter } from '../query.ts';
import { type HttpResponse, jsonResponse, problem, type Respond, withOutcome } from '../response.ts';
import type { Call, Route } from '../route.ts';
import { decodeId } from '../target.ts';
import { activityListRoute, grantListRoute } from './entry-lists.ts';
import { keyProblem, replayed } from './keys.ts';
import { onlyReply, operationRequest } from './operations.ts';
import { bodyInteger, NOTE, noted, parseTime } from './parameters.ts';
import { byNode, failureResponse } from './values.ts';

/** The multiple of --max-keys up to which grants and revocations are still stored, because money has changed hands for them. */
const MAX_KEY_USAGE_FOR_CREDITS = 1.1;

const EXPIRES: Parameter<GrantCredits['expires']> = {
  name: 'expires',
  shape: 'a time or "period-end"; omit it for credits that never expire',
  parse(text, name) {
    if (text === 'period-end') return text;
    const time = parseTime(text, name, 'a date, or period-end');
    if (time < YEAR_10000) return Math.max(0, time);
    throw invalid(`expires must be before the year 10000; got ${quote(text)}`);
  },
  description:
    'An RFC 3339 time, or `period-end` for the end of the open billing period. A date means midnight UTC. Without it, the credits never expire.',
  schema: { type: 'string' },
};

const REVOKED: Parameter<bigint> = {
  name: 'amount',
  parse(text, name) {
    const amount = integer(text, name);
    if (amount >= 0n) return amount;
    throw invalid(`amount must not be negative; got ${amount}`);
  },
  description:
    "The total that is revoked of this grant, including earlier revocations, like a payment's refunded amount. By default, all of it.",
  schema: INTEGER_SCHEMA,
  example: '300',
};

const GRANT = {
  path: '/counter/{name}/credits/{id}',
  permission: 'assign',
  form: 'json',
  isKeyed: () => true,
} as const;

export const creditRoutes: readonly Route[] = [
  {
    ...GRANT,
    method: 'PUT',
    summary: 'Grant credits',
    parameters: [EXPIRES, NOTE],
    integer: { field: 'amount' },
    docs: creditDocs.grant,
    serve: (call, done) => serveGrant(call, grantOf(call), done),
  },
  {
    ...GRANT,
    method: 'DELETE',
    summary: 'Revoke a grant, or a part of it',
    parameters: [REVOKED, NOTE],
    docs: creditDocs.revoke,
    serve: (call, done) =>
      serveGrant(call, { type: 'revoke', id: idOf(call), total: call.args.get(REVOKED) ?? UNLIMITED }, done),
  },
  grantListRoute,
  activityListRoute,
];

function idOf({ raw }: Call): string {
  return decodeId(raw.segments[1] ?? '', 'grant');
}

function grantOf(call: Call): GrantCredits {
  const { args, body, field } = call;
  const amount = bodyInteger(body, field);
  if (amount < 1n)
    throw invalid(`the amount must be at least 1; to take credits back, revoke their grant; got ${amount}`);
  return { type: 'grant', id: idOf(call), amount, expires: args.get(EXPIRES) ?? NO_EXPIRY };
}

/** The response to a new grant whose credits nothing would ever spend, or null. */
function historyProblem(service: NodeService, name: string, id: string): HttpResponse | null {
  const policy = assignablePolicy(service, name);
  const reject = (code: ErrorCode, reason: string) =>
    problem(code, `${reason}; this request changed nothing`, byNode(service.self), { name, id });
  if (policy === null) return reject('no-policy', `no policy on this node matches ${quote(name)}`);
  if (policy.mode === 'shadow')
    return reject(
      'no-history',
      `credits require an enforced or soft policy, but ${policy.name} is in shadow mode`,
    );
  if (policy.billingUnit !== null) return null;
  return reject(
    'no-history',
    `credits require a policy with history, but ${policy.name} has none: add "history: 3" to it`,
  );
}

/** Why the counter `name` wouldn't spend credits under `assignment`, or null. The grant still counts, because it has been paid for. */
export function grantWarning(
  service: NodeService,
  name: string,
  assignment: Assignment | undefined,
): string | null {
  const plan =
    assignment === undefined ? undefined : service.policyOf(name)?.resolve(assignment, service.now);
  return plan ? unlimitedAllowanceWarning(`This customer's plan, ${plan.name},`, plan.bounds) : null;
}

type GrantOperation = GrantCredits | Revoke;

/**
 * A grant's ID makes its requests idempotent, so they ignore an Idempotency-Key. One that this node won't store still goes to
 * the counter, because it may be the retry of one that another node has stored.
 */
function serveGrant(call: Call, operation: GrantOperation, done: Respond): void {
  const { app, client, name, args } = call;
  const [{ service }, { id }] = [app, operation];
  const obstacle = operation.type === 'grant' ? historyProblem(service, name, id) : null;
  const mayStore = obstacle === null && service.keyUsage < MAX_KEY_USAGE_FOR_CREDITS;
  // The entry may be that of a revocation, which a grant must not replace here either.
  const key = mayStore
    ? grantKey(id)
    : { ...grantKey(id), mustExist: true as const, mustBeRetry: obstacle !== null };
  client.limit(app)(operationRequest(name, noted(operation, args), key), (result) => {
    const reply = result.type === 'applied' ? onlyReply(result.replies) : result;
    const isNew = lacksKey(result) || (reply.type === 'applied' && reply.result.grant === undefined);
    const isRuledOut = obstacle !== null && isNew;
    app.metrics.http.credits[operation.type][
      isRuledOut ? 'refused' : (outcomeOf(result) as keyof Outcomes)
    ] += 1;
    if (isRuledOut) return done(withOutcome(obstacle, 'refused'));
    audit(call, operation, reply);
    // The grant was committed against this node's assignment, so that is current.
    const isGranted =
      operation.type === 'grant' && reply.type === 'applied' && reply.result.type === 'counted';
    const warning = isGranted ? grantWarning(service, name, service.peek(name)?.assignment) : null;
    // Most grants come from webhooks, whose responses nobody reads.
    if (warning !== null)
      app.log('warn', 'credits cannot be spent', { counter: name, grant: id, advice: warning });
    const response =
      reply.type === 'applied'
        ? grantResponse(name, id, service, reply, warning)
        : reply.type === 'key error'
          ? keyProblem(reply.error, service.keyTime)
          : failureResponse(service.self, reply);
    done(withOutcome(response, promisedOutcome(result, true)));
  });
}

/** Like `auditWrites`, for the operations on entries. */
function audit(
  { app: { log }, client, name }: Call,
  operation: GrantOperation,
  reply: AppliedReply | Unavailable | Unknown,
): void {
  const applied = reply.type === 'applied' && reply.result.type === 'counted' ? reply : null;
  if (applied === null && reply.type !== 'unknown') return;
  const outcome = applied === null ? 'unknown' : applied.isReplay ? 'replayed' : 'applied';
  const fields = { counter: name, token: tokenOf(client), outcome, grant: operation.id };
  const grant = applied?.result.grant;
  if (operation.type === 'revoke')
    log('info', 'credits revoked', { ...fields, amount: grant?.taken?.toString() });
  else {
    const { amount, expires } = grant ?? operation;
    const time = expires === 'period-end' ? expires : expiryJson(expires);
    log('info', 'credits granted', { ...fields, amount: `${amount}`, expires: time });
  }
}

function grantResponse(
  name: string,
  id: string,
  { self }: NodeService,
  reply: SuccessfulReply,
  warning: string | null,
): HttpResponse {
  const { result, time, isReplay } = reply;
  if (result.type !== 'counted') {
    const [code, reason] = admissionFailure(result) ?? grantFailure(quote(id), result, time);
    const first = code === 'grant-mismatch' && result.grant && { amount: `${result.grant.amount}` };
    return problem(code, `${reason}; this request changed nothing`, byNode(self), { name, id, ...first });
  }
  const { amount, expires, taken } = result.grant as GrantReport;
  const json = {
    name,
    id,
    amount: `${amount}`,
    expires: expiryJson(expires),
    revoked: taken === null ? null : `${taken}`,
    left: `${creditsLeft(result.value.account, time)}`,
    ...(warning !== null && { warning }),
  };
  const response = jsonResponse(json, byNode(self));
  return isReplay ? replayed(response) : response;
}

function grantFailure(id: string, { type, grant }: Rejected, now: number): readonly [ErrorCode, string] {
  if (type === 'grant expired')
    return ['grant-expired', `expires must be after the cluster's time, ${new Date(now).toISOString()}`];
  if (type === 'too many grants')
    return ['too-many-grants', `this counter already has ${MAX_GRANTS} grants with something left`];
  return [
    'grant-mismatch',
    `the ID ${id} was already used for a grant of ${grant?.amount ?? 'another amount'}`,
  ];
}
