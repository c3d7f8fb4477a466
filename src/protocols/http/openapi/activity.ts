import { HISTORY_INTERVAL_MS, TOP_WINDOW_MS } from '../../../base/limits.ts';
import { errorResponse, NAME, object, schema, success, TEXT } from './parts.ts';
import { PERIOD } from './usage.ts';

const COUNT = { type: 'integer', minimum: 0 };
const count = (description: string) => ({ ...COUNT, description });

function ranking(description: string) {
  const error = count('The true count is between `count` and `count + error`.');
  return { type: 'array', description, items: object({ name: NAME, count: COUNT, error }) };
}

const TOP = {
  node: '10.0.0.1',
  windowMs: TOP_WINDOW_MS,
  hottest: [{ name: 'api/alice', count: 120, error: 0 }],
  rejected: [{ name: 'api/alice', count: 20, error: 0 }],
  unlisted: { hottest: 0, rejected: 0 },
  prefixes: ['api/'],
};

const top = {
  operationId: 'top',
  description:
    'Covers the writes that this node received in the last minute, and only names that the token may read.',
  responses: {
    200: success('Both lists, highest count first. The text format is also JSON.', {
      json: TOP,
      schema: object({
        node: {
          type: ['string', 'null'],
          description: 'The node address, or null until the node is configured.',
        },
        windowMs: COUNT,
        hottest: ranking('By writes, whatever their outcome.'),
        rejected: ranking('By writes that a bound, a limit or a condition rejected.'),
        unlisted: {
          ...object({ hottest: COUNT, rejected: COUNT }),
          description: 'The highest count that a readable counter can have without being in each list.',
        },
        prefixes: {
          type: 'array',
          items: { type: 'string' },
          description: 'The prefixes that the token may read. The empty prefix covers all names.',
        },
      }),
    }),
  },
};

const HISTORY = {
  intervalMs: HISTORY_INTERVAL_MS,
  samples: [
    { time: 1_796_126_402_000, counted: 100, pending: 0, rejected: 20, failed: 0, reads: 4, latencyMs: 1.25 },
  ],
};

const history = {
  operationId: 'history',
  responses: {
    200: success('One sample per interval, oldest first. The text format is also JSON.', {
      json: HISTORY,
      schema: object({
        intervalMs: COUNT,
        samples: {
          type: 'array',
          items: object({
            time: count('The end of the interval, as Unix time in milliseconds.'),
            counted: count('Writes that were applied.'),
            pending: count('Increments that were recorded, to be counted when a majority is reachable.'),
            rejected: count('Writes that a bound, a limit or a condition rejected.'),
            failed: count('Writes that were not applied, or whose outcome is unknown.'),
            reads: count('Reads that returned a value.'),
            latencyMs: {
              type: ['number', 'null'],
              description: 'The mean latency of the writes that a majority decided. Null if there were none.',
            },
          }),
        },
      }),
    }),
  },
};

const DETAILS = {
  name: 'apples',
  value: '5',
  exists: true,
  ttlMs: null,
  held: '40',
  holds: { count: 1 },
  plan: null,
  periods: [],
  meters: [
    { type: 'window', policy: '1m', used: '5', held: '40', resetsInMs: 59_874, max: '100', remaining: '55' },
  ],
};

const INTEGER = schema('Integer');
const IF_KNOWN = {
  type: ['string', 'null'],
  pattern: '^-?[0-9]+$',
  description:
    'Null if the limit is unlimited, or is neither in the plan nor in a write that this node recently received.',
};

const flag = (condition: string) => ({
  type: 'boolean',
  description: `True if ${condition}. Otherwise absent.`,
});

const details = {
  operationId: 'readDetails',
  description: "A local read that reports the usage of each limit, without requiring the counter's limits.",
  responses: {
    200: success("This node's copy of the counter. The text format is also JSON.", {
      headers: [
        'Counter-Slot',
        'Counter-Consistency',
        'Counter-Node?',
        'Counter-Stale?',
        'Counter-Exists?',
        'Counter-TTL-Ms?',
        'Counter-Held?',
      ],
      json: DETAILS,
      schema: object(
        {
          name: NAME,
          value: INTEGER,
          exists: { type: 'boolean' },
          ttlMs: {
            type: ['integer', 'null'],
            description: 'Milliseconds until it expires. Null without a TTL.',
          },
          held: INTEGER,
          holds: object({ count: count('The number of live holds.') }),
          meters: {
            type: 'array',
            description:
              'The limits of the plan, other open windows and token buckets that are not full, and the last known `max`.',
            items: object(
              {
                type: { enum: ['max', 'window', 'calendar', 'bucket'] },
                policy: {
                  ...TEXT,
                  description: 'Like `1m`, `month` or `rate`, or `total` for a `max` without a window.',
                },
                used: INTEGER,
                held: INTEGER,
                resetsInMs: {
                  type: ['integer', 'null'],
                  description: 'Milliseconds until `used` is back at 0.',
                },
                max: IF_KNOWN,
                remaining: IF_KNOWN,
              },
              { inPlan: flag("the limit is one of the plan's"), unlimited: flag('the limit only counts') },
            ),
          },
          plan: {
            oneOf: [schema('Plan'), { type: 'null' }],
            description: 'Null if the counter has no policy.',
          },
          periods: {
            type: 'array',
            items: PERIOD,
            description:
              "The open and the closed calendar periods in this node's copy, so even a `final` one may be stale.",
          },
        },
        {
          planUnknown: flag("this node's policies cannot resolve the assignment"),
          credits: { ...INTEGER, description: 'The unexpired credits. Absent if there are none.' },
        },
      ),
    }),
    503: errorResponse('unavailable', 'The node is not configured yet.', 'this node is not configured yet', {
      headers: ['Counter-Node?', 'Retry-After'],
    }),
  },
};

export const activityDocs = { details, top, history };
