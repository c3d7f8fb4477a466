/** The routes of a counter's assignment: its plan and overrides under a policy. See docs/policies.md. */

import { promisedOutcome } from '../../api/outcome.ts';
import type { NodeService } from '../../api/service.ts';
import { assignablePolicy } from '../../api/shadow.ts';
import { type Assignment, NO_ASSIGNMENT, type Policy } from '../../counter/limits/policy.ts';
import { MAX_INCREMENT_BODY } from '../../limits.ts';
import { quote } from '../../observe/quote.ts';
import { assignmentJson, assignmentOf } from '../../policy/assignment.ts';
import { boundsJson } from '../../policy/bounds.ts';
import { planIn } from '../../policy/parsed-assignment.ts';
import { InvalidBounds } from '../../policy/syntax.ts';
import { invalid } from '../errors.ts';
import { expecting, type JsonObject, parseObject, writeFormat } from '../json.ts';
import { planDocs } from '../openapi/plans.ts';
import { type HttpResponse, jsonResponse, problem, type Respond, withOutcome } from '../response.ts';
import type { Call, Route } from '../route.ts';
import { textOf } from '../wire/body.ts';
import { keyOf } from './keys.ts';
import { operationRequest, writeResponse } from './operations.ts';
import { byNode, failureResponse, planUnknownResponse } from './values.ts';

const EXAMPLE = '{"plan": "pro", "anchor": 15}';
const SHARED = { path: '/counter/{name}/plan', form: 'json' } as const;

export const planRoutes: readonly Route[] = [
  {
    ...SHARED,
    method: 'PUT',
    summary: 'Assign a plan and overrides',
    permission: 'assign',
    maxBody: () => MAX_INCREMENT_BODY,
    docs: planDocs.set,
    handle(call, _, body) {
      const fields = parseObject('the body', textOf(body, expecting(EXAMPLE)), writeFormat(EXAMPLE));
      return new Promise((done) => assign(call, fields, done));
    },
  },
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
    docs: planDocs.clear,
    serve: (call, done) => assign(call, null, done),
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
  };
}

/** An item of `GET /plans`. It doesn't resolve the bounds, which would flush the cache of plans. */
export function customerOf({ policies }: NodeService, name: string, assignment: Assignment) {
  const policy = policies?.match(name) ?? policies?.matchShadow(name);
  return {
    name,
    policy: policy?.name ?? null,
    mode: policy?.mode ?? null,
    plan: policy?.planName(assignment) ?? planIn(assignment) ?? null,
    assignment: assignmentJson(assignment),
  };
}

export type Customer = ReturnType<typeof customerOf>;

function noPolicy(name: string): HttpResponse {
  return problem('no-policy', `no policy on this node matches ${quote(name)}; nothing was changed`);
}

function readPlan({ app, client, name }: Call, done: Respond): void {
  const { service } = app;
  const policy = assignablePolicy(service, name);
  if (policy === null) return void done(noPolicy(name));
  client.limit(app)({ type: 'linearizable read', counter: name, all: false }, (result) => {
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

/** Replaces the assignment, or clears it if `fields` is null. */
function assign({ app, client, raw, name }: Call, fields: JsonObject | null, done: Respond): void {
  const { service } = app;
  const key = keyOf(raw.fields.headers, service);
  // An earlier attempt with the key may have succeeded under other policies.
  const reject = (error: HttpResponse) => done(withOutcome(error, key === null ? 'not-counted' : 'unknown'));
  const policy = assignablePolicy(service, name);
  if (policy === null) return void reject(noPolicy(name));
  let assignment = NO_ASSIGNMENT;
  try {
    if (fields !== null) assignment = assignmentOf(policy, fields);
  } catch (error) {
    if (!(error instanceof InvalidBounds)) throw error;
    return void reject(invalid(error.message).response);
  }
  const operation = { type: 'assign', assignment } as const;
  const present = () => jsonResponse(planJson(name, policy, assignment, service.now), byNode(service.self));
  client.limit(app)(operationRequest(name, operation, key), (result) => {
    const response = writeResponse(name, service, operation, result, present);
    done(withOutcome(response, promisedOutcome(result, key !== null)));
  });
}
