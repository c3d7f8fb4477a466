/** The OpenAPI paths that cover many counters. */

import { RESTORE_OUTCOMES } from '../../api/backup.ts';
import {
  COUNTERS_PER_BATCH,
  COUNTERS_PER_IMPORT,
  COUNTERS_PER_LIST,
  COUNTERS_PER_READ,
  MAX_IMPORT_BODY,
  MAX_IMPORT_DIGITS,
  MAX_NAME_BYTES,
  MAX_OPERATION_DIGITS,
  MAX_WINDOW_MS,
  MAX_WINDOWS,
} from '../../limits.ts';
import { idempotencyKey } from './counters.ts';
import { answer, errorResponse, flag, NAME, object, query, READ, schema, TEXT, WITH_BODY } from './parts.ts';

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

const INTERNAL_WRITE_ERROR = errorResponse(
  'outcome-unknown',
  'An internal error; please report it. The request may or may not have taken effect.',
  'internal error; it is unknown whether the request took effect',
  { headers: ['Counter-Outcome?'] },
);

const addMany = {
  operationId: 'addMany',
  summary: 'Add to many counters',
  description:
    'The batch is not a transaction: each counter has its own outcome. An Idempotency-Key applies to ' +
    'each counter separately, and lines for the same counter are then summed first. `Counter-Outcome` is ' +
    'the outcome shared by all lines, or `unknown` if they differ.',
  parameters: [idempotencyKey],
  requestBody: {
    required: true,
    description:
      `1 to ${COUNTERS_PER_BATCH} lines of text or JSON, up to ${MAX_IMPORT_BODY} bytes in total. In ` +
      'text lines, names are percent-encoded. The `Content-Type` is ignored.',
    content: {
      'text/plain': { schema: TEXT, example: 'apples 5\nshop%2Fpears 7\n' },
      'application/x-ndjson': { schema: TEXT, example: '{"name": "apples", "amount": "5"}\n' },
    },
  },
  responses: {
    ...WITH_BODY,
    200: answer('One result per line: the new value, or the outcome and the error.', {
      headers: ['Counter-Outcome'],
      text: 'apples 5\nshop%2Fpears not-counted unavailable this node is overloaded; retry later\n',
      json: { counters: [{ name: 'apples', outcome: 'counted', value: '5', slot: 1 }] },
      schema: object({ counters: { type: 'array', items: schema('Line') } }),
    }),
    400: errorResponse(
      'bad-request',
      'A line is malformed. Nothing was changed.',
      'line 2: expected a name and a number, like "apples 5"; got "pears"; nothing was changed',
      { headers: ['Counter-Outcome'] },
    ),
    520: INTERNAL_WRITE_ERROR,
  },
};

const list = {
  operationId: 'list',
  summary: 'List or sum counters',
  description: "Returns this node's local values, sorted by name in byte order.",
  parameters: [
    query('prefix', 'Includes only counters whose names start with this prefix.', NAME_OR_EMPTY, 'shop/'),
    query('after', 'Starts the page after this name.', NAME_OR_EMPTY, 'shop/apples'),
    pageLimit(COUNTERS_PER_LIST),
    flag('sum', 'Returns the sum of all matching counters instead of a page. Takes no value.', TEXT),
    flag(
      'stale',
      'Returns possibly stale data instead of 503 if the node has no majority or is catching up. Takes no value.',
      TEXT,
    ),
  ],
  responses: {
    ...READ,
    200: answer('One line per counter, or the sum.', {
      headers: ['Counter-Consistency', 'Link?'],
      text: 'apples 5\npears 7\n',
      json: { counters: [APPLES, PEARS], next: null },
      schema: {
        anyOf: [
          object({ counters: { type: 'array', items: schema('Counter') }, next: NEXT }),
          object({ sum: schema('Integer'), counters: { type: 'integer', minimum: 0 } }),
        ],
      },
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

const TIME = { type: 'integer', minimum: 0, description: 'Unix time in milliseconds.' };
const RECORD = object(
  { name: NAME, value: { type: 'string', pattern: `^-?[0-9]{1,${MAX_IMPORT_DIGITS}}$` } },
  {
    expiresAt: TIME,
    limits: {
      type: 'array',
      maxItems: MAX_WINDOWS,
      items: object({
        window: {
          type: 'integer',
          minimum: 1,
          maximum: MAX_WINDOW_MS,
          description: 'The window length in milliseconds.',
        },
        used: { type: 'string', pattern: `^[0-9]{1,${MAX_OPERATION_DIGITS}}$` },
        resetsAt: TIME,
      }),
    },
  },
);

const exportPage = {
  operationId: 'export',
  summary: 'Export all counters, one page at a time',
  description:
    'Each value is as current as one from `consistent_value`. A text response without its final line was truncated.',
  parameters: [
    query(
      'after',
      'Starts the page after this name. Pass the `next` value from the previous page.',
      NAME_OR_EMPTY,
      'apples',
    ),
    pageLimit(COUNTERS_PER_READ),
    query(
      'consistency',
      "Set to `local` to export this node's own copy, which works without a majority.",
      { enum: ['linearizable', 'local'], default: 'linearizable' },
      'local',
    ),
  ],
  responses: {
    ...READ,
    200: answer('One JSON line per counter, followed by a line with the cursor for the next page.', {
      headers: ['Counter-Consistency', 'Counter-Unreachable?'],
      text: '{"name":"apples","value":"5"}\n{"next":"apples","size":2}\n',
      json: { counters: [APPLES], next: 'apples', size: 2 },
      schema: object({
        counters: { type: 'array', items: RECORD },
        next: NEXT,
        size: { type: 'integer', minimum: 0, description: 'The approximate total number of counters.' },
      }),
    }),
    400: errorResponse(
      'bad-request',
      'A parameter is malformed.',
      `limit must be a number from 1 to ${COUNTERS_PER_READ}; got "0"`,
    ),
    503: errorResponse(
      'unavailable',
      'Too few nodes replied in time.',
      'too few nodes responded in time; no response from 10.0.0.2, 10.0.0.3',
      { headers: ['Retry-After'] },
    ),
  },
};

const importPage = {
  operationId: 'import',
  summary: 'Restore counters from a backup',
  description:
    'Creates each counter that does not exist, with its TTL and rate limit windows, and skips the ' +
    'others. The import is not a transaction, but it is safe to retry on any node.',
  requestBody: {
    required: true,
    description: `At most ${MAX_IMPORT_BODY} bytes. The \`Content-Type\` is ignored.`,
    content: {
      'application/json': {
        schema: object(
          { counters: { type: 'array', maxItems: COUNTERS_PER_IMPORT, items: RECORD } },
          { overwrite: { type: 'boolean', default: false, description: 'Replace existing counters.' } },
        ),
        example: { counters: [APPLES, PEARS] },
      },
    },
  },
  responses: {
    ...WITH_BODY,
    200: answer(
      'The outcome for each counter. A skipped counter that differs from its record has `existing`.',
      {
        text: '{"name":"apples","outcome":"created"}\n',
        json: { counters: [{ name: 'apples', outcome: 'created' }] },
        schema: object({
          counters: {
            type: 'array',
            items: object({ name: NAME, outcome: { enum: [...RESTORE_OUTCOMES] } }, { existing: RECORD }),
          },
        }),
      },
    ),
    400: errorResponse(
      'bad-request',
      'The body is malformed. Nothing was changed.',
      'counters.1.name: "apples" is a duplicate; nothing was changed',
    ),
    503: errorResponse(
      'unavailable',
      'Nothing was changed. Retry on any node.',
      'this node is overloaded; retry later',
      { headers: ['Retry-After'] },
    ),
    520: errorResponse(
      'outcome-unknown',
      'Some counters may not have been restored. Retry the whole request, or only the counters whose ' +
        'outcome is `unavailable` or `unknown`.',
      '1 of 2 counters may not have been restored, so retry the request: timed out waiting for a majority',
    ),
  },
};

export const manyPaths = {
  '/counters': { post: addMany, get: list },
  '/export': { get: exportPage },
  '/import': { post: importPage },
};
