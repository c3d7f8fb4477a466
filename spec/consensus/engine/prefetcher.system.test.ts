import test from 'ava';
import { MAX_PARKED_KEYS, PREFETCH_TIMEOUT_TICKS } from '../../../src/consensus/engine/prefetcher.ts';
import { PageFaults } from '../../../src/consensus/store/lmdb/page-faults.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { keyed } from '../../counter/batches.ts';
import { FakeClock } from '../../fake-clock.ts';
import { commitPoints, names, write } from '../sync/steps.ts';
import { TestCluster } from './test-cluster.ts';

/** Makes a node's store cold. `faults` lists the keys that were read without a prefetch. */
function evict(cluster: TestCluster, node: string) {
  const { store, core } = cluster.testNode(node);
  const [cached, faults, inFlight] = [new Set<string>(), [] as string[], [] as (() => void)[]];
  store.readPages = ({ counters, entries }, done) =>
    inFlight.push(() => {
      for (const key of [...counters, ...entries]) cached.add(key);
      done();
    });
  const watched =
    <T>(read: (key: string) => T) =>
    (key: string) => {
      if (!cached.has(key)) faults.push(key);
      return read(key);
    };
  store.load = watched(store.load.bind(store));
  store.entry = watched(store.entry.bind(store));
  const finish = () => {
    while (inFlight.length > 0) inFlight.pop()?.();
    cluster.quiet();
  };
  return { store, core, faults, inFlight, finish };
}

test('no node reads a counter or an entry before its pages are in memory', (t) => {
  const cluster = TestCluster.led();
  const disks = ['a', 'b', 'c'].map((node) => evict(cluster, node));
  const { core } = cluster.testNode('b');
  const operation = keyed(int64Add(1n), 'key');
  core.prefetcher.request('x', [operation.key.id], () => core.apply('x', operation, () => {}));
  for (let tick = 0; tick < 50; tick += 1) {
    for (const { finish } of [...disks, ...disks]) finish();
    cluster.tick(1);
  }
  t.deepEqual(cluster.values('x'), [1, 1, 1]);
  t.deepEqual(
    disks.flatMap(({ faults }) => faults),
    [],
  );
});

test('the requests for one counter keep their order, and other counters pass them', (t) => {
  const { core, store, inFlight, finish } = evict(TestCluster.led(), 'a');
  const order: string[] = [];
  const request = (counter: string, label = counter) =>
    core.prefetcher.request(counter, [], () => order.push(label));
  request('x', 'first');
  request('y');
  store.isRecent = () => true;
  request('x', 'second');
  request('hot');
  t.is(inFlight.length, 1);
  finish();
  t.deepEqual(order, ['hot', 'first', 'y', 'second']);
});

test('a write whose counter and key are in memory does not wait for the pages of others', (t) => {
  const { core, store, finish } = evict(TestCluster.led(), 'a');
  const [known, unknown] = [keyed(int64Add(1n), 'known'), keyed(int64Add(1n), 'unknown')];
  store.isRecent = () => true;
  store.isRecentEntry = (key) => key.endsWith(known.key.id);
  const order: string[] = [];
  core.prefetcher.request('x', [unknown.key.id], () => order.push('x'));
  core.prefetcher.request('y', [known.key.id], () => order.push('y'));
  t.deepEqual(order, ['y']);
  finish();
  t.deepEqual(order, ['y', 'x']);
});

test('a follower that waits for its disk needs no catch-up, and the cluster commits without it', (t) => {
  const cluster = TestCluster.led();
  const { core, finish } = evict(cluster, 'b');
  const { catchUps } = core.stats;
  write(cluster, 'a', ...names(3));
  cluster.tick(2);
  t.is(cluster.testNode('a').answers.length, 3);
  cluster.tick(15);
  for (let round = 0; round < 3; round += 1) {
    finish();
    cluster.settle();
  }
  t.is(new Set(commitPoints(cluster)).size, 1);
  t.is(core.stats.catchUps, catchUps);
});

test('prefetches grow while their pages are cached, and shrink again once they wait for the disk', (t) => {
  const cluster = TestCluster.led(['a']);
  const { core, store } = evict(cluster, 'a');
  const sizes: number[] = [];
  let finish = () => {};
  store.readPages = ({ counters }, done) => {
    sizes.push(counters.length);
    finish = done;
  };
  for (const counter of names(2_000)) core.prefetcher.request(counter, [], () => {});
  for (const ticks of [0, 0, 0, 0, 0, 5, 5, 5, 5]) {
    cluster.tick(ticks);
    finish();
  }
  t.deepEqual(sizes, [1, 32, 64, 128, 256, 256, 128, 64, 32, 32]);
});

test('a hung disk delays a bounded number of requests for a bounded time', (t) => {
  const cluster = TestCluster.led(['a']);
  const { core, finish } = evict(cluster, 'a');
  const outcomes: boolean[] = [];
  for (const counter of names(MAX_PARKED_KEYS + 1))
    core.prefetcher.request(counter, [], (isReady) => outcomes.push(isReady));
  t.deepEqual(outcomes, [false]);
  cluster.tick(PREFETCH_TIMEOUT_TICKS);
  finish();
  t.is(outcomes.length, MAX_PARKED_KEYS + 1);
  t.false(outcomes.includes(true));
});

test('a few page faults do not make a store cold, however rarely it reads the data file', (t) => {
  const clock = new FakeClock();
  let count = 0;
  const faults = new PageFaults(clock, () => count);
  for (let read = 0; read < 1_000; read += 1) {
    // One path from the root to a leaf, which the kernel has reclaimed because it was idle.
    if (read % 50 === 0) count += 3;
    clock.advance(100);
    faults.read();
    if (faults.isCold) return t.fail(`cold after ${read} reads`);
  }
  t.pass();
});

test('a store is cold while its reads come with page faults, and for a while after that', (t) => {
  const clock = new FakeClock();
  let count = 1_000;
  const faults = new PageFaults(clock, () => count);
  const isColdAfter = (reads: number, faultsPerRead: number) => {
    for (let left = reads; left > 0; left -= 1) {
      count += faultsPerRead;
      clock.advance(1);
      faults.read();
    }
    return faults.isCold;
  };
  t.deepEqual(
    [isColdAfter(1_000, 0.01), isColdAfter(200, 1), isColdAfter(1_000, 0), isColdAfter(10_000, 0)],
    [false, true, true, false],
  );
});
