/** Holds on token buckets (docs/internals/state-machine.md, "Holds", rule 6). */
import test from 'ava';
import { ANY_REQUEST } from '../../src/counter/entries/digest.ts';
import { type Bounds, UNBOUNDED } from '../../src/counter/limits/bounds.ts';
import { limits, setUp } from './bucket.ts';
import { add, commit, hold, onHold, rate, resize, voidHold } from './operations.ts';

test('long calls get as many tokens with holds as with additions', (t) => {
  const { send } = setUp();
  let tokens = 0;
  for (let now = 0; now <= 15_000; now += 250) {
    if (now >= 3_000) send(now, commit(`${now - 3_000}`));
    if (send(now, hold(`${now}`, 50n, { limits }))) tokens += 50;
  }
  t.is(tokens, 100 + 1_500);
});

test('a hold cannot bank tokens', (t) => {
  const { send, tokensAt } = setUp();
  send(0, hold('h', 100n, { limits }));
  t.true(send(900, { ...add(90n), limits }));
  send(900, voidHold('h'));
  t.is(tokensAt(900), 10n);
});

test('a resize takes or returns the difference, but never tokens that were refilled', (t) => {
  for (const now of [500, 5_000]) {
    const { send, tokensAt } = setUp();
    send(0, hold('h', 60n, { limits }));
    const unrefilled = 100n - tokensAt(now);
    t.true(send(now, resize('h', 130n, 1)));
    t.true(send(now, { ...add(30n - unrefilled), limits }));
    t.false(send(now, resize('h', 131n, 2)));
    send(now, resize('h', 20n, 3));
    t.is(tokensAt(now), 50n + unrefilled);
    send(now, voidHold('h'));
    t.is(tokensAt(now), 70n + unrefilled);
  }
});

/** A resize with the bounds that a policy supplies. */
function resizeUnder(plan: Partial<Bounds>, amount: bigint, revision: number) {
  return onHold('h', {
    type: 'resize-hold',
    amount,
    revision,
    ...UNBOUNDED,
    expiry: { type: 'never' },
    ...plan,
  });
}

test('a bucket from a new plan refunds only what the hold took from it', (t) => {
  const { send, tokensAt } = setUp();
  send(0, hold('h', 60n, { limits: [rate(100n, 2_000)] }));
  send(0, { ...add(90n), limits });
  t.true(send(0, resizeUnder({ limits }, 65n, 1)));
  send(0, resize('h', 2n, 2));
  t.is(tokensAt(0), 8n);
  send(0, voidHold('h'));
  t.is(tokensAt(0), 10n);
});

test('a hold that grows out of its bucket does not pay twice when it returns', (t) => {
  const { send, tokensAt } = setUp();
  send(0, hold('h', 60n, { limits }));
  t.true(send(0, resizeUnder({ limits: [] }, 200n, 1)));
  send(0, resize('h', 20n, 2));
  t.true(send(0, resizeUnder({ limits }, 30n, 3)));
  t.is(tokensAt(0), 70n);
  send(0, voidHold('h'));
  t.is(tokensAt(0), 100n);
});

test('concurrent holds get full refunds while the refill pays off other debt', (t) => {
  const { send, tokensAt } = setUp();
  send(0, { ...add(60n), limits });
  for (const id of 'abcd') send(0, hold(id, 10n, { limits }));
  for (const id of 'abc') send(500, voidHold(id));
  send(500, commit('d', 3n));
  t.is(tokensAt(500), 100n - 60n + 50n - 3n);
});

test('an expired hold returns nothing, and its late commit takes only the excess', (t) => {
  const { send } = setUp();
  const slow = [rate(1n, 3_600_000, 10n)];
  send(0, hold('h', 8n, { limits: slow, ttl: 1_000 }));
  t.false(send(2_000, { ...add(3n), limits: slow }));
  t.true(send(2_000, commit('h', 9n)));
  t.deepEqual(
    [2n, 1n].map((amount) => send(2_000, { ...add(amount), limits: slow })),
    [false, true],
  );
});

test('a hold that is not prepaid takes its tokens when it is committed', (t) => {
  const { send, tokensAt } = setUp();
  send(0, hold('old', 30n, { limits, scope: 'internal', request: { others: [], digest: ANY_REQUEST } }));
  send(0, hold('new', 50n, { limits }));
  t.is(tokensAt(100), 30n);
  send(100, commit('old', 20n));
  t.is(tokensAt(100), 40n);
});
