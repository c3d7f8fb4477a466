/** The OpenAPI descriptions of the routes for credits. */
import { MAX_CREDIT_EXPIRIES, MAX_KEY_BYTES } from '../../limits.ts';
import { noMajority, WRITE_ERRORS } from './counters.ts';
import { errorResponse, NAME, object, REPLAYED, schema, success, TEXT } from './parts.ts';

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
      amount: { ...schema('Integer'), description: 'What was granted. 0 if the revocation came first.' },
      expires: EXPIRES,
      revoked: {
        oneOf: [schema('Integer'), { type: 'null' }],
        description: 'What the revocation took back. Null if there was none.',
      },
      left: LEFT,
    },
    { replayed: REPLAYED },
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
      'grant-revoked',
      'The ID was revoked first (`grant-revoked`), the expiry has passed (`grant-expired`), the credits have ' +
        `${MAX_CREDIT_EXPIRIES} other expiries (\`too-many-expiries\`), the policy keeps no history (\`no-history\`), or ` +
        '`period-end` has no plan to refer to (`no-plan`).',
      'the grant "pi_123" was revoked before it arrived; this request changed nothing',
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
    "Takes at most the grant's amount from the credits that are left with its expiry, once. An unknown ID can no longer " +
    'be granted. Requires the `assign` permission.',
  parameters: [ID],
  responses: {
    ...ERRORS,
    200: success('The grant was revoked, by this request or an earlier one.', {
      ...GRANT,
      json: { ...GRANTED, revoked: '4200', left: '0' },
    }),
  },
};

const read = {
  operationId: 'readCredits',
  description: 'A linearizable read.',
  responses: {
    200: success('The unexpired credits by expiry, in the order in which they are used.', {
      headers: ['Counter-Node'],
      json: { name: 'api:acme', left: '4200', credits: [{ left: '4200', expires: JUNE }] },
      schema: object({
        name: NAME,
        left: LEFT,
        credits: { type: 'array', items: object({ left: schema('Integer'), expires: EXPIRES }) },
      }),
    }),
    503: noMajority(['Counter-Node?', 'Retry-After']),
  },
};

export const creditDocs = { grant, revoke, read };
