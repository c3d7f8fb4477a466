import test from 'ava';
import { apply, zero } from '../../src/counter/state.ts';
import { valuesAlone } from '../../src/runtime/stored-page.ts';

test('a local export includes a vote that the node has accepted but not learned to be chosen', (t) => {
  const ballot = { round: 1, node: 'lost' };
  const batch = (sequence: number) => ({ origin: 'lost', number: { incarnation: 1, sequence }, amount: 5n });
  const first = { ballot, slot: 1, state: apply(zero, batch(1), 0) };
  const second = { ballot, slot: 2, state: apply(first.state, batch(2), 0) };
  const counters = new Map([
    ['accepted', { register: { promise: ballot, vote: second, chosen: first }, pending: null }],
    ['learned', { register: { promise: ballot, vote: first, chosen: second }, pending: null }],
  ]);
  t.deepEqual(
    valuesAlone(counters, 'survivor', 0).map(([, { total }]) => total),
    [10n, 10n],
  );
});
