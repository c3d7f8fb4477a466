/** The OpenAPI paths for counters: single ones, batches and lists. */

import { CALENDAR_UNITS } from '../../counter/calendar.ts';
import {
  COUNTERS_PER_BATCH,
  COUNTERS_PER_LIST,
  MAX_DIGITS,
  MAX_IMPORT_BODY,
  MAX_INCREMENT_BODY,
  MAX_KEY_BYTES,
  MAX_LIMITS,
  MAX_NAME_BYTES,
  MAX_OPERATION_DIGITS,
  MAX_RETENTION_MS,
  MAX_WATCHERS,
  MAX_WINDOW_MS,
  MIN_RETENTION_MS,
} from '../../limits.ts';
import { spanOf } from '../parameters.ts';
import { ALL_OR_NOTHING } from './all-or-nothing.ts';
import {
  answer,
  DIGITS,
  DURATION,
  errorResponse,
  fieldsOf,
  flag,
  type Header,
  NAME,
  object,
  query,
  READ,
  REPLAYED,
  schema,
  TEXT,
  textContent,
  WITH_BODY,
  WITH_PERMISSION,
} from './parts.ts';

export const name = {
  name: 'name',
  in: 'path',
  required: true,
  description: `The counter's name: 1 to ${MAX_NAME_BYTES} bytes of UTF-8, percent-encoded. Encode a slash as \`%2F\`.`,
  schema: NAME,
  example: 'apples',
};

const idempotencyKey = {
  name: 'Idempotency-Key',
  in: 'header',
  description:
    'Makes the request safe to retry: it is applied at most once, and a retry gets the original response, even if ' +
    `that was a rejection. The key is any text of 1 to ${MAX_KEY_BYTES} bytes, optionally in double quotes. The ` +
    `counter remembers it for ${MAX_RETENTION_MS / 3_600_000} hours, or for the node's \`--key-retention\`. A key of ` +
    'the form `UUIDv7/NUMBER` is a sequence, which takes the space of one key: wait for each response before you ' +
    'send the next number, and switch to a new UUID within an hour. `X-Idempotency-Key` is an alias.',
  schema: { type: 'string', minLength: 1 },
  example: 'order-1234',
};

export const idempotencyTtl = {
  name: 'Idempotency-TTL',
  in: 'header',
  description:
    `Asks the cluster to remember the key or the hold for a shorter time, at least \`${spanOf(MIN_RETENTION_MS)}\`. ` +
    "A duration above the node's `--key-retention` is capped. It has no effect on a sequence.",
  schema: { type: 'string', pattern: `^${DURATION}$` },
  example: '10m',
};

const idempotency = [idempotencyKey, idempotencyTtl];

const BOUND = { type: 'string', pattern: `^[+-]?[0-9]{1,${MAX_OPERATION_DIGITS}}$` };
const AMOUNT = `[0-9]{1,${MAX_OPERATION_DIGITS}}`;
const MAX_DURATION = `${MAX_WINDOW_MS / 86_400_000}d`;

const expire = query(
  'expire',
  `Resets the TTL to this duration, at most \`${MAX_DURATION}\`, or removes it with \`never\`. The counter also ` +
    'stays until its limits have reset and its holds have ended. A rejected request sets the TTL only if the ' +
    'counter has none. Cannot be combined with `window`.',
  { type: 'string', pattern: `^(${DURATION}|never)$` },
  '10m',
);

export const bounds = [
  query(
    'min',
    'Rejects the request if the result would be below this value. Required for a negative amount.',
    BOUND,
    '0',
  ),
  query('max', 'Rejects the request if the result would be above this value.', BOUND, '300'),
  query(
    'window',
    `Resets the counter to 0 this long after its first write. At most \`${MAX_DURATION}\`, and no shorter ` +
      'than any `limit`. If the counter is full and has no TTL, a rejected request also starts the ' +
      'window.',
    { type: 'string', pattern: `^${DURATION}$` },
    '30d',
  ),
  // API explorers fill in every example, and `expire` can't be combined with `window`.
  { ...expire, example: undefined },
  query(
    'limit',
    'A rate limit: the maximum amount that may be added per window or per calendar period. Repeat it for up to ' +
      `${MAX_LIMITS} limits, including \`rate\`, with different windows. The request must fit within all of them.`,
    {
      type: 'array',
      maxItems: MAX_LIMITS,
      items: { type: 'string', pattern: `^${AMOUNT}/(${DURATION}|${CALENDAR_UNITS.join('|')})$` },
    },
    ['100/60s', '5000/week'],
  ),
  query(
    'zone',
    'The IANA time zone of the calendar limits.',
    { type: 'string', default: 'UTC' },
    'Europe/Berlin',
  ),
  query(
    'anchor',
    'The day on which a period starts: 1 to 31 for a monthly limit, where a shorter month uses its last day, and ' +
      '`mon` to `sun` for a weekly limit. The defaults are 1 and `mon`.',
    {
      type: 'array',
      maxItems: 2,
      items: { type: 'string', pattern: '^(0?[1-9]|[12][0-9]|3[01]|mon|tue|wed|thu|fri|sat|sun)$' },
    },
    ['sun'],
  ),
  query(
    'rate',
    'A token bucket that gains this many tokens per duration. The amount is taken from it, and must not be negative.',
    { type: 'string', pattern: `^${AMOUNT}/${DURATION}$` },
    '10/1s',
  ),
  query(
    'burst',
    'The capacity of the token bucket, at least 1. Defaults to the number of tokens in `rate`.',
    { type: 'string', pattern: `^${AMOUNT}$` },
    '20',
  ),
];

const saturate = flag(
  'saturate',
  'Clamps the result to `min` or `max` instead of rejecting the request. Takes no value.',
  { const: '' },
);

/** The body of a write: JSON, or only the integer. */
export function integerBody(schema: object, example: object) {
  return {
    required: true,
    description:
      `A JSON object or a plain integer, of up to ${MAX_INCREMENT_BODY} bytes. The \`Content-Type\` is ignored, and a ` +
      'plain integer gets a plain integer in response. Pass each option as a field or as a query parameter, not both.',
    content: { 'application/json': { schema, example }, 'text/plain': textContent('5') },
  };
}

export const SLOT = 'a1a1a0-7015d3df-a1';
const VALUE = {
  json: { name: 'apples', value: '5', held: '0', slot: SLOT },
  schema: schema('Value'),
};
const COUNTED: readonly Header[] = [
  'Counter-Outcome',
  'Counter-Slot',
  'Counter-Consistency',
  'Counter-Node',
  'Idempotent-Replayed?',
];
const STATE: readonly Header[] = ['Counter-TTL-Ms?', 'Counter-Exists?', 'Counter-Held?'];
export const LIMITS: readonly Header[] = ['RateLimit-Policy?', 'RateLimit?'];

const KEY_FIELDS = { time: '2026-01-31T12:00:00.000Z' };

/** The error responses that all writes share. */
export const WRITE_ERRORS = {
  400: errorResponse(
    'bad-request',
    'The request is malformed, and the body explains why. Nothing was changed.',
    'max must be an integer in decimal digits, like 42 or -42; got "x"; nothing was changed',
    { headers: ['Counter-Outcome'] },
  ),
  422: errorResponse(
    'key-reused',
    'The Idempotency-Key was already used for a different operation or amount, so the outcome is `unknown`.',
    'this Idempotency-Key was already used for a different request, which may have been applied; this request changed nothing',
    { headers: ['Counter-Outcome'], fields: KEY_FIELDS },
  ),
  503: errorResponse(
    'unavailable',
    'The node cannot serve the request right now, and nothing was changed. With an Idempotency-Key the ' +
      'outcome is `unknown`, because an earlier attempt may have been applied, and the same goes for a hold. The code ' +
      'is `too-many-keys` if the cluster cannot store another key or hold, and `disk-full` if a node has no space for ' +
      'a new counter, key or hold.',
    'cannot reach a majority of the nodes, and this operation requires one',
    { headers: ['Counter-Outcome', 'Counter-Node?', 'Retry-After'] },
  ),
  520: errorResponse(
    'outcome-unknown',
    'The write may or may not have been applied. If it had an Idempotency-Key, retry it to get the result.',
    'the commit was not confirmed; the write may or may not have been applied',
    { headers: ['Counter-Outcome', 'Counter-Node?'] },
  ),
};

const LOST_KEY =
  'the Idempotency-Key is a sequence that is too old (`key-too-old`) or superseded (`key-superseded`)';

const add = {
  operationId: 'add',
  summary: 'Add to a counter',
  description:
    'Returns the value immediately after this increment. A plain increment, with no parameters and no ' +
    `idempotency key, must not be negative and may have up to ${MAX_DIGITS} digits. Any other may have ` +
    `up to ${MAX_OPERATION_DIGITS}.`,
  parameters: [...bounds, saturate, ...idempotency],
  requestBody: integerBody(fieldsOf({ amount: DIGITS }, [...bounds, saturate]), { amount: 5 }),
  responses: {
    ...WITH_BODY,
    ...WRITE_ERRORS,
    200: answer('The increment is committed: it is durable on a majority of the nodes.', {
      ...VALUE,
      headers: [...COUNTED, 'Counter-Applied?', 'Counter-TTL-Ms?', 'Counter-Held?', ...LIMITS],
    }),
    202: answer(
      'The increment is durable on this node, and will be applied exactly once when a majority is reachable.',
      {
        headers: ['Counter-Outcome', 'Counter-Node?'],
        json: { name: 'apples', outcome: 'recorded' },
        schema: schema('Recorded'),
      },
    ),
    409: errorResponse(
      'out-of-bounds',
      'The increment would violate a bound or a rate limit, and nothing was changed. If `Retry-After` ' +
        'is present, it may succeed later. This status is also returned, with outcome `unknown`, if ' +
        `${LOST_KEY}.`,
      'the value is 300: adding 5 would exceed max=300; nothing was changed',
      {
        headers: ['Counter-Outcome', 'Retry-After?', 'Idempotent-Replayed?', ...LIMITS],
        fields: { name: 'apples', value: '300', held: '0', max: '300' },
      },
    ),
  },
};

const setOptions = [
  query(
    'ttl',
    `The counter expires after this duration, at most \`${MAX_DURATION}\`. Without it, the counter never expires.`,
    { type: 'string', pattern: `^${DURATION}$` },
    '60s',
  ),
  query(
    'ifeq',
    'Compare-and-set: set the counter only if its value equals this integer. A counter that does not exist has the value 0.',
    BOUND,
    '0',
  ),
];

const set = {
  operationId: 'set',
  summary: 'Set a counter',
  description: `Atomically replaces the value and the TTL, and resets the windows of all limits, but keeps holds. Creates the counter if it
does not exist. The value may be negative and has up to ${MAX_OPERATION_DIGITS} digits.`,
  parameters: [...setOptions, ...idempotency],
  requestBody: integerBody(fieldsOf({ value: DIGITS }, setOptions), { value: 5 }),
  responses: {
    ...WITH_BODY,
    ...WRITE_ERRORS,
    200: answer('The new value, which is durable on a majority.', {
      ...VALUE,
      headers: [...COUNTED, 'Counter-TTL-Ms?', 'Counter-Held?'],
    }),
    409: errorResponse(
      'value-mismatch',
      'The value did not equal `ifeq`, and nothing was changed. This status is also returned, with outcome ' +
        `\`unknown\`, if ${LOST_KEY}.`,
      'the value is 7, not 5; nothing was changed',
      {
        headers: ['Counter-Outcome', 'Idempotent-Replayed?'],
        fields: { name: 'apples', value: '7', held: '0' },
      },
    ),
  },
};

const reset = {
  operationId: 'reset',
  summary: 'Delete a counter',
  description:
    'Resets the counter to 0, ends all its windows and holds, and returns the previous value. The counter is ' +
    'omitted from lists until it is written again.',
  parameters: idempotency,
  responses: {
    ...WITH_PERMISSION,
    ...WRITE_ERRORS,
    200: answer('The counter was deleted. The body is its previous value.', {
      ...VALUE,
      text: '5',
      headers: [...COUNTED, 'Counter-Exists?'],
    }),
    409: errorResponse(
      'key-superseded',
      `The write may or may not have been applied: ${LOST_KEY}.`,
      'this Idempotency-Key was superseded by a higher sequence number: it is unknown whether this request was applied',
      { headers: ['Counter-Outcome'], fields: KEY_FIELDS },
    ),
  },
};

export const BAD_READ = errorResponse(
  'bad-request',
  'The request is malformed, and the body explains why.',
  `in a counter's name % must be followed by two hex digits; got "%zz"`,
);

const read = (operationId: string) => ({
  operationId,
  summary: 'Read a counter locally',
  description:
    "Returns this node's copy of the value, which is fast but may be stale. An unknown counter reads as " +
    '0. With `Accept: text/event-stream`, the response is a stream of server-sent events: one for the ' +
    'current value, and one whenever it changes on this node. The event ID is the `Counter-Slot` token.',
  responses: {
    ...READ,
    200: answer('The value. An event stream has none of these headers.', {
      ...VALUE,
      text: '5',
      headers: ['Counter-Slot?', 'Counter-Consistency?', 'Counter-Node?', 'Counter-Stale?', ...STATE],
      more: { 'text/event-stream': { schema: TEXT, example: 'id: 1\ndata: 5\n\n' } },
    }),
    400: BAD_READ,
    503: errorResponse(
      'unavailable',
      `The node is not configured yet, or has reached its limit of ${MAX_WATCHERS} watchers.`,
      `this node reached its limit of ${MAX_WATCHERS} watchers; try another node`,
      { headers: ['Counter-Node?', 'Retry-After?'] },
    ),
  },
});

function noMajority(headers: readonly Header[]) {
  const detail = 'too few nodes responded in time; no response from 10.0.0.2, 10.0.0.3';
  return errorResponse('unavailable', 'Too few nodes replied in time.', detail, { headers });
}

const consistentRead = {
  operationId: 'readConsistently',
  summary: 'Read a counter linearizably',
  description: 'The value includes every write that any node acknowledged with 200 before the read started.',
  parameters: [
    query(
      'nodes',
      'Set to `all` to require a reply from every node instead of a majority.',
      { const: 'all' },
      'all',
    ),
  ],
  responses: {
    ...READ,
    200: answer('The value.', {
      ...VALUE,
      text: '5',
      headers: ['Counter-Slot', 'Counter-Consistency', 'Counter-Node?', 'Counter-Unreachable?', ...STATE],
    }),
    400: BAD_READ,
    503: noMajority(['Counter-Node?', 'Retry-After']),
  },
};

const quota = {
  operationId: 'readQuota',
  summary: 'Read the remaining quota',
  description:
    'Takes the parameters of an increment, and returns the largest amount that it could add now. The read is ' +
    'linearizable, spends nothing and starts no window. It requires `max`, `limit` or `rate`.',
  parameters: [...bounds, saturate],
  responses: {
    ...READ,
    200: answer('The remaining quota, which is never negative.', {
      text: '95',
      json: {
        ...VALUE.json,
        remaining: '95',
        limits: [{ policy: '1m', max: '100', used: '5', held: '0', remaining: '95', resetsInMs: 59_874 }],
      },
      schema: schema('Quota'),
      headers: [
        'Counter-Slot',
        'Counter-Consistency',
        'Counter-Node?',
        'Counter-Unreachable?',
        ...STATE,
        ...LIMITS,
      ],
    }),
    400: BAD_READ,
    503: noMajority(['Counter-Node?', 'Retry-After']),
  },
};

const NEXT = {
  type: ['string', 'null'],
  description: 'The `after` value for the next page, or null on the last page.',
};
const NAME_OR_EMPTY = { type: 'string', maxLength: MAX_NAME_BYTES };
const APPLES = { name: 'apples', value: '5' };
const PEARS = { name: 'pears', value: '7' };

function pageLimit(maximum: number) {
  const range = { type: 'integer', minimum: 1, maximum, default: maximum };
  return query('limit', 'The maximum number of counters per page.', range, 100);
}

const addMany = {
  operationId: 'addMany',
  summary: 'Add to many counters',
  description:
    'Without `all`, the request is a batch in which each counter has its own outcome. An Idempotency-Key applies to ' +
    'each counter separately, and amounts for the same counter, which must not have bounds, are then summed first. `Counter-Outcome` is ' +
    `the outcome shared by all counters, or \`unknown\` if they differ.\n\n${ALL_OR_NOTHING.description}`,
  parameters: [expire, ...ALL_OR_NOTHING.parameters, ...idempotency],
  requestBody: {
    required: true,
    description:
      `1 to ${COUNTERS_PER_BATCH} counters in up to ${MAX_IMPORT_BODY} bytes: a JSON object, or without \`all\`, a line ` +
      'of text or JSON for each. In text lines, names are percent-encoded. The `Content-Type` is ignored.',
    content: {
      'application/json': {
        schema: fieldsOf(
          {
            counters: {
              type: 'array',
              minItems: 1,
              maxItems: COUNTERS_PER_BATCH,
              items: fieldsOf({ name: NAME, amount: DIGITS }, [...bounds, saturate]),
              description: ALL_OR_NOTHING.counters,
            },
          },
          [expire, ...ALL_OR_NOTHING.parameters],
        ),
        example: {
          counters: [
            { name: 'user/7', amount: 40, limit: '1000/day' },
            { name: 'org/1', amount: 40, max: 100_000 },
          ],
        },
      },
      'text/plain': { schema: TEXT, example: 'apples 5\nshop%2Fpears 7\n' },
      'application/x-ndjson': { schema: TEXT, example: '{"name": "apples", "amount": "5"}\n' },
    },
  },
  responses: {
    ...WITH_BODY,
    200: answer(
      'One result per counter: the new value, or the outcome and the error. With `all`, every counter succeeded.',
      {
        headers: ['Counter-Outcome', 'Counter-Node?', 'Idempotent-Replayed?'],
        json: { counters: [{ name: 'apples', outcome: 'counted', value: '5', slot: SLOT }] },
        schema: object(
          {
            counters: { type: 'array', items: schema('BatchResult') },
          },
          { replayed: REPLAYED },
        ),
      },
    ),
    400: errorResponse(
      'bad-request',
      'A line, a field or a parameter is malformed. Nothing was changed.',
      'line 2: expected a name and a number, like "apples 5"; got "pears"; nothing was changed',
      { headers: ['Counter-Outcome'] },
    ),
    ...ALL_OR_NOTHING.responses,
  },
};

const prefix = query(
  'prefix',
  'Includes only counters whose names start with this prefix.',
  NAME_OR_EMPTY,
  'shop/',
);
const stale = flag(
  'stale',
  'Returns possibly stale data instead of 503 if the node has no majority or is catching up. Takes no value.',
  TEXT,
);

const list = {
  operationId: 'list',
  summary: 'List counters',
  description: "Returns this node's local values, sorted by name in byte order.",
  parameters: [
    prefix,
    query('after', 'Starts the page after this name.', NAME_OR_EMPTY, 'shop/apples'),
    pageLimit(COUNTERS_PER_LIST),
    {
      ...flag('sum', 'Responds like `GET /counters/sum` instead, but with a plain integer by default.', TEXT),
      example: undefined,
    },
    stale,
  ],
  responses: {
    ...READ,
    200: answer('A page of counters. As text, each is a line like `apples 5`.', {
      headers: ['Counter-Consistency', 'Link?'],
      json: { counters: [APPLES, PEARS], next: null },
      schema: object({ counters: { type: 'array', items: schema('Counter') }, next: NEXT }),
    }),
    400: errorResponse(
      'bad-request',
      'A parameter is malformed or unknown.',
      `limit must be a number from 1 to ${COUNTERS_PER_LIST}; got "0"`,
    ),
    503: errorResponse(
      'unavailable',
      'The node cannot list its counters right now.',
      'this node is not configured yet: POST /config {"actors": ["10.0.0.1", …]} first',
      { headers: ['Retry-After'] },
    ),
  },
};

const sum = {
  operationId: 'sum',
  summary: 'Sum counters',
  description: "Returns the sum of this node's local values, and the number of counters in it.",
  parameters: [prefix, stale],
  responses: {
    ...list.responses,
    200: answer('The sum.', {
      headers: ['Counter-Consistency'],
      json: { sum: '12', counters: 2 },
      schema: object({ sum: schema('Integer'), counters: { type: 'integer', minimum: 0 } }),
    }),
  },
};

export const counterPaths = {
  '/counter/{name}': { parameters: [name], post: add, put: set, delete: reset, get: read('read') },
  '/counter/{name}/value': { parameters: [name], get: read('readValue') },
  '/counter/{name}/consistent_value': { parameters: [name], get: consistentRead },
  '/counter/{name}/quota': { parameters: [name], get: quota },
  '/counters': { post: addMany, get: list },
  '/counters/sum': { get: sum },
};
