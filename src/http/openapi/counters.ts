/** The operations on one counter. */
import {
  KEY_RETENTION_MS,
  MAX_DIGITS,
  MAX_INCREMENT_BODY,
  MAX_LIMITS,
  MAX_NAME_BYTES,
  MAX_OPERATION_DIGITS,
  MAX_WATCHERS,
  MAX_WINDOW_MS,
} from '../../limits.ts';
import { answer, type Header, NAME, READ, refused, schema, TEXT, WITH_BODY, WITH_RIGHT } from './parts.ts';

const name = {
  name: 'name',
  in: 'path',
  required: true,
  description: `The counter: 1 to ${MAX_NAME_BYTES} bytes of UTF-8, percent-encoded. A slash is written \`%2F\`.`,
  schema: NAME,
  example: 'apples',
};

const UUID7 = '[0-9A-Fa-f]{8}-[0-9A-Fa-f]{4}-7[0-9A-Fa-f]{3}-[89ABab][0-9A-Fa-f]{3}-[0-9A-Fa-f]{12}';

export const idempotencyKey = {
  name: 'Idempotency-Key',
  in: 'header',
  description: `Makes a repeat safe: the request counts once, and a repeat gets the first answer. The key is a new
UUIDv7. A counter remembers it for at least ${KEY_RETENTION_MS / 1_000} seconds. One key can serve many requests: add a number
that grows, and send it only after the answer to the number before. \`X-Idempotency-Key\` means the same.`,
  schema: { type: 'string', pattern: `^"?${UUID7}(/[1-9][0-9]{0,14})?"?$` },
  example: '"0198f3a0-7c5e-7d3b-9a51-3f6f2c1b8e4d/1"',
};

const BOUND = { type: 'string', pattern: `^[+-]?[0-9]{1,${MAX_OPERATION_DIGITS}}$` };
const DURATION = '[1-9][0-9]{0,11}(ms|s|m|h|d)';
const LONGEST = `${MAX_WINDOW_MS / 86_400_000}d`;

const bounds = [
  {
    name: 'min',
    in: 'query',
    description: 'The lowest result that is allowed. A negative amount needs it.',
    schema: BOUND,
    example: '0',
  },
  {
    name: 'max',
    in: 'query',
    description: 'The highest result that is allowed.',
    schema: BOUND,
    example: '300',
  },
  {
    name: 'saturate',
    in: 'query',
    description: 'Takes what `min` or `max` leaves room for, instead of a refusal. It has no value.',
    allowEmptyValue: true,
    schema: { const: '' },
    example: '',
  },
  {
    name: 'window',
    in: 'query',
    description: `The time from the first change until the value is 0 again. At most \`${LONGEST}\`, and no shorter than a \`limit\`. If the counter is full and has no TTL, a rejected request also starts the window.`,
    schema: { type: 'string', pattern: `^${DURATION}$` },
    example: '30d',
  },
  {
    name: 'limit',
    in: 'query',
    description: `The most that may be added in a window of time. Up to ${MAX_LIMITS} limits with different windows. All of them must have room.`,
    schema: {
      type: 'array',
      maxItems: MAX_LIMITS,
      items: { type: 'string', pattern: `^[0-9]{1,${MAX_OPERATION_DIGITS}}/${DURATION}$` },
    },
    example: ['100/60s', '5000/1d'],
  },
];

const VALUE = {
  text: '5',
  json: { name: 'apples', value: '5', slot: 1 },
  schema: schema('Value'),
};
const COUNTED: readonly Header[] = ['Counter-Outcome', 'Counter-Slot', 'Counter-Consistency', 'Counter-Node'];
const STATE: readonly Header[] = ['Counter-TTL-Ms?', 'Counter-Exists?'];
const LIMITS: readonly Header[] = ['RateLimit-Policy?', 'RateLimit?'];

/** A change that was not made, or perhaps not. */
const CHANGE = {
  400: refused(
    'bad-request',
    'The request is malformed. The body says what was expected. Nothing was changed.',
    'max must be an integer in decimal digits, like 42 or -42; got "x"; nothing was changed',
    { headers: ['Counter-Outcome'] },
  ),
  422: refused(
    'key-reused',
    'The Idempotency-Key was used for another request. Nothing was changed by this one.',
    'this Idempotency-Key was used for another request; nothing was changed',
    {
      headers: ['Counter-Outcome'],
      fields: { time: '2026-01-31T12:00:00.000Z' },
    },
  ),
  429: refused(
    'too-many-keys',
    'The counter has no room for another Idempotency-Key now. Send the request again with its key.',
    'this counter has no room for another Idempotency-Key now: send the request again with its key',
    {
      headers: ['Counter-Outcome', 'Retry-After'],
      fields: { time: '2026-01-31T12:00:00.000Z' },
    },
  ),
  503: refused(
    'unavailable',
    `The node cannot serve the request now. This request changed nothing. The outcome is \`unknown\` if it has an
Idempotency-Key: an earlier request with the key may count.`,
    'no majority of the nodes can be reached, and this change needs one',
    { headers: ['Counter-Outcome', 'Counter-Node?', 'Retry-After'] },
  ),
  520: refused(
    'outcome-unknown',
    'The change counts once or not at all. With an Idempotency-Key, a repeat is safe and tells.',
    'it was not seen to be counted; the increment may be counted once or not at all',
    { headers: ['Counter-Outcome', 'Counter-Node?'] },
  ),
};

const LOST_KEY = `an Idempotency-Key is too old or superseded (\`key-too-old\`, \`key-superseded\`).
Then the outcome is \`unknown\``;

const add = {
  operationId: 'add',
  summary: 'Add to a counter',
  description: `Answers the value right after this change. Without parameters and key, the amount is 0 or more and has up to
${MAX_DIGITS} digits. With them it has up to ${MAX_OPERATION_DIGITS}.`,
  parameters: [...bounds, idempotencyKey],
  requestBody: {
    required: true,
    description: 'A whole number in decimal digits. The `Content-Type` does not matter.',
    content: {
      'text/plain': {
        schema: { type: 'string', pattern: '^\\s*[+-]?[0-9]+\\s*$', maxLength: MAX_INCREMENT_BODY },
        example: '5',
      },
    },
  },
  responses: {
    ...WITH_BODY,
    ...CHANGE,
    200: answer('Counted, on the disks of a majority.', {
      ...VALUE,
      headers: [...COUNTED, 'Counter-Applied?', 'Counter-TTL-Ms?', ...LIMITS],
    }),
    202: answer('Recorded on the disk of this node. It counts once when a majority can be reached.', {
      headers: ['Counter-Outcome', 'Counter-Node?'],
      text: 'recorded',
      json: { name: 'apples', outcome: 'recorded' },
      schema: schema('Line'),
    }),
    409: refused(
      'out-of-bounds',
      `A bound or a limit left no room, and nothing was changed. With \`Retry-After\` there is room later. Or ${LOST_KEY}.`,
      'the value is 300: to add 5 would exceed max=300; nothing was changed',
      {
        headers: ['Counter-Outcome', 'Retry-After?', ...LIMITS],
        fields: { name: 'apples', value: '300', max: '300' },
      },
    ),
  },
};

/** The only conflict that an unconditional write can have. */
const KEY_CONFLICT = refused(
  'key-superseded',
  `The write may or may not have been applied: ${LOST_KEY}.`,
  'a later number of this Idempotency-Key was used: whether this request counted is not known',
  {
    headers: ['Counter-Outcome'],
    fields: { time: '2026-01-31T12:00:00.000Z' },
  },
);

const set = {
  operationId: 'set',
  summary: 'Set a counter',
  description: `Atomically replaces the value and the TTL, and resets the windows of all limits. Creates the counter if it
does not exist. The value may be negative and has up to ${MAX_OPERATION_DIGITS} digits.`,
  parameters: [
    {
      name: 'ttl',
      in: 'query',
      description: `The counter expires after this duration, at most \`${LONGEST}\`. Without it, the counter never expires.`,
      schema: { type: 'string', pattern: `^${DURATION}$` },
      example: '60s',
    },
    idempotencyKey,
  ],
  requestBody: add.requestBody,
  responses: {
    ...WITH_BODY,
    ...CHANGE,
    200: answer('The new value, which is durable on a majority.', {
      ...VALUE,
      headers: [...COUNTED, 'Counter-TTL-Ms?'],
    }),
    409: KEY_CONFLICT,
  },
};

const reset = {
  operationId: 'reset',
  summary: 'Set a counter to 0',
  description:
    'Answers the last value. All windows end. Lists leave the counter out until it is changed again.',
  parameters: [idempotencyKey],
  responses: {
    ...WITH_RIGHT,
    ...CHANGE,
    200: answer('The counter is 0 now. The body is the value before.', {
      ...VALUE,
      headers: [...COUNTED, 'Counter-Exists?'],
    }),
    409: KEY_CONFLICT,
  },
};

const BAD_READ = refused(
  'bad-request',
  'The request is malformed. The body says what was expected.',
  `in a counter's name % must be followed by two hex digits; got "%zz"`,
);

const read = (operationId: string) => ({
  operationId,
  summary: 'The value that this node knows',
  description: `Fast, but possibly stale. 0 if the node has not heard of the counter. With \`Accept: text/event-stream\` the
answer goes on: an event for the value now, and one whenever it changes at this node. The id of an event is the slot.`,
  responses: {
    ...READ,
    200: answer('The value. A stream of events has none of these headers.', {
      ...VALUE,
      headers: ['Counter-Slot?', 'Counter-Consistency?', 'Counter-Node?', 'Counter-Stale?', ...STATE],
      more: { 'text/event-stream': { schema: TEXT, example: 'id: 1\ndata: 5\n\n' } },
    }),
    400: BAD_READ,
    503: refused(
      'unavailable',
      `The node has no config yet, or ${MAX_WATCHERS} clients that watch counters.`,
      `this node has ${MAX_WATCHERS} clients that watch counters; ask another one`,
      { headers: ['Counter-Node?', 'Retry-After?'] },
    ),
  },
});

const consistentRead = {
  operationId: 'readConsistently',
  summary: 'The value that a majority agrees on',
  description:
    'Linearizable: the value includes every change that was answered 200 before the read, at any node.',
  parameters: [
    {
      name: 'nodes',
      in: 'query',
      description: '`all`: every node has to answer, not only a majority.',
      schema: { const: 'all' },
      example: 'all',
    },
  ],
  responses: {
    ...READ,
    200: answer('The value.', {
      ...VALUE,
      headers: ['Counter-Slot', 'Counter-Consistency', 'Counter-Node?', 'Counter-Unreachable?', ...STATE],
    }),
    400: BAD_READ,
    503: refused(
      'unavailable',
      'Too few nodes answered in time.',
      'too few nodes answered in time; no answer from 10.0.0.2, 10.0.0.3',
      { headers: ['Counter-Node?', 'Retry-After'] },
    ),
  },
};

export const counterPaths = {
  '/counter/{name}': { parameters: [name], post: add, put: set, delete: reset, get: read('read') },
  '/counter/{name}/value': { parameters: [name], get: read('readValue') },
  '/counter/{name}/consistent_value': { parameters: [name], get: consistentRead },
};
