/** The routes of a counter's assignment: its plan and overrides under a policy. See docs/policies.md. */

import type { SuccessfulReply } from '../../api/execute.ts';
import { promisedOutcome } from '../../api/outcome.ts';
import { accountRead } from '../../api/policies.ts';
import type { NodeService } from '../../api/service.ts';
import { assignablePolicy } from '../../api/shadow.ts';
import type { Assignment, Policy } from '../../counter/limits/policy.ts';
import type { Assign } from '../../counter/ops/assign.ts';
import { MAX_INCREMENT_BODY } from '../../limits.ts';
import { quote } from '../../observe/quote.ts';
import { assignmentJson } from '../../policy/assignment.ts';
import { boundsJson } from '../../policy/bounds.ts';
import { clearing, patching, replacing } from '../../policy/change.ts';
import { planIn, revisionIn } from '../../policy/parsed-assignment.ts';
import { InvalidBounds } from '../../policy/syntax.ts';
import { invalid } from '../errors.ts';
import { expecting, parseObject, writeFormat } from '../json.ts';
import { planDocs } from '../openapi/plans.ts';
import type { Parameter } from '../query.ts';
import { type HttpResponse, jsonResponse, problem, type Respond, withOutcome } from '../response.ts';
import type { Call, KoaRoute, Route } from '../route.ts';
import { textOf } from '../wire/body.ts';
import { keyOf } from './keys.ts';
import { operationRequest, writeResponse } from './operations.ts';
import { REVISION } from './parameters.ts';
import { byNode, failureResponse, planUnknownResponse } from './values.ts';

const EXAMPLE = '{"plan": "pro", "anchor": 15}';
const SHARED = { path: '/counter/{name}/plan', form: 'json' } as const;

const PLAN_REVISION: Parameter<number> = {
  ...REVISION,
  description: 'Rejects the request if the assignment has a higher `revision`, and otherwise replaces that.',
};

/** A route whose body is JSON, whatever its Content-Type says. */
export function withBody(change: (policy: Policy, json: unknown, call: Call) => Assign) {
  const handle: KoaRoute['handle'] = (call, _, body) => {
    const json = parseObject('the body', textOf(body, expecting(EXAMPLE)), writeFormat(EXAMPLE));
    return new Promise((done) => assign(call, (policy) => change(policy, json, call), done));
  };
  return { ...SHARED, permission: 'assign', maxBody: () => MAX_INCREMENT_BODY, handle } as const;
}

export const planRoutes: readonly Route[] = [
  { ...withBody(patching), method: 'PATCH', summary: 'Change a plan or overrides', docs: planDocs.update },
  { ...withBody(replacing), method: 'PUT', summary: 'Replace a plan and overrides', docs: planDocs.set },
  {
    ...SHARED,
    method: 'GET',
    summary: "Read a counter's plan",
    permission: 'read',
    docs: planDocs.read,
    serve: readPlan,
  },
  {
    ...SHARED,
    method: 'DELETE',
    summary: "Clear a counter's assignment",
    permission: 'assign',
    parameters: [PLAN_REVISION],
    docs: planDocs.clear,
    serve: (call, done) =>
      assign(call, (policy) => clearing(policy, call.args.get(PLAN_REVISION) ?? undefined), done),
  },
];

/** What applies to the counter `name` at `now`, a Unix time in milliseconds. */
export function planJson(name: string, policy: Policy, assignment: Assignment, now: number) {
  const plan = policy.resolve(assignment, now);
  return {
    name,
    policy: policy.name,
    mode: policy.mode,
    plan: plan.name,
    assignment: assignmentJson(assignment),
    bounds: boundsJson(plan.bounds),
    bill: policy.billingUnit,
  };
}

/** An item of `GET /plans`. It doesn't resolve the bounds, which would flush the cache of plans. */
export function planEntryOf({ policies, now }: NodeService, name: string, assignment: Assignment) {
  const policy = policies?.match(name) ?? policies?.matchShadow(name);
  return {
    name,
    policy: policy?.name ?? null,
    mode: policy?.mode ?? null,
    plan: policy?.planName(assignment, now) ?? planIn(assignment, now) ?? null,
    assignment: assignmentJson(assignment),
    bill: policy?.billingUnit ?? null,
  };
}

export type PlanEntry = ReturnType<typeof planEntryOf>;

function noPolicy(name: string): HttpResponse {
  return problem('no-policy', `no policy on this node matches ${quote(name)}; nothing was changed`);
}

function readPlan({ app, client, name }: Call, done: Respond): void {
  const { service } = app;
  const policy = assignablePolicy(service, name);
  if (policy === null) return void done(noPolicy(name));
  client.limit(app)(accountRead(name, service), (result) => {
    if (result.type !== 'read') return done(failureResponse(service.self, result));
    const { assignment } = result.state;
    const isUnknown = policy.resolve(assignment, result.time).bounds.mode === 'plan unknown';
    done(
      isUnknown
        ? planUnknownResponse(service, assignment)
        : jsonResponse(planJson(name, policy, assignment, result.time), byNode(service.self)),
    );
  });
}

function assign({ app, client, raw, name }: Call, change: (policy: Policy) => Assign, done: Respond): void {
  const { service } = app;
  const key = keyOf(raw.fields.headers, service);
  // An earlier attempt with the key may have succeeded under other policies.
  const reject = (error: HttpResponse) => done(withOutcome(error, key === null ? 'not-counted' : 'unknown'));
  const policy = assignablePolicy(service, name);
  if (policy === null) return void reject(noPolicy(name));
  let operation: Assign;
  try {
    operation = change(policy);
  } catch (error) {
    if (!(error instanceof InvalidBounds)) throw error;
    return void reject(invalid(error.message).response);
  }
  client.limit(app)(operationRequest(name, operation, key), (result) => {
    const response = writeResponse(name, service, operation, result, (_name, _node, _operation, reply) =>
      changeResponse(name, service, policy, operation, reply),
    );
    done(withOutcome(response, promisedOutcome(result, key !== null)));
  });
}

/** The result says what happened. The verdict is that of this attempt, so for a replay it may be another. */
function changeResponse(
  name: string,
  { self, now }: NodeService,
  policy: Policy,
  { change }: Assign,
  { result, verdict, isReplay }: SuccessfulReply,
): HttpResponse {
  if (verdict === undefined) throw new TypeError('the reply to a change of assignment must have a verdict');
  if (result.type === 'counted') {
    // Keys don't store assignments, so the replay of a patch shows the current one.
    const isKnown = verdict.type === 'changed' && !(isReplay && change?.patch);
    return jsonResponse(
      planJson(name, policy, isKnown ? verdict.assignment : verdict.before, now),
      byNode(self),
    );
  }
  if (result.type === 'not met') {
    const reason =
      verdict.type === 'invalid' ? verdict.reason : 'the first attempt with this key was invalid';
    return problem('bad-request', `${reason}; nothing was changed`);
  }
  const revision = revisionIn(verdict.before);
  const detail = `the assignment has a higher revision${revision ? `, ${revision}` : ''}; nothing was changed`;
  return problem('plan-superseded', detail, {}, { name, revision });
}
