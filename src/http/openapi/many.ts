/** The operations on many counters at once. */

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
import { answer, NAME, object, READ, refused, schema, TEXT, WITH_BODY } from './parts.ts';

const NEXT = { type: ['string', 'null'], description: 'The name to go on after; null at the end.' };
const NAME_OR_EMPTY = { type: 'string', maxLength: MAX_NAME_BYTES };
const APPLES = { name: 'apples', value: '5' };
const PEARS = { name: 'pears', value: '7' };

const BUG_IN_CHANGE = refused(
  'outcome-unknown',
  'A bug: please report it. The request may have taken effect or not.',
  'internal error; it is unknown whether the request took effect',
  { headers: ['Counter-Outcome?'] },
);

const addMany = {
  operationId: 'addMany',
  summary: 'Add to many counters',
  description: `Not a transaction: each counter answers for itself. An Idempotency-Key holds for each counter. The lines of one
counter are then added up first. Counter-Outcome is that of all lines, or unknown if they differ.`,
  parameters: [idempotencyKey],
  requestBody: {
    required: true,
    description: `1 to ${COUNTERS_PER_BATCH} lines in at most ${MAX_IMPORT_BODY} bytes, as text or as JSON. Names in text are percent-encoded. The \`Content-Type\` does not matter.`,
    content: {
      'text/plain': { schema: TEXT, example: 'apples 5\nshop%2Fpears 7\n' },
      'application/x-ndjson': { schema: TEXT, example: '{"name": "apples", "amount": "5"}\n' },
    },
  },
  responses: {
    ...WITH_BODY,
    200: answer('A line for each line: the new value, or the outcome and the reason.', {
      headers: ['Counter-Outcome'],
      text: 'apples 5\nshop%2Fpears not-counted unavailable this node is overloaded; retry later\n',
      json: { counters: [{ name: 'apples', outcome: 'counted', value: '5', slot: 1 }] },
      schema: object({ counters: { type: 'array', items: schema('Line') } }),
    }),
    400: refused(
      'bad-request',
      'A line is malformed. Nothing was changed.',
      'line 2: expected a name and a number, like "apples 5"; got "pears"; nothing was changed',
      { headers: ['Counter-Outcome'] },
    ),
    520: BUG_IN_CHANGE,
  },
};

const list = {
  operationId: 'list',
  summary: 'List or sum counters',
  description: 'The values are those that this node knows, in the byte order of the names.',
  parameters: [
    {
      name: 'prefix',
      in: 'query',
      description: 'Only counters whose names begin with this.',
      schema: NAME_OR_EMPTY,
      example: 'shop/',
    },
    {
      name: 'after',
      in: 'query',
      description: 'Begins after this name.',
      schema: NAME_OR_EMPTY,
      example: 'shop/apples',
    },
    {
      name: 'limit',
      in: 'query',
      description: 'How many counters a page has at most.',
      schema: { type: 'integer', minimum: 1, maximum: COUNTERS_PER_LIST, default: COUNTERS_PER_LIST },
      example: 100,
    },
    {
      name: 'sum',
      in: 'query',
      description: 'Answers only the sum of all these counters, without pages. It needs no value.',
      allowEmptyValue: true,
      schema: TEXT,
      example: '',
    },
    {
      name: 'stale',
      in: 'query',
      description:
        'Answers even if this node has no majority or is catching up, instead of 503. It needs no value.',
      allowEmptyValue: true,
      schema: TEXT,
      example: '',
    },
  ],
  responses: {
    ...READ,
    200: answer('A line for each counter, or the sum.', {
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
    400: refused(
      'bad-request',
      'A parameter is malformed or unknown.',
      `limit must be a number from 1 to ${COUNTERS_PER_LIST}; got "0"`,
    ),
    503: refused(
      'unavailable',
      'The node cannot read its counters now.',
      'this node is not configured yet: POST /config {"actors": ["10.0.0.1", …]} first',
      {
        headers: ['Retry-After'],
      },
    ),
  },
};

const TIME = { type: 'integer', minimum: 0, description: 'Milliseconds since 1970.' };
const RECORD = object(
  { name: NAME, value: { type: 'string', pattern: `^-?[0-9]{1,${MAX_IMPORT_DIGITS}}$` } },
  {
    expiresAt: TIME,
    limits: {
      type: 'array',
      maxItems: MAX_WINDOWS,
      items: object({
        window: { type: 'integer', minimum: 1, maximum: MAX_WINDOW_MS, description: 'Milliseconds.' },
        used: { type: 'string', pattern: `^[0-9]{1,${MAX_OPERATION_DIGITS}}$` },
        resetsAt: TIME,
      }),
    },
  },
);

const exportPage = {
  operationId: 'export',
  summary: 'Export all counters, a page at a time',
  description: 'Each value is as current as `consistent_value`. An answer without the last line was cut off.',
  parameters: [
    {
      name: 'after',
      in: 'query',
      description: 'Begins after this name: `next` of the page before.',
      schema: NAME_OR_EMPTY,
      example: 'apples',
    },
    {
      name: 'limit',
      in: 'query',
      description: 'How many counters a page has at most.',
      schema: { type: 'integer', minimum: 1, maximum: COUNTERS_PER_READ, default: COUNTERS_PER_READ },
      example: 100,
    },
    {
      name: 'consistency',
      in: 'query',
      description: '`local`: what this node alone knows. It answers this without a majority.',
      schema: { enum: ['linearizable', 'local'], default: 'linearizable' },
      example: 'local',
    },
  ],
  responses: {
    ...READ,
    200: answer('A line of JSON for each counter, and a last one that says where to go on.', {
      headers: ['Counter-Consistency', 'Counter-Unreachable?'],
      text: '{"name":"apples","value":"5"}\n{"next":"apples","size":2}\n',
      json: { counters: [APPLES], next: 'apples', size: 2 },
      schema: object({
        counters: { type: 'array', items: RECORD },
        next: NEXT,
        size: { type: 'integer', minimum: 0, description: 'About how many counters there are.' },
      }),
    }),
    400: refused(
      'bad-request',
      'A parameter is malformed.',
      `limit must be a number from 1 to ${COUNTERS_PER_READ}; got "0"`,
    ),
    503: refused(
      'unavailable',
      'Too few nodes answered in time.',
      'too few nodes answered in time; no answer from 10.0.0.2, 10.0.0.3',
      { headers: ['Retry-After'] },
    ),
  },
};

const importPage = {
  operationId: 'import',
  summary: 'Restore counters from a backup',
  description: `Creates each counter that does not exist, with its TTL and limit windows, and skips the others. Not a
transaction, but safe to retry at any node.`,
  requestBody: {
    required: true,
    description: `At most ${MAX_IMPORT_BODY} bytes. The \`Content-Type\` does not matter.`,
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
    400: refused(
      'bad-request',
      'The body is malformed. Nothing was changed.',
      'counters.1.name: "apples" is a duplicate; nothing was changed',
    ),
    503: refused(
      'unavailable',
      'Nothing was changed. Retry at any node.',
      'this node is overloaded; retry later',
      {
        headers: ['Retry-After'],
      },
    ),
    520: refused(
      'outcome-unknown',
      'Some counters may not be restored. Retry those whose outcome in `counters` is `unavailable` or `unknown`, or all.',
      '1 of 2 counters may not be restored, so retry the request: timed out waiting for a majority',
    ),
  },
};

export const manyPaths = {
  '/counters': { post: addMany, get: list },
  '/export': { get: exportPage },
  '/import': { post: importPage },
};
