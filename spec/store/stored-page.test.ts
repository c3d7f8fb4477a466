import test from 'ava';
import type { Operation } from '../../src/counter/operation.ts';
import { apply, zero } from '../../src/counter/state.ts';
import { valuesAlone } from '../../src/store/stored-page.ts';
import { PLAIN } from '../counter/operations.ts';

test('a local export includes a vote that the node has accepted but not learned to be chosen', (t) => {
  const ballot = { round: 1, node: 'lost' };
  const batch = (sequence: number) => ({
    type: 'sum' as const,
    origin: 'lost',
    number: { incarnation: 1, sequence },
    amount: 5n,
  });
  const first = { ballot, slot: 1, state: apply(zero, batch(1), 0) };
  const second = { ballot, slot: 2, state: apply(first.state, batch(2), 0) };
  const counters = new Map([
    ['accepted', { register: { promise: ballot, vote: second, chosen: first }, pending: null }],
    ['learned', { register: { promise: ballot, vote: first, chosen: second }, pending: null }],
  ]);
  t.deepEqual(
    valuesAlone(counters, 'survivor', { now: 0, isSet: true }).map(([, { total }]) => total),
    [10n, 10n],
  );
});

test("a local export without cluster time keeps TTLs and windows as stored, whatever the machine's clock says", (t) => {
  const ballot = { round: 1, node: 'a' };
  const number = { incarnation: 1, sequence: 1 };
  const step: Operation = {
    ...PLAIN,
    expiry: { type: 'window', time: 100 },
    limits: [{ max: 3n, window: 50 }],
  };
  const vote = {
    ballot,
    slot: 1,
    state: apply(zero, { type: 'ops', origin: 'a', number, operations: [step] }, 1_000),
  };
  const counters = new Map([['k', { register: { promise: ballot, vote, chosen: vote }, pending: null }]]);
  const endsAt = (now: number, isSet: boolean) =>
    valuesAlone(counters, 'a', { now, isSet }).map(([, { period, spent }]) => [period?.ends, spent[0]?.ends]);
  for (const now of [0, 1_070, 5_000]) t.deepEqual(endsAt(now, false), [[1_100, 1_050]]);
  t.deepEqual(endsAt(5_000, true), []);
});
