import type { Parameter } from '../query.ts';
import type { RouteDocs } from '../route.ts';
import { LIMITS, NOTICES, SLOT } from './counters.ts';
import { errorResponse, schema, success, TEXT } from './parts.ts';

const listOf = (parameters: readonly Parameter[]) =>
  parameters.map(({ name, description }) => `- \`${name}\`: ${description}`).join('\n');

const options = (parameters: readonly Parameter[]) => ({
  name: 'Quorate-Limit',
  in: 'header',
  required: true,
  description: `The options, in the syntax of a query string. A counter without a policy requires \`limit\` or \`rate\`.

${listOf(parameters)}`,
  schema: TEXT,
  example: 'limit=100/1m&key=X-Api-Key',
});

const overload = (parameters: readonly Parameter[]) => ({
  name: 'Quorate-Overload',
  in: 'header',
  description: `Replaces the 503 of an overloaded node, for gateways that fail over by status.

${listOf(parameters)}`,
  schema: TEXT,
  example: 'cluster=529',
});

const token = {
  name: 'Quorate-Token',
  in: 'header',
  description:
    "The gateway's token, if the node runs with `--tokens`. `Authorization` belongs to the end user.",
  schema: TEXT,
  example: 'quorate_Yx0Vb',
};

/** Why a request was rejected, in the `reason` of the problem. */
export const REASONS = ['quota-exceeded', 'rate-limited', 'blocked', 'no-plan', 'uncountable'] as const;

const DENIED = [
  'Retry-After?',
  'X-Should-Retry?',
  'Counter-Outcome?',
  'Counter-Over-Limit?',
  'Idempotent-Replayed?',
  ...LIMITS,
] as const;

const check = {
  operationId: 'checkLimit',
  description:
    'The forward-auth endpoint for nginx, Caddy, Traefik and Envoy. Adds the cost to the counter if its limits allow it. ' +
    'Every method has this effect, and further path segments, the query, the body and `Idempotency-Key` are ignored. ' +
    'Without a policy, the counter expires once it is idle and its limits have reset.',
  responses: {
    200: success('Forward the request. It was counted, or its cost is 0.', {
      headers: [
        'Counter-Outcome',
        'Counter-Slot?',
        'Counter-Consistency?',
        'Counter-Node?',
        'Counter-TTL-Ms?',
        'Counter-Held?',
        'Counter-Exists?',
        'Hold-Status?',
        'Hold-TTL-Ms?',
        'Counter-Unreachable?',
        'Idempotent-Replayed?',
        ...LIMITS,
        ...NOTICES,
      ],
      more: { 'text/plain': { schema: TEXT, example: '5' } },
      json: { name: 'api/anonymous', value: '5', held: '0', slot: SLOT, applied: '1' },
      schema: {
        anyOf: [schema('Value'), schema('Hold')],
      },
    }),
    400: errorResponse(
      'bad-request',
      'Quorate-Limit is missing or invalid, the address is not an IP address, or there are several keys. Nothing was changed.',
      'Quorate-Limit requires limit or rate, like limit=100/1m; nothing was changed',
    ),
    403: errorResponse(
      'not-allowed',
      'The token is missing, invalid or lacks permission, or a browser used a host name that is not allowed. With ' +
        '`status=403`, it also replaces 429 (`rate-limited`).',
      'the gateway must send a valid token in the Quorate-Token header; nothing was changed',
      { headers: DENIED },
    ),
    429: errorResponse(
      'rate-limited',
      'The request is over the limit, is blocked, has no plan, has an invalid ID, or cannot be counted for a reason that the node logs. It is not charged, even under a `soft` policy. ' +
        `\`reason\` is one of ${REASONS.map((one) => `\`${one}\``).join(', ')}.`,
      'rate limit exceeded',
      { headers: DENIED },
    ),
    503: errorResponse(
      'limit-unavailable',
      'This node cannot check the limit, for example because it has no majority. Try another one. `Quorate-Overload` can change this status.',
      'the rate limit cannot be checked right now',
      { headers: ['Counter-Outcome?', 'Retry-After', 'Quorate-Overloaded?', 'Quorate-Cause?'] },
    ),
    520: errorResponse(
      'outcome-unknown',
      'An internal error; please report it.',
      'internal error; it is unknown whether the request took effect',
    ),
  },
};

/** `parameters` are those of Quorate-Limit, and `statuses` those of Quorate-Overload. */
export function gatewayDocs(parameters: readonly Parameter[], statuses: readonly Parameter[]): RouteDocs {
  return { ...check, parameters: [options(parameters), overload(statuses), token] };
}
