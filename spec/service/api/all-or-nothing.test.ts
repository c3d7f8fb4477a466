/** The coordinator of all-or-nothing requests, on an in-process cluster. */
import test from 'ava';
import { MAX_RETENTION_MS } from '../../../src/base/limits.ts';
import type { Limit } from '../../../src/counter/limits/meters.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import type { Part, Result } from '../../../src/service/api/execute.ts';
import { holdKey, plainKey } from '../../../src/service/api/keys.ts';
import { ApiCluster, all, COMMIT, faulty, keyed, keyOf, onHold, part, VOID } from './cluster.ts';

const three = all('order', part('x', 1n), part('y', 2n), part('z', 3n, { max: 3n }));
const tooMuch = all('order', part('x', 1n), part('y', 2n), part('z', 4n, { max: 3n }));
const [NONE, ALL] = [
  ['0+0', '0+0', '0+0'],
  ['1+0', '2+0', '3+0'],
];

const perWindow = (max: bigint, length: number): Partial<Part> => ({
  limits: [{ type: 'window', max, length }],
});

test('all amounts are counted once, even if another node retries with the names in another order', (t) => {
  const api = new ApiCluster();
  const totals = (result: Result) =>
    result.type === 'all' && result.results.map(({ part, result }) => `${part.name}=${result.value.total}`);
  t.deepEqual(totals(api.run(three)), ['x=1', 'y=2', 'z=3']);
  const retry = { ...three, parts: three.parts.toReversed() };
  t.deepEqual(totals(api.run(retry, api.executeAt('c'))), ['z=3', 'y=2', 'x=1']);
  t.deepEqual(api.counters('x', 'y', 'z'), ALL);
});

test("a retry matches although the node's retention and the calendar period have changed", (t) => {
  const api = new ApiCluster();
  const daily = (end: number): Limit => ({
    type: 'calendar',
    max: 5n,
    calendar: 'day/1/UTC',
    ends: [end, end + 86_400_000],
  });
  const request = (end: number) => all('order', part('x', 1n, { limits: [daily(end)] }));
  api.cluster.setTime(86_400_000 - 1);
  t.is(api.run(request(86_400_000)).type, 'all');
  api.cluster.setTime(86_400_000);
  t.is(api.run({ ...request(2 * 86_400_000), key: plainKey('order', 120_000) }).type, 'all');
  t.deepEqual(api.counters('x'), ['1+0']);
});

test('one rejection counts nothing, and stays final after the counter has room', (t) => {
  const api = new ApiCluster();
  api.run({ type: 'sum', counter: 'z', amount: 1n });
  const blamesZ = { type: 'none', cause: { part: { name: 'z' }, result: { type: 'out of bounds' } } };
  t.like(api.run(three), blamesZ);
  api.run({ type: 'operations', counter: 'z', operations: [DELETE] });
  t.like(api.run(three), blamesZ);
  t.deepEqual(api.counters('x', 'y', 'z'), NONE);
});

test('a rejection reports the counter with the longest wait, and a bound that never resets is the longest', (t) => {
  const api = new ApiCluster();
  const limited = [1_000, 9_000, 5_000].map((length) => part(`per ${length}`, 1n, perWindow(1n, length)));
  t.is(api.run(all('first', ...limited)).type, 'all');
  const retryAt = api.cluster.testNode('a').time + 9_000;
  for (const _attempt of [1, 2])
    t.like(api.run(all('second', part('x', 1n), ...limited)), {
      cause: { part: { name: 'per 9000' }, result: { retryAt } },
    });
  t.like(api.run(all('third', ...limited, part('x', 2n, { max: 1n }))), { cause: { part: { name: 'x' } } });
});

test('a key that belongs to another request is a mismatch, and leaves that request alone', (t) => {
  const api = new ApiCluster();
  t.is(api.run(three, faulty(api, { 'commit-hold y': 'request lost' })).type, 'unfinished');
  const mismatch = { type: 'none', cause: { part: { name: 'y' }, result: { type: 'hold mismatch' } } };
  t.like(api.run(all('order', part('w', 9n, { max: 1n }), part('v', 1n), part('y', 2n))), mismatch);
  t.deepEqual(api.counters('v', 'y'), ['0+0', '0+2']);
  t.is(api.run(three).type, 'all');
  api.run(keyed('y', int64Add(1n), keyOf('single')));
  t.like(api.run(all('single', part('y', 1n))), mismatch);
});

for (const step of ['hold', 'commit-hold']) {
  for (const fault of ['request lost', 'reply lost', 'unavailable'] as const) {
    test(`a retry finishes a request after a fault in one ${step}: ${fault}`, (t) => {
      const api = new ApiCluster();
      const result = api.run(three, faulty(api, { [`${step} y`]: fault }));
      t.deepEqual(result, { type: 'unfinished', name: 'y' });
      t.deepEqual(api.counters('x', 'z'), step === 'hold' ? ['0+1', '0+3'] : ['1+0', '3+0']);
      // The holds outlast the longest hold that a client would place for a single request.
      api.cluster.setTime(api.cluster.testNode('a').time + MAX_RETENTION_MS - 1);
      t.like(api.run(all('rival', part('z', 1n, { max: 3n }))), { type: 'none' });
      t.is(api.run(three).type, 'all');
      t.deepEqual(api.counters('x', 'y', 'z'), ALL);
    });
  }
}

test('a rejection is reported only once every counter has released its hold', (t) => {
  const api = new ApiCluster();
  t.like(api.run(tooMuch, faulty(api, { 'void-hold y': 'request lost' })), { type: 'unfinished', name: 'y' });
  t.deepEqual(api.counters('x', 'y', 'z'), ['0+0', '0+2', '0+0']);
  t.like(api.run(tooMuch), { type: 'none', cause: { part: { name: 'z' } } });
  t.deepEqual(api.counters('x', 'y', 'z'), NONE);
});

test('a hold that arrives after its request was rejected reserves nothing', (t) => {
  const api = new ApiCluster();
  t.is(api.run(tooMuch, faulty(api, { 'hold y': 'request lost' })).type, 'none');
  api.run(tooMuch, faulty(api, { 'void-hold y': 'request lost' }));
  t.deepEqual(api.counters('x', 'y', 'z'), NONE);
});

test('concurrent coordinators of one request count it once', (t) => {
  const api = new ApiCluster();
  const types: string[] = [];
  for (const node of 'abc') api.executeAt(node)(three, ({ type }) => types.push(type));
  api.cluster.settle();
  t.deepEqual(types, ['all', 'all', 'all']);
  t.deepEqual(api.counters('x', 'y', 'z'), ALL);
});

test('a node without a majority reports that its attempt changed nothing', (t) => {
  const api = new ApiCluster();
  api.cluster.isolate('c');
  t.like(api.run(three, api.executeAt('c')), { type: 'unavailable', isIsolated: true });
});

test("a client cannot void the coordinator's holds", (t) => {
  const api = new ApiCluster();
  api.run(three, faulty(api, { 'commit-hold y': 'request lost' }));
  api.run(onHold('y', 'order', VOID));
  t.deepEqual(api.counters('y'), ['0+2']);
});

test('with a TTL, the client ends each hold, and a retry after that voids nothing', (t) => {
  const api = new ApiCluster();
  const request = { ...three, key: holdKey('cart', MAX_RETENTION_MS), holdTtl: 60_000 };
  for (const _attempt of [1, 2]) t.is(api.run(request).type, 'all');
  t.like(api.run({ ...request, holdTtl: 61_000 }), { type: 'all' });
  api.run(onHold('y', 'cart', COMMIT));
  t.like(api.run(request), { type: 'ended', cause: { result: { hold: { status: 'committed' } } } });
  t.deepEqual(api.counters('x', 'y', 'z'), ['0+1', '2+0', '0+3']);
  api.cluster.setTime(api.cluster.testNode('a').time + 70_000);
  t.deepEqual(api.counters('x', 'y', 'z'), ['0+0', '2+0', '0+0']);
});
