import { HOLD_STATUSES } from '../../../counter/result.ts';
import { idempotencyTtl, LIMITS, NOTICES, noMajority, SLOT, WRITE_ERRORS } from './counters.ts';
import { errorResponse, type Header, schema, success } from './parts.ts';

const HEADERS: readonly Header[] = [
  'Counter-Slot',
  'Counter-Consistency',
  'Counter-Node',
  'Counter-Held',
  'Counter-TTL-Ms?',
  'Hold-Status',
];
const REJECTED: readonly Header[] = ['Counter-Outcome', 'Counter-Held', 'Hold-Status?'];

function example(status: (typeof HOLD_STATUSES)[number]) {
  const [value, held] = [status === 'committed' ? '5' : '0', status === 'held' ? '5' : '0'];
  const hold = { id: 'job-7', status, amount: '5', expiresAt: '2026-01-31T12:01:00.000Z', revision: 0 };
  return { json: { name: 'apples', value, held, slot: SLOT, ...hold }, schema: schema('Hold') };
}

const FIELDS = { name: 'apples', value: '0', held: '0', id: 'job-7' };

const ERRORS = {
  400: WRITE_ERRORS[400],
  503: WRITE_ERRORS[503],
  520: errorResponse(
    'outcome-unknown',
    'The request may or may not have been applied. Retry it at any node to get the result.',
    'the commit was not confirmed; the write may or may not have been applied',
    { headers: ['Counter-Outcome', 'Counter-Node?'] },
  ),
};

function notFound(description: string, headers: readonly Header[]) {
  const detail = 'this counter has no hold with the ID "job-7"';
  return errorResponse('hold-not-found', description, detail, { headers, fields: FIELDS });
}

function ended(description: string, holdStatus: 'committed' | 'expired', ending: string) {
  return errorResponse('hold-ended', description, `the hold "job-7" ${ending}; the counter was not changed`, {
    headers: REJECTED,
    fields: { ...FIELDS, holdStatus, amount: '5' },
  });
}

const place = {
  operationId: 'hold',
  description:
    'Reserves an amount until it is committed, is voided or expires. It is admitted like an increment, and until it ' +
    'ends, it counts toward the bounds of all other requests, and toward the limits that it was placed with. The amount ' +
    'must not be 0. A negative amount requires `min`, and allows neither `limit` nor `rate`. A retry succeeds as long as ' +
    'the hold is live.',
  parameters: [idempotencyTtl],
  responses: {
    ...ERRORS,
    200: success("The hold is live. The text is the counter's value, which doesn't include it.", {
      ...example('held'),
      headers: [
        'Counter-Outcome',
        ...HEADERS,
        'Hold-TTL-Ms',
        'Idempotent-Replayed?',
        ...LIMITS,
        'Counter-Over-Limit?',
      ],
    }),
    409: errorResponse(
      'out-of-bounds',
      'The hold would violate a bound or a rate limit, or gets `blocked` or `no-plan`. Nothing was stored, so the ID can be used again. This status ' +
        'is also returned, with the code `hold-ended`, if the ID belongs to a hold that is no longer live.',
      'the value is 200, and holds reserve 100: adding 5 would exceed max=300; nothing was changed',
      {
        headers: [...REJECTED, 'Retry-After?', ...LIMITS],
        fields: { ...FIELDS, value: '200', held: '100', max: '300' },
      },
    ),
    422: errorResponse(
      'hold-mismatch',
      'The ID belongs to a hold with a different amount, so the outcome is `unknown`.',
      'the ID "job-7" was already used for a different hold, which may be held or committed; this request changed nothing',
      { headers: REJECTED, fields: FIELDS },
    ),
  },
};

const commit = {
  operationId: 'commitHold',
  description:
    'Adds the amount to the counter and releases the hold. The part that a live hold reserves is never rejected. Any ' +
    "excess, or the whole amount if the hold has expired, must fit within the hold's bounds and limits.",
  parameters: [idempotencyTtl],
  requestBody: {
    description:
      'The amount to count, which may be 0 but must not have the opposite sign. `{}` commits the held amount, and so ' +
      'does an empty body, which gets a plain integer in response.',
  },
  responses: {
    ...ERRORS,
    200: success("The hold is committed, now or earlier. The text is the counter's value.", {
      ...example('committed'),
      headers: ['Counter-Outcome', ...HEADERS, 'Idempotent-Replayed?', ...NOTICES],
    }),
    404: notFound('There is no such hold. If one arrives later, it is rejected.', REJECTED),
    409: errorResponse(
      'out-of-bounds',
      'The part that is not reserved does not fit, under the current plan if there is one, or gets `blocked` or `no-plan`. The hold remains, and from now on, only a fully reserved or forced ' +
        'commit succeeds. This status is also returned, with the code `hold-ended`, if the hold was voided or rejected.',
      '6 was not admitted, and the hold "job-7" reserves 5: commit at most that, or use ?force; ' +
        'the counter was not changed',
      { headers: REJECTED, fields: { ...FIELDS, held: '5', holdStatus: 'held', amount: '5' } },
    ),
    422: errorResponse(
      'hold-mismatch',
      'The hold was already committed with a different amount, or the amount has the opposite sign.',
      'the hold "job-7" was already committed with a different amount, 5; this request changed nothing',
      { headers: REJECTED, fields: { ...FIELDS, value: '5', holdStatus: 'committed', amount: '5' } },
    ),
  },
};

const release = {
  operationId: 'voidHold',
  description:
    'Releases the hold without counting it. If there is no such hold, the ID gets the status `rejected`, so that a ' +
    'delayed request cannot place it.',
  parameters: [idempotencyTtl],
  responses: {
    ...ERRORS,
    200: success("The hold reserves nothing and will never count. The text is the counter's value.", {
      ...example('voided'),
      text: '0',
      headers: ['Counter-Outcome', ...HEADERS, 'Idempotent-Replayed?'],
    }),
    409: ended('The hold is committed.', 'committed', 'is already committed'),
  },
};

const extend = {
  operationId: 'extendHold',
  description: 'Moves the expiry of a live hold to `ttl` from now, if that is later.',
  parameters: [idempotencyTtl],
  requestBody: {
    description: 'An empty body is accepted too, and gets a plain integer in response.',
  },
  responses: {
    ...ERRORS,
    200: success("The hold is live. The text is the counter's value.", {
      ...example('held'),
      headers: ['Counter-Outcome', ...HEADERS, 'Hold-TTL-Ms'],
    }),
    404: notFound('There is no such hold.', REJECTED),
    409: ended(
      'The hold is no longer live, or would end over a day after a period with history (`hold-too-long`).',
      'expired',
      'has expired',
    ),
  },
};

const resize = {
  operationId: 'resizeHold',
  description:
    'Changes the amount of a live hold, but not its expiry. The amount must not be 0, and must keep its sign. Shrinking ' +
    "always succeeds. A larger amount must fit within the hold's bounds and limits, or those of the current plan, and " +
    'moves the hold to the current windows.',
  parameters: [idempotencyTtl],
  responses: {
    ...ERRORS,
    200: success("The hold was resized, now or earlier. The text is the counter's value.", {
      ...example('held'),
      headers: ['Counter-Outcome', ...HEADERS, 'Hold-TTL-Ms?', 'Idempotent-Replayed?', 'Counter-Over-Limit?'],
    }),
    404: commit.responses[404],
    409: errorResponse(
      'out-of-bounds',
      'The amount does not fit, and the hold keeps its old one. To try again, use a higher revision. This status is also ' +
        'returned if the hold is no longer live (`hold-ended`), or has a higher revision (`resize-superseded`).',
      'the hold "job-7" stays at 5, because 6 did not fit; the counter was not changed',
      {
        headers: [...REJECTED, 'Retry-After?', 'Idempotent-Replayed?'],
        fields: { ...FIELDS, held: '5', holdStatus: 'held', amount: '5', revision: 1 },
      },
    ),
    422: errorResponse(
      'hold-mismatch',
      'The revision was already used for a different amount, or the amount has the opposite sign.',
      'revision 1 of the hold "job-7" was already used for a different amount; this request changed nothing',
      { headers: REJECTED, fields: { ...FIELDS, held: '5', holdStatus: 'held', amount: '5', revision: 1 } },
    ),
  },
};

const read = {
  operationId: 'readHold',
  description: 'Returns the status of the hold. The read is linearizable, and costs as much as a write.',
  responses: {
    200: success(
      `The hold. As text, it is only the status: ${HOLD_STATUSES.map((status) => `\`${status}\``).join(', ')}.`,
      {
        ...example('held'),
        headers: [...HEADERS, 'Hold-TTL-Ms?'],
      },
    ),
    404: notFound('There is no such hold, or it is no longer remembered.', ['Counter-Held']),
    503: errorResponse(
      'unavailable',
      'A majority did not confirm the read in time.',
      'the read was not confirmed in time; retry',
      { headers: ['Counter-Node?', 'Retry-After'] },
    ),
  },
};

const list = {
  operationId: 'listHolds',
  description:
    'Each page is linearizable, and a hold that stays live is on exactly one. The order is arbitrary but stable. Among ' +
    'many ended holds, a page can be short or empty, so continue until `next` is null.',
  responses: {
    200: success('A page of live holds. As text, each is a line with its ID, amount and expiry.', {
      headers: ['Counter-Consistency', 'Counter-Node?', 'Link?'],
      json: {
        name: 'apples',
        value: '5',
        held: '-2',
        available: '3',
        holds: [{ id: 'cart-7', amount: '-2', expiresAt: '2026-01-31T12:01:00.000Z' }],
        next: null,
      },
      schema: schema('Holds'),
    }),
    503: noMajority(['Counter-Node?', 'Retry-After']),
  },
};

export const holdDocs = { list, place, read, release, commit, extend, resize };
