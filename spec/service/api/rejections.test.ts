/** Rejections that are served by a read (docs/internals/state-machine.md, "Operations", rule 9). */
import test from 'ava';
import type { BatchedOperation, Operation } from '../../../src/counter/operation.ts';
import { type Add, int64Add } from '../../../src/counter/ops/add.ts';
import { TestCluster, typeOf } from '../../consensus/engine/test-cluster.ts';
import { keyed } from '../../counter/batches.ts';
import { ApiCluster, all, part } from './cluster.ts';

const HOUR = 3_600_000;
const add = (fields: Partial<Add>): Add => ({ ...int64Add(1n), min: null, max: null, ...fields });
const bucket = (count: bigint) => add({ limits: [{ type: 'bucket', max: 1n, length: HOUR, count }] });
const WINDOW = add({ max: 1n, expiry: { type: 'lifetime', time: 1_000 } });
const LIMIT = add({ limits: [{ type: 'window', max: 1n, length: 1_000 }] });

/** Returns the amount that was added to `x`, or the type of the rejection. */
function apply(cluster: TestCluster, node: string, operation: BatchedOperation): string {
  let outcome = 'no reply';
  cluster.testNode(node).core.apply('x', operation, (reply) => {
    if (reply.type === 'applied')
      outcome = reply.result.type === 'counted' ? `+${reply.result.applied}` : reply.result.type;
  });
  cluster.quiet();
  return outcome;
}

/** A cluster in which every node knows that `operation` has filled `x`. */
function filledBy(operation: Operation, time = 0): TestCluster {
  const cluster = TestCluster.led();
  cluster.setTime(time);
  apply(cluster, 'a', operation);
  cluster.tick(300);
  return cluster;
}

function flushes(cluster: TestCluster): number {
  cluster.settle();
  return cluster.nodes.values().reduce((sum, { writes }) => sum + writes.length, 0);
}

for (const [what, operation, outcome = 'out of bounds'] of [
  ['max', add({ max: 1n })],
  ['a window', WINDOW],
  ['a limit', LIMIT],
  ['a limit with expire', { ...LIMIT, expiry: { type: 'idle', time: HOUR } }],
  ['a token bucket', bucket(1n)],
  ['saturation', add({ max: 1n, saturates: true }), '+0'],
  ['a condition', { type: 'set', total: 1n, expiry: null, only: ['new'] }, 'not met'],
] satisfies [string, Operation, string?][]) {
  test(`a rejection by ${what} causes no flush on any node`, (t) => {
    const cluster = filledBy(operation);
    const before = flushes(cluster);
    cluster.setTime(500);
    for (const node of ['a', 'b', 'c']) t.is(apply(cluster, node, operation), outcome);
    t.is(flushes(cluster), before);
  });
}

test('an outdated prediction does not reject a request', (t) => {
  const cluster = filledBy(add({ max: 1n }));
  apply(cluster, 'a', int64Add(-1n));
  t.is(cluster.testNode('c').core.peek('x')?.total, 1n);
  t.is(apply(cluster, 'c', add({ max: 1n })), '+1');
  cluster.settle();
  t.deepEqual(cluster.values('x'), [1, 1, 1]);
});

test('a rejection that starts a TTL or raises a rate is written', (t) => {
  for (const [first, second] of [
    [int64Add(1n), WINDOW],
    [bucket(1n), bucket(3_600n)],
  ] as const) {
    const cluster = filledBy(first);
    t.is(apply(cluster, 'b', second), 'out of bounds');
    cluster.setTime(1_000);
    t.is(apply(cluster, 'b', second), '+1');
  }
});

test('a rejection restarts a window after the clocks were set back', (t) => {
  for (const operation of [WINDOW, LIMIT]) {
    const cluster = filledBy(operation, HOUR);
    cluster.setTime(0);
    t.is(apply(cluster, 'b', operation), 'out of bounds');
    cluster.setTime(1_000);
    t.is(apply(cluster, 'b', operation), '+1');
  }
});

test('a rejection with a key is stored', (t) => {
  const cluster = filledBy(add({ max: 1n }));
  const operation = keyed(add({ max: 1n }), 'key');
  t.is(apply(cluster, 'b', operation), 'out of bounds');
  apply(cluster, 'a', int64Add(-1n));
  t.is(apply(cluster, 'b', operation), 'out of bounds');
});

test('a rejection waits for a majority, but not for a slow node', (t) => {
  const cluster = filledBy(LIMIT);
  cluster.isLost = (from) => from === 'c';
  t.is(apply(cluster, 'a', LIMIT), 'out of bounds');
  cluster.isLost = (_from, _to, message) => typeOf(message) === 'readReply';
  t.is(apply(cluster, 'a', LIMIT), 'no reply');
});

test('an all-or-nothing request without a key is rejected without a flush', (t) => {
  const api = new ApiCluster();
  const request = (key: string) => ({
    ...all(key, part('org', 1n), part('user', 1n, { max: 1n })),
    isKeyGenerated: true,
  });
  t.like(api.run(request('first')), { type: 'all' });
  api.cluster.tick(300);
  const before = flushes(api.cluster);
  t.like(api.run(request('second')), {
    type: 'none',
    cause: { part: { name: 'user' }, result: { type: 'out of bounds' } },
  });
  t.is(flushes(api.cluster), before);
  api.cluster.isLost = (from) => from === 'c';
  let outcome = 'no reply';
  api.executeAt('a')({ ...request('hung'), type: 'all or nothing' }, ({ type }) => {
    outcome = type;
  });
  api.cluster.quiet();
  t.is(outcome, 'none');
  api.cluster.isLost = () => false;
  api.run({ type: 'operations', counter: 'user', operations: [int64Add(-1n)] }, api.executeAt('a'));
  t.like(api.run(request('third'), api.executeAt('c')), { type: 'all' });
});
