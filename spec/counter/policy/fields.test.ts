import test from 'ava';
import { BOUNDS } from '../../../clients/js/src/arguments.ts';
import { subscriptionBody } from '../../../clients/js/src/plans.ts';
import { QUERY_FIELDS, SUBSCRIPTION_FIELDS } from '../../../src/counter/policy/fields.ts';

// The CLI derives its options from the fields, and sends them through the client, which has its own lists.
test('the client knows every field of a request and of a subscription', (t) => {
  const renamed = QUERY_FIELDS.filter(({ name }) => !BOUNDS.some((known) => known === name));
  t.deepEqual(
    renamed.map(({ name }) => name),
    ['limit', 'burst'],
  );
  for (const { name } of SUBSCRIPTION_FIELDS)
    t.notThrows(() => subscriptionBody({ plan: 'pro', [name]: undefined }), name);
});
