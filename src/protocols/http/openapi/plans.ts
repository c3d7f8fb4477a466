import { MAX_OVERRIDES } from '../../../base/limits.ts';
import { POLICY_MODES } from '../../../counter/limits/policy.ts';
import { counterDocs, idempotency, KEY_LOST, WRITE_ERRORS } from './counters.ts';
import { BILL, errorResponse, type Header, NAME, NEXT, object, schema, success, TEXT } from './parts.ts';

const PLAN = {
  schema: schema('Plan'),
  json: {
    name: 'api:acme',
    policy: 'api',
    mode: 'enforce',
    plan: 'pro',
    assignment: { plan: 'pro' },
    overrides: [],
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
      description: `The subscription has a higher revision (\`plan-superseded\`), or the counter has ${MAX_OVERRIDES} other overrides (\`too-many-overrides\`), and nothing was changed. Otherwise: ${KEY_LOST.description}`,
    },
  },
};

const set = {
  ...WRITE,
  operationId: 'setPlan',
  description:
    "Replaces the whole subscription. The counter's usage, its credits and its overrides stay. Requires the `assign` permission.",
  requestBody: {
    content: {
      'application/json': {
        schema: schema('Subscription'),
        example: { plan: 'pro', anchor: '2027-03-15T18:30:00Z' },
      },
    },
  },
};

const clear = {
  ...WRITE,
  operationId: 'clearPlan',
  description:
    "Returns the counter to its policy's default plan, if there is one. Its `zone`, its `anchor`, its `revision` and its overrides " +
    'stay. Requires the `assign` permission.',
};

const ID = {
  name: 'id',
  in: 'path',
  required: true,
  description:
    "The override's ID, which the client chooses: up to 64 letters, digits, dots, hyphens and underscores.",
  schema: { ...TEXT, minLength: 1, maxLength: 64 },
  example: 'abuse',
};

const override = {
  ...WRITE,
  operationId: 'setOverride',
  description:
    'Adds an override, or replaces the one with this ID. No change of subscription affects it. Requires the `assign` permission.',
  parameters: [ID, ...idempotency],
  requestBody: {
    content: { 'application/json': { schema: schema('Override'), example: { cap: { rate: '1/1s' } } } },
  },
};

const endOverride = {
  ...WRITE,
  operationId: 'endOverride',
  description: 'Succeeds even if there is no such override. Requires the `assign` permission.',
  parameters: [ID, ...idempotency],
};

const read = {
  operationId: 'readPlan',
  description:
    'Returns the subscription as `assignment`, the live overrides, and the bounds that are in effect. The read is linearizable.',
  responses: {
    200: success("The counter's plan.", { ...PLAN, headers: ['Counter-Node'] }),
    404: noPolicy([]),
    503: errorResponse(
      'unavailable',
      "Too few nodes replied in time, or this node's policies cannot resolve the subscription (`plan-unknown`).",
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
  assignment: { oneOf: [schema('Subscription'), { type: 'null' }] },
  overrides: schema('Overrides'),
  bill: BILL,
  history: { type: ['integer', 'null'], description: "The policy's `history`." },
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
      json: { counters: [{ ...ACME, history: null }], next: null },
      schema: object({ counters: { type: 'array', items: CUSTOMER }, next: NEXT }),
    }),
  },
};

export const planDocs = { set, read, clear, override, endOverride, list };
