/** The operations on nodes, and the documents for developers. */
import manifest from '../../../package.json' with { type: 'json' };
import { ERRORS, problemType } from '../../error-codes.ts';
import { MAX_CONFIG_BODY, MAX_NODES, MAX_PENDING_SCAN } from '../../limits.ts';
import { BOUNDS } from '../../observe/prometheus.ts';
import {
  ALWAYS,
  answer,
  BUG,
  CONFIG as CONFIG_FIELDS,
  object,
  refused,
  schema,
  TEXT,
  WITH_BODY,
  WITH_TOKEN,
} from './parts.ts';

const NODES = ['10.0.0.1', '10.0.0.2', '10.0.0.3'];
const ADDRESSES = { type: 'array', items: TEXT };

const configure = {
  operationId: 'configure',
  summary: 'Tell a new cluster its nodes, or change them',
  description: 'One node is enough: it tells the others.',
  requestBody: {
    required: true,
    description: `At most ${MAX_CONFIG_BODY} bytes. The \`Content-Type\` does not matter.`,
    content: {
      'application/json': {
        schema: object(
          {
            actors: {
              ...ADDRESSES,
              minItems: 1,
              maxItems: MAX_NODES,
              description: 'IP addresses or host names, with a port if that is not 7777.',
            },
          },
          {
            epoch: {
              type: ['integer', 'null'],
              minimum: 1,
              description:
                'Makes the change only if this is the current epoch. Required if the list keeps less than a majority of the current nodes.',
            },
            forget: {
              ...ADDRESSES,
              maxItems: MAX_NODES,
              description: 'Removed nodes that never come back. Their pending increments are given up.',
            },
          },
        ),
        example: { actors: NODES },
      },
    },
  },
  responses: {
    ...WITH_BODY,
    200: answer('The list is in force, and the nodes that can be reached hold all counters.', {
      headers: ['Counter-Node'],
      text: 'configured: this is 10.0.0.1, one of 3\n',
      json: { self: '10.0.0.1', changed: true, nodes: NODES },
      schema: object(
        { self: TEXT, changed: { type: 'boolean' }, nodes: ADDRESSES },
        { note: { ...TEXT, description: 'What became of the nodes in `forget`.' } },
      ),
    }),
    202: answer(
      'The nodes are decided, but do not hold all counters yet. Let removed nodes run until they do.',
      {
        text: 'the nodes are still carrying the counters over\n',
        json: { reason: 'the nodes are still carrying the counters over', nodes: NODES },
        schema: object({ reason: TEXT, nodes: ADDRESSES }),
      },
    ),
    400: refused(
      'bad-request',
      'The body is malformed, or no address is that of this node. Nothing was changed.',
      'actors is missing; expected a JSON object like {"actors": ["10.0.0.1", "10.0.0.2", "10.0.0.3"]}',
    ),
    409: refused(
      'config-conflict',
      'Another change was first, or a listed node cannot be a member. Nothing was changed.',
      'another change was decided first: the nodes are 10.0.0.1, 10.0.0.4',
    ),
    428: refused(
      'epoch-required',
      'The list keeps less than a majority of the current nodes, and `epoch` is missing. Nothing was changed.',
      'this list keeps only 1 of the 5 current nodes; to confirm it, add "epoch": 1 to the request',
    ),
    503: refused(
      'unavailable',
      'A listed node or a majority does not answer. Nothing was changed.',
      'no answer from 10.0.0.3',
      { headers: ['Retry-After'] },
    ),
    520: refused(
      'outcome-unknown',
      'Too few nodes answered in time. The change may still happen: `GET /config` tells.',
      'too few nodes answered in time',
    ),
  },
};

const CONFIG = {
  actors: ['10.0.0.1'],
  epoch: 2,
  nodes: [{ address: '10.0.0.1', id: '7015d3df-cbb3-4372-bf3f-eacfa992e00e', carriedOver: 1 }],
  leavers: [{ address: '10.0.0.3', id: '06bd67d2-7e86-4931-a625-8e12621932d5', drained: true }],
};

const configuration = {
  operationId: 'configuration',
  summary: 'The nodes, and how far a change is',
  responses: {
    ...WITH_TOKEN,
    ...BUG,
    200: answer('As this node knows them. The text is JSON, too.', {
      text: `${JSON.stringify(CONFIG, null, 2)}\n`,
      json: CONFIG,
      schema: schema('Config'),
    }),
  },
};

const COUNT = { type: 'integer', minimum: 0 };
const TIMES = { type: 'array', items: COUNT };
const TIMES_EXAMPLE = BOUNDS.map(() => 0);

const STATUS = {
  node: '10.0.0.1',
  version: manifest.version,
  started: '2026-12-01T12:00:00.000Z',
  uptime: 61.5,
  ready: true,
  reason: 'ready, 1 of 1 nodes can be reached',
  ...CONFIG,
  counters: 100,
  led: 100,
  pending: 0,
  waiting: 1,
  increments: { counted: 7, recorded: 0, refused: 0, 'not-counted': 0, unknown: 0 },
  reads: { local: 3, linearizable: 1, failed: 0 },
  times: {
    bounds: BOUNDS,
    increments: [7, ...TIMES_EXAMPLE],
    reads: [1, ...TIMES_EXAMPLE],
    flushes: [7, ...TIMES_EXAMPLE],
  },
  journalBytes: 1_234,
};

const status = {
  operationId: 'status',
  summary: 'The state and the statistics of this node',
  description: 'Counts are those since the start of the node.',
  responses: {
    ...WITH_TOKEN,
    ...BUG,
    200: answer('The text is JSON, too.', {
      text: `${JSON.stringify(STATUS, null, 2)}\n`,
      json: STATUS,
      schema: object(
        {
          node: { type: ['string', 'null'], description: 'Null before the node has a config.' },
          version: TEXT,
          started: { type: 'string', format: 'date-time' },
          uptime: { type: 'number', description: 'Seconds.' },
          ready: { type: 'boolean' },
          reason: TEXT,
          ...CONFIG_FIELDS,
          counters: { ...COUNT, description: 'About how many counters the node stores.' },
          led: { ...COUNT, description: 'How many of those in memory the node leads.' },
          pending: {
            ...COUNT,
            maximum: MAX_PENDING_SCAN,
            description: 'How many have increments that are recorded at this node and not counted yet.',
          },
          waiting: { ...COUNT, description: 'Requests that have no outcome yet.' },
          increments: object({
            counted: COUNT,
            recorded: COUNT,
            refused: COUNT,
            'not-counted': COUNT,
            unknown: COUNT,
          }),
          reads: object({ local: COUNT, linearizable: COUNT, failed: COUNT }),
          times: {
            ...object({
              bounds: { type: 'array', items: { type: 'number' } },
              increments: TIMES,
              reads: TIMES,
              flushes: TIMES,
            }),
            description:
              'How many took at most as long as each bound, in seconds, and longer than the one before. The last ' +
              'number is for all that took longer than the last bound. `reads` are the linearizable ones.',
          },
          journalBytes: { ...COUNT, description: 'Bytes written to the journal.' },
        },
        {
          claimedBy: { ...TEXT, description: 'A node of another cluster that lists this node as a member.' },
        },
      ),
    }),
  },
};

const metrics = {
  operationId: 'metrics',
  summary: 'Metrics for Prometheus',
  responses: {
    ...WITH_TOKEN,
    ...BUG,
    200: {
      description: 'The text format of Prometheus, version 0.0.4.',
      content: { 'text/plain': { schema: TEXT } },
    },
  },
};

const live = {
  operationId: 'live',
  summary: 'Whether the process runs',
  responses: {
    ...ALWAYS,
    200: answer('It does.', {
      text: 'ok',
      json: { alive: true },
      schema: object({ alive: { const: true } }),
    }),
  },
};

const ready = {
  operationId: 'ready',
  summary: 'Whether the node can serve changes and consistent reads',
  responses: {
    ...ALWAYS,
    ...BUG,
    200: answer('It can.', {
      text: 'ready, 3 of 3 nodes can be reached\n',
      json: { ready: true, reason: 'ready, 3 of 3 nodes can be reached' },
      schema: object({ ready: { const: true }, reason: TEXT }),
    }),
    503: refused(
      'not-ready',
      'It cannot. The body says why.',
      'this node is not configured yet: POST /config {"actors": ["10.0.0.1", …]} first',
    ),
  },
};

const openapi = {
  operationId: 'openapi',
  summary: 'This document',
  responses: {
    ...ALWAYS,
    200: {
      description: 'OpenAPI 3.1, always as JSON.',
      content: { 'application/json': { schema: { type: 'object' } } },
    },
  },
};

const explainProblem = {
  operationId: 'explainProblem',
  summary: 'What a type of problem means, and what to do',
  description: 'The `type` of a problem is a path of this kind.',
  parameters: [
    {
      name: 'name',
      in: 'path',
      required: true,
      schema: { enum: Object.keys(ERRORS) },
      example: 'out-of-bounds',
    },
  ],
  responses: {
    ...ALWAYS,
    200: answer('A paragraph.', {
      text: `${ERRORS['out-of-bounds'].description}\n`,
      json: { type: problemType('out-of-bounds'), description: ERRORS['out-of-bounds'].description },
      schema: object({ type: TEXT, description: TEXT }),
    }),
    404: refused('not-found', 'There is no such type.', 'no such type of problem: "none"'),
  },
};

export const nodePaths = {
  '/config': { post: configure, get: configuration },
  '/livez': { get: live },
  '/readyz': { get: ready },
  '/status': { get: status },
  '/metrics': { get: metrics },
  '/openapi.json': { get: openapi },
  '/problems/{name}': { get: explainProblem },
};
