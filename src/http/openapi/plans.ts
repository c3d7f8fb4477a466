import { idempotency, KEY_LOST, WRITE_ERRORS } from './counters.ts';
import { errorResponse, type Header, schema, success } from './parts.ts';

const PLAN = {
  schema: schema('Plan'),
  json: {
    name: 'api:acme',
    policy: 'api',
    mode: 'enforce',
    plan: 'pro',
    assignment: { plan: 'pro' },
    bounds: { limit: ['1000000/month'], expire: 'never' },
  },
};

function noPolicy(headers: readonly Header[]) {
  const detail = 'no policy on this node matches "apples"; nothing was changed';
  return errorResponse('no-policy', 'The counter has no policy.', detail, { headers });
}

const WRITE = {
  parameters: idempotency,
  responses: {
    ...WRITE_ERRORS,
    200: success('The change applies to every write that starts from now on, at any node.', {
      ...PLAN,
      headers: ['Counter-Outcome', 'Counter-Node', 'Idempotent-Replayed?'],
    }),
    404: noPolicy(['Counter-Outcome']),
    409: KEY_LOST,
  },
};

const set = {
  ...WRITE,
  operationId: 'setPlan',
  description:
    "Replaces the counter's whole assignment, and keeps its usage. Requires the `assign` permission.",
  requestBody: {
    content: { 'application/json': { schema: schema('Assignment'), example: { plan: 'pro', anchor: 15 } } },
  },
};

const clear = {
  ...WRITE,
  operationId: 'clearPlan',
  description:
    "Returns the counter to its policy's default plan, if there is one. Requires the `assign` permission.",
};

const read = {
  operationId: 'readPlan',
  description: 'Returns the assignment and the bounds that are in effect. The read is linearizable.',
  responses: {
    200: success("The counter's plan.", { ...PLAN, headers: ['Counter-Node'] }),
    404: noPolicy([]),
    503: errorResponse(
      'unavailable',
      "Too few nodes replied in time, or this node's policies cannot resolve the assignment (`plan-unknown`).",
      'too few nodes responded in time; no response from 10.0.0.2, 10.0.0.3',
      { headers: ['Counter-Node?', 'Retry-After'] },
    ),
  },
};

export const planDocs = { set, read, clear };
