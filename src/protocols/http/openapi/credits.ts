/** The OpenAPI descriptions of the routes for credits and activity. */

import { MAX_GRANTS, MAX_KEY_BYTES } from '../../../base/limits.ts';
import { CHANGE_TYPES } from '../../../counter/entries/change.ts';
import { noMajority, WRITE_ERRORS } from './counters.ts';
import {
  errorResponse,
  INTERNAL_ERROR,
  NAME,
  NEXT,
  object,
  REPLAYED,
  schema,
  success,
  TEXT,
} from './parts.ts';

const ID = {
  name: 'id',
  in: 'path',
  required: true,
  description:
    `The grant's ID, such as that of its payment: 1 to ${MAX_KEY_BYTES} bytes of UTF-8, percent-encoded. It makes the ` +
    'request safe to retry, so an `Idempotency-Key` is ignored.',
  schema: { ...TEXT, minLength: 1, maxLength: MAX_KEY_BYTES },
  example: 'pi_123',
};

const EXPIRES = { type: ['string', 'null'], format: 'date-time', description: 'Null if they never expire.' };
const LEFT = {
  ...schema('Integer'),
  description: "All of the counter's unexpired credits, including any that holds may use.",
};

const JUNE = '2027-06-01T00:00:00.000Z';
const GRANTED = {
  name: 'api:acme',
  id: 'pi_123',
  amount: '5000',
  expires: JUNE,
  revoked: null,
  left: '5000',
};

const GRANT = {
  headers: ['Counter-Outcome', 'Counter-Node', 'Idempotent-Replayed?'],
  schema: object(
    {
      name: NAME,
      id: TEXT,
      amount: { ...schema('Integer'), description: 'What was granted. 0 if it has not arrived yet.' },
      expires: EXPIRES,
      revoked: {
        oneOf: [schema('Integer'), { type: 'null' }],
        description: 'What revocations have taken back. Null if there was none.',
      },
      left: LEFT,
    },
    {
      replayed: REPLAYED,
      warning: {
        ...TEXT,
        description:
          "Only for a grant: why the customer's current plan won't spend it, in words for a person.",
      },
    },
  ),
} as const;

const { 422: _, ...ERRORS } = WRITE_ERRORS;
const REJECTION = { headers: ['Counter-Outcome', 'Counter-Node?'] } as const;

const grant = {
  operationId: 'grantCredits',
  description:
    'Adds prepaid credits, which pay for usage after the allowance. An ID counts once, and a retry may have another `expires`. ' +
    'Requires the `assign` permission, and an enforced or soft policy with `history`.',
  parameters: [ID],
  responses: {
    ...ERRORS,
    200: success('The credits were granted, by this request or an earlier one.', { ...GRANT, json: GRANTED }),
    404: errorResponse(
      'no-policy',
      'The counter has no policy.',
      'no policy on this node matches "apples"; this request changed nothing',
      REJECTION,
    ),
    409: errorResponse(
      'too-many-grants',
      `The expiry has passed (\`grant-expired\`), ${MAX_GRANTS} other grants have something left (\`too-many-grants\`), the ` +
        'policy keeps no history (`no-history`), or `period-end` has no plan to refer to (`no-plan`).',
      `this counter already has ${MAX_GRANTS} grants with something left; this request changed nothing`,
      REJECTION,
    ),
    422: errorResponse(
      'grant-mismatch',
      'The ID belongs to a grant of another amount, so the outcome is `unknown`.',
      'the ID "pi_123" was already used for a grant of 5000; this request changed nothing',
      REJECTION,
    ),
  },
};

const revoke = {
  operationId: 'revokeCredits',
  description:
    'Raises the revoked part of one grant to `amount`, so repeats and reordering are harmless. What is used or has expired stays so. ' +
    'If the grant arrives later, it is reduced then. Requires the `assign` permission.',
  parameters: [ID],
  responses: {
    ...ERRORS,
    200: success('The grant was revoked, by this request or an earlier one.', {
      ...GRANT,
      json: { ...GRANTED, revoked: '4200', left: '0' },
    }),
  },
};

const PAGE = ['Counter-Consistency', 'Counter-Node', 'Link?'] as const;
const amount = (description: string) => ({ ...schema('Integer'), description });
const OPTIONAL_TEXT = { type: ['string', 'null'] };
const MARCH = '2027-03-15T18:30:00.000Z';

const LISTED_GRANT = object({
  id: { ...OPTIONAL_TEXT, description: 'Null for the credits with one expiry in a backup of version 1.' },
  time: { ...OPTIONAL_TEXT, format: 'date-time', description: 'When it was granted. Null along with `id`.' },
  amount: amount('The sum of the next four.'),
  used: amount('What it has paid for, less refunds.'),
  expired: amount('What was left at its expiry.'),
  revoked: amount('What revocations have taken back.'),
  left: amount('What it can still pay for.'),
  expires: EXPIRES,
});

const read = {
  operationId: 'readCredits',
  description:
    'A linearizable read. A grant is listed until 35 days after it expires. Each page has its newest first, but the pages have no order.',
  responses: {
    200: success('The credits that are left, and a page of grants.', {
      headers: PAGE,
      json: {
        name: 'api:acme',
        left: '400',
        grants: [
          {
            id: 'pi_123',
            time: MARCH,
            amount: '1000',
            used: '300',
            expired: '0',
            revoked: '300',
            left: '400',
            expires: JUNE,
          },
        ],
        next: null,
      },
      schema: object({ name: NAME, left: LEFT, grants: { type: 'array', items: LISTED_GRANT }, next: NEXT }),
    }),
    503: noMajority(['Counter-Node?', 'Retry-After']),
  },
};

const CHANGE = object(
  {
    time: { ...TEXT, format: 'date-time' },
    token: {
      ...OPTIONAL_TEXT,
      description: 'The name of the token that made the change. Null without tokens.',
    },
    note: OPTIONAL_TEXT,
    type: { enum: [...CHANGE_TYPES] },
  },
  {
    subscription: schema('Subscription'),
    id: { ...TEXT, description: 'That of the override or the grant.' },
    override: { oneOf: [schema('Override'), { type: 'null' }], description: 'Null if it was ended.' },
    previous: amount("The counter's value before a reset."),
    value: amount('Its value afterward.'),
    amount: amount('What was granted.'),
    expires: EXPIRES,
    total: { ...OPTIONAL_TEXT, description: 'The `amount` of a revocation. Null for all of the grant.' },
    revoked: amount('What this revocation took back, or for a grant, one that came first.'),
  },
);

const activity = {
  operationId: 'listActivity',
  description:
    'A linearizable read of the changes of the last 400 days, or since an erase. Usage and refunds are not among them. Requires the ' +
    '`assign` permission, because notes are internal.',
  responses: {
    200: success('A page of changes, newest first.', {
      headers: PAGE,
      json: {
        name: 'api:acme',
        activity: [
          { time: MARCH, token: 'billing', note: null, type: 'subscription', subscription: { plan: 'pro' } },
        ],
        next: null,
      },
      schema: object({ name: NAME, activity: { type: 'array', items: CHANGE }, next: NEXT }),
    }),
    ...INTERNAL_ERROR,
    503: noMajority(['Counter-Node?', 'Retry-After']),
  },
};

export const creditDocs = { grant, revoke, read, activity };
