/** The OpenAPI descriptions of the routes for usage. */
import { CALENDAR_UNITS } from '../../counter/limits/calendar.ts';
import { errorResponse, headersOf, NAME, object, schema, success, TEXT } from './parts.ts';

const TIME = { type: 'string', format: 'date-time' };

export const PERIOD = object({
  unit: { enum: [...CALENDAR_UNITS] },
  zone: TEXT,
  start: TIME,
  end: TIME,
  used: schema('Integer'),
  held: schema('Integer'),
  open: { type: 'boolean', description: 'Whether new writes are charged to the period.' },
  final: { type: 'boolean', description: 'Whether `used` can no longer change.' },
});

const CUSTOMER = { name: 'api:acme', plan: 'pro' };
const DECEMBER = {
  unit: 'month',
  zone: 'UTC',
  start: '2026-12-01T00:00:00.000Z',
  end: '2027-01-01T00:00:00.000Z',
  used: '812',
  held: '0',
  open: false,
  final: true,
};
const ROW = { ...CUSTOMER, ...DECEMBER };

const usage = {
  operationId: 'getUsage',
  description: 'A linearizable read. Only a limit with `history` keeps its closed periods.',
  responses: {
    200: success('The current plan, and the calendar periods in the order of their ends.', {
      json: { ...CUSTOMER, periods: [DECEMBER] },
      schema: object({
        name: NAME,
        plan: { type: ['string', 'null'] },
        periods: { type: 'array', items: PERIOD },
      }),
    }),
    503: errorResponse('unavailable', 'No majority is reachable.', 'too few nodes responded in time', {
      headers: ['Retry-After', 'Counter-Node?'],
    }),
  },
};

const report = {
  operationId: 'usageReport',
  description:
    'Reads one linearizable snapshot. A report that fails midway aborts the connection, which a proxy can hide, so ask for `trailer`.',
  responses: {
    200: {
      description: 'One row per period, ordered by name and then by end.',
      headers: headersOf(['Counter-Consistency', 'Counter-Unreachable?']),
      content: {
        'application/x-ndjson': { schema: TEXT, example: `${JSON.stringify(ROW)}\n` },
        'text/csv': { schema: TEXT, example: `${Object.keys(ROW)}\n${Object.values(ROW)}\n` },
      },
    },
    503: errorResponse(
      'unavailable',
      'Too few nodes responded, or too many reports are running.',
      'a report of ended periods needs every node; no response from 10.0.0.3',
      { headers: ['Retry-After'] },
    ),
  },
};

export const usageDocs = { usage, report };
