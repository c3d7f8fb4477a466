/** What `?all` adds to the OpenAPI description of `POST /counters`. */
import { MAX_ALL_OR_NOTHING, MAX_ALL_OR_NOTHING_BODY } from '../../../base/limits.ts';
import { errorResponse } from './parts.ts';

const description = `With \`all\`, the request adds to up to ${MAX_ALL_OR_NOTHING} counters with bounds and limits, all or nothing. No bound
is exceeded. 200 means that all amounts are counted. 409 means that none is or ever will be, and that nothing is held.
After a 520 or no response, **the cluster counts all amounts or none within ten seconds,** given a majority. A retry with the
same Idempotency-Key tells which: it gets 200, or 409 \`request-aborted\`. This is not a transaction: a reader can see one counter
change before another, and requests in flight near a limit can cause others to be rejected with \`contention\`.`;

const counters =
  `With \`all\`: up to ${MAX_ALL_OR_NOTHING} counters with distinct names, amounts other than 0, and no \`saturate\`. With \`all\` in ` +
  `the query, the body may have ${MAX_ALL_OR_NOTHING_BODY} bytes.`;

const ABOUT_HOLD = ['Counter-Held?', 'Hold-Status?'] as const;

const responses = {
  409: errorResponse(
    'quota-exceeded',
    'With `all`: the counter in `name` rejected its amount. None is counted or ever will be, and nothing is held. If ' +
      'several did, this is the one with the longest wait. With `hold`, `hold-ended` can also mean that all holds were ' +
      'placed earlier and this one has ended since; the others are then left as they are.',
    'counter "user/7": 990 of 1000 in this day are used, and this adds 40; nothing was changed',
    {
      headers: [
        'Counter-Outcome',
        'Retry-After?',
        'RateLimit-Policy?',
        'RateLimit?',
        'Idempotent-Replayed?',
        ...ABOUT_HOLD,
      ],
      fields: { name: 'user/7', value: '990', held: '0' },
    },
  ),
  422: errorResponse(
    'key-reused',
    'With `all`: the counter in `name` has the key or the hold ID for a different request, so the outcome is `unknown`.',
    'counter "user/7": this Idempotency-Key was already used for a different request, which may have been applied; this request changed nothing',
    { headers: ['Counter-Outcome', ...ABOUT_HOLD], fields: { name: 'user/7' } },
  ),
  503: errorResponse(
    'unavailable',
    'With `all`: this attempt changed nothing. If an earlier one got a 520 or no response, keep retrying.',
    'this node is overloaded; retry later',
    { headers: ['Counter-Outcome', 'Retry-After', 'Counter-Node?'] },
  ),
  520: errorResponse(
    'outcome-unknown',
    'With `all`: some amounts may be counted and others held. Retry with the same Idempotency-Key or hold ID. ' +
      'Without `all`, this is an internal error; please report it.',
    'counter "org/1" did not confirm in time, so some amounts may be counted and others held; the cluster will count ' +
      'all or none; retry with the same Idempotency-Key to learn which',
    { headers: ['Counter-Outcome?'], fields: { name: 'org/1' } },
  ),
};

export const ALL_OR_NOTHING = { description, counters, responses };
