import { POLICY_MODES } from '../../counter/limits/policy.ts';
import { counterDocs, idempotency, KEY_LOST, WRITE_ERRORS } from './counters.ts';
import { BILL, errorResponse, type Header, NAME, NEXT, object, schema, success } from './parts.ts';

const PLAN = {
  schema: schema('Plan'),
  json: {
    name: 'api:acme',
    policy: 'api',
    mode: 'enforce',
    plan: 'pro',
    assignment: { plan: 'pro' },
    bounds: { limit: ['1000000/month'], expire: 'never' },
    bill: null,
  },
};

function noPolicy(headers: readonly Header[]) {
  const detail = 'no policy on this node matches "apples"';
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
    409: {
      ...KEY_LOST,
      description: `The assignment has a higher revision (\`plan-superseded\`), and nothing was changed. Otherwise: ${KEY_LOST.description}`,
    },
  },
};

const PATCH = { schema: schema('AssignmentPatch'), example: { plan: 'pro' } };

const update = {
  ...WRITE,
  operationId: 'updatePlan',
  description:
    "Atomically merges the fields into the counter's assignment. With `until`, the change is temporary, and the previous " +
    'assignment is kept as `then`, but a new `zone` or `anchor` lasts. Without it, the change applies both before and after a ' +
    'stored `until`. While a change of `plan` or `blocked` is pending, a patch with other fields and a different `until` gets ' +
    '400, unless it or its `then` has that field. Requires the `assign` permission.',
  requestBody: { content: { 'application/merge-patch+json': PATCH, 'application/json': PATCH } },
};

const set = {
  ...WRITE,
  operationId: 'setPlan',
  description:
    "Replaces the counter's whole assignment, and keeps its usage and its revision. Requires the `assign` permission.",
  requestBody: {
    content: { 'application/json': { schema: schema('Assignment'), example: { plan: 'pro', anchor: 15 } } },
  },
};

const clear = {
  ...WRITE,
  operationId: 'clearPlan',
  description:
    "Returns the counter to its policy's default plan, if there is one, and keeps its revision. Requires the `assign` permission.",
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

const OPTIONAL_TEXT = { type: ['string', 'null'] };

const CUSTOMER = object({
  name: NAME,
  policy: OPTIONAL_TEXT,
  mode: { enum: [...POLICY_MODES, null] },
  plan: OPTIONAL_TEXT,
  assignment: { oneOf: [schema('Assignment'), { type: 'null' }] },
  bill: BILL,
});

const { bounds: _, ...ACME } = PLAN.json;

const list = {
  operationId: 'listPlans',
  description:
    "Returns the counters that exist or have an assignment, history or credits, by name in byte order, from this node's local state. A page can be short or empty, so continue until `next` is null.",
  responses: {
    ...counterDocs.list.responses,
    200: success('A page of counters.', {
      headers: ['Counter-Consistency'],
      json: { counters: [ACME], next: null },
      schema: object({ counters: { type: 'array', items: CUSTOMER }, next: NEXT }),
    }),
  },
};

export const planDocs = { update, set, read, clear, list };
