/** The OpenAPI description of `POST /counters/batch`. */
import { MAX_BATCHED_REQUESTS, MAX_BATCHED_REQUESTS_BODY, MAX_KEY_BYTES } from '../../../base/limits.ts';
import { DURATION_SCHEMA } from '../../../counter/policy/syntax.ts';
import { fieldsOf, headersOf, TEXT } from './parts.ts';

const request = fieldsOf(
  {
    method: { enum: ['GET', 'POST', 'PUT', 'DELETE'] },
    path: { ...TEXT, description: 'The path and the query, percent-encoded.' },
  },
  [],
  {
    body: { ...TEXT, description: 'The body, such as an amount.' },
    key: {
      ...TEXT,
      description: `The \`Idempotency-Key\`, without quotes: 1 to ${MAX_KEY_BYTES} bytes of UTF-8.`,
    },
    sequence: { ...TEXT, description: 'The `Idempotency-Sequence`.' },
    retention: { ...DURATION_SCHEMA, description: 'The `Idempotency-TTL`.' },
  },
);

export const BATCH_DOCS = {
  operationId: 'batch',
  description:
    'Serves independent requests for single counters, and all-or-nothing requests, as if each had been sent alone with the same token, in no particular ' +
    'order. Each has its own idempotency key, permission check and response. Watches, lists, details, usage and the ' +
    '`PUT` of a plan or an override cannot be in a batch.',
  requestBody: {
    description: `1 to ${MAX_BATCHED_REQUESTS} requests in up to ${MAX_BATCHED_REQUESTS_BODY} bytes.`,
    content: {
      'application/json': {
        schema: fieldsOf(
          { requests: { type: 'array', minItems: 1, maxItems: MAX_BATCHED_REQUESTS, items: request } },
          [],
        ),
        example: {
          requests: [
            { method: 'POST', path: '/counter/apples?max=100', body: '5', key: 'order-7' },
            { method: 'GET', path: '/counter/pears/quota?limit=10/day' },
          ],
        },
      },
    },
  },
  responses: {
    200: {
      description:
        'One line per request, as soon as it is complete, with its `index`, its `status`, the `outcome` of a write, its ' +
        '`headers` and its JSON `body`. The outcome of a write whose line never arrives is unknown.',
      headers: {
        ...headersOf(['Quorate-Leader?', 'Quorate-Distance-Ms?']),
        'X-Accel-Buffering': {
          description: 'Tells nginx to pass on each line at once.',
          required: true,
          schema: { const: 'no' },
        },
      },
      content: {
        'application/x-ndjson': {
          schema: TEXT,
          example:
            '{"index":0,"status":200,"outcome":"counted","headers":{},"body":{"name":"apples","value":"5"}}\n',
        },
      },
    },
  },
};
