import test from 'ava';
import { BYTES_PER_PAGE, LAZY_FLUSH_SIZE, MAX_DIGITS } from '../../../src/base/limits.ts';
import type { PeerMessage } from '../../../src/consensus/cluster/messages.ts';
import { UNMEASURED } from '../../../src/consensus/cluster/network-health.ts';
import {
  CATCH_UP_TIMEOUT_TICKS,
  DISTANCE_DELAY_TICKS,
  UNPACED_PAGES,
} from '../../../src/consensus/sync/catch-up.ts';
import { keyed } from '../../counter/batches.ts';
import { add } from '../../counter/operations.ts';
import { about } from '../engine/messages.ts';
import { TestCluster } from '../engine/test-cluster.ts';
import { commitPoints, holders, names, purge, remove, write } from './steps.ts';

const THREE = ['a', 'b', 'c'];

/** Pages have one name, and purging doesn't wait for absent voters once `pass` has been called. */
const OPTIONS = { pageSize: 1, absentVoterTimeout: 1_000 };

/** Lets the absent voter timeout pass, and the reachable nodes purge. */
function pass(cluster: TestCluster): void {
  cluster.settle();
  cluster.setTime(cluster.testNode('a').time + OPTIONS.absentVoterTimeout);
  purge(cluster);
}

/** `c` is cut off, and has missed an increment of each of `counters`. */
function behind(counters: readonly string[], pageSize = 1): TestCluster {
  const cluster = TestCluster.led(THREE, { ...OPTIONS, pageSize });
  cluster.isolate('c');
  write(cluster, 'a', ...counters);
  cluster.settle();
  cluster.sent.length = 0;
  return cluster;
}

const pagesOf = (cluster: TestCluster) =>
  cluster.sent.flatMap(({ message }) => (message.type === 'catchUpPage' ? message : []));

const isAfter = (name: string) => (_from: string, _to: string, message: PeerMessage) =>
  message.type === 'catchUp' && message.after >= name;

const chosenAt = (cluster: TestCluster, node: string, counter: string) =>
  cluster.testNode(node).core.local.counters.chosen(counter);

test('a node that returns fetches the votes that it missed, and no others, from one peer', (t) => {
  const cluster = behind(names(5), 2);
  cluster.connectAll();
  const votes = pagesOf(cluster).map((page) => page.votes.map(({ counter }) => counter));
  t.deepEqual(votes, [['k0'], ['k1', 'k2'], ['k3', 'k4']]);
  t.deepEqual(cluster.routes('catchUp'), ['c>a', 'c>a', 'c>a']);
  t.deepEqual(cluster.values('k4'), [1, 1, 1]);
  cluster.settle();
  t.is(new Set(commitPoints(cluster)).size, 1);
  t.is(cluster.testNode('c').core.stats.fullResyncs, 0);
});

test('a node that has missed nothing fetches nothing when it restarts', (t) => {
  const cluster = TestCluster.led();
  cluster.crash('c');
  cluster.connectAll();
  cluster.settle();
  t.deepEqual(cluster.routes('catchUp'), []);
});

test('the commit point stays until the last page, and a crash before that starts the catch-up over', (t) => {
  const cluster = behind(names(4));
  const before = commitPoints(cluster)[2];
  cluster.isLost = isAfter('k1');
  cluster.connectAll();
  cluster.settle();
  t.deepEqual([holders(cluster, 'k1'), holders(cluster, 'k2')], ['abc', 'ab']);
  t.is(commitPoints(cluster)[2], before);
  cluster.crash('c');
  cluster.isLost = () => false;
  cluster.connectAll();
  cluster.settle();
  t.is(new Set(commitPoints(cluster)).size, 1);
  t.deepEqual(cluster.values('k3'), [1, 1, 1]);
});

for (const type of ['catchUp', 'catchUpPage']) {
  test(`a node asks again if a ${type} is lost`, (t) => {
    const cluster = behind(names(3));
    cluster.isLost = (_from, _to, message) =>
      message.type === type && 'after' in message && message.after === 'k0';
    cluster.connectAll();
    cluster.isLost = () => false;
    cluster.tick(CATCH_UP_TIMEOUT_TICKS);
    t.deepEqual(cluster.values('k2'), [1, 1, 1]);
  });
}

test('a duplicate page is followed by one request, not two', (t) => {
  const cluster = behind(names(3));
  cluster.isLost = isAfter('k0');
  cluster.connectAll();
  const requests = cluster.routes('catchUp').length;
  cluster.testNode('c').core.receive('a', pagesOf(cluster));
  cluster.quiet();
  t.is(cluster.routes('catchUp').length, requests);
});

test('if the link to its source goes down, a catch-up continues from another peer in the next tick', (t) => {
  const cluster = behind(names(3));
  cluster.isLost = (from, to, message) => to === 'a' && isAfter('k0')(from, to, message);
  cluster.connectAll();
  cluster.sent.length = 0;
  cluster.disconnect('a', 'c');
  cluster.tick(1);
  t.deepEqual(
    pagesOf(cluster).map(({ after }) => after),
    ['k0', 'k1'],
  );
  t.deepEqual(cluster.values('k2'), [1, 1, 1]);
});

test('if its source stays connected but sends no page, a catch-up continues from another peer', (t) => {
  const cluster = behind(names(3));
  cluster.isLost = (from, _to, { type }) => from === 'a' && type === 'catchUpPage';
  cluster.connectAll();
  cluster.tick(CATCH_UP_TIMEOUT_TICKS);
  t.deepEqual(cluster.values('k2'), [1, 1, 1]);
});

test('a long catch-up pauses between pages only while clients are writing', (t) => {
  const pagesPerTick = (isInUse: boolean) => {
    const cluster = behind(names(3 * UNPACED_PAGES));
    if (isInUse) write(cluster, 'c', 'busy');
    cluster.connectAll();
    const first = pagesOf(cluster).length;
    cluster.tick(1);
    return [first, pagesOf(cluster).length - first];
  };
  t.deepEqual(pagesPerTick(false), [3 * UNPACED_PAGES + 1, 0]);
  t.deepEqual(pagesPerTick(true), [UNPACED_PAGES, 1]);
});

for (const [what, operationOf] of Object.entries({
  counters: () => add(1n),
  'idempotency keys': (key: string) => keyed(add(1n), key),
})) {
  test(`a catch-up finishes although clients create ${what} faster than its paced pages arrive`, (t) => {
    const cluster = behind([]);
    let next = 10_000;
    // The names ascend, like timestamps, so each new one is ahead of the catch-up.
    const create = (count: number) => {
      for (const key of names(count))
        cluster.testNode('a').core.apply(`order:${next++}`, operationOf(key), () => {});
      cluster.quiet();
    };
    create(3 * UNPACED_PAGES);
    cluster.settle();
    const { core } = cluster.testNode('c');
    const before = core.stats.catchUps;
    write(cluster, 'c', 'busy');
    cluster.connectAll();
    for (let tick = 0; tick < 10 * UNPACED_PAGES; tick += 1) {
      create(2);
      cluster.tick(1);
    }
    t.is(core.stats.catchUps, before + 1);
  });
}

test('a few hot counters among many idle ones do not end the pauses', (t) => {
  const counters = names(30 * UNPACED_PAGES).sort();
  const hot = counters.filter((_, at) => at % 10 === 0);
  const cluster = behind(counters, 10);
  cluster.connectAll();
  cluster.settle();
  cluster.isolate('c');
  write(cluster, 'a', ...hot);
  cluster.settle();
  write(cluster, 'c', 'busy');
  cluster.sent.length = 0;
  cluster.connectAll();
  for (let tick = 0; tick < 5; tick += 1) {
    write(cluster, 'a', ...hot);
    cluster.tick(1);
  }
  t.is(pagesOf(cluster).length, UNPACED_PAGES + 5);
});

test('pages are short while the majority depends on the node that catches up, so that writes get through', (t) => {
  const pagesWith = (hasThird: boolean) => {
    const cluster = behind([], 1_000);
    for (const counter of names(300))
      cluster.testNode('a').core.apply(counter, keyed(add(1n), 'key'), () => {});
    cluster.settle();
    if (hasThird) cluster.connectAll();
    else {
      cluster.isolate('b');
      cluster.connect(['a', 'c']);
    }
    cluster.settle();
    t.is(cluster.testNode('c').disk.counters.size, 301);
    const rows = cluster.sent.flatMap(({ to, message }) =>
      to === 'c' && message.type === 'entriesPage' ? message.entries.length : [],
    );
    return [Math.max(...pagesOf(cluster).map(({ votes }) => votes.length)), Math.max(...rows)];
  };
  t.deepEqual(pagesWith(true), [300, 300]);
  t.deepEqual(pagesWith(false), [128, 128]);
});

test('short pages grow with the distance, but not while its estimate may still be too high', (t) => {
  const cluster = TestCluster.led(THREE, { network: { ...UNMEASURED, farthest: 20 } });
  cluster.isolate('c');
  write(cluster, 'a', ...names(1_000));
  cluster.tick(DISTANCE_DELAY_TICKS);
  cluster.isolate('b');
  const release = cluster.delay(isAfter('k3'));
  cluster.connect(['a', 'c']);
  cluster.tick(DISTANCE_DELAY_TICKS);
  release();
  // The delayed page was requested repeatedly. The first one also covers a counter that hasn't changed.
  const sizes = new Map(pagesOf(cluster).map(({ after, votes }) => [after, votes.length]));
  t.deepEqual([...sizes.values()], [127, 128, 384, 361]);
});

test('short pages follow each other without pauses, although clients are writing', (t) => {
  const cluster = behind(names(128 * 2 * UNPACED_PAGES), 1_000);
  cluster.isolate('b');
  const { core } = cluster.testNode('c');
  const before = core.stats.catchUps;
  write(cluster, 'c', 'busy');
  cluster.connect(['a', 'c']);
  t.is(core.stats.catchUps, before + 1);
});

test('a short page examines as many unchanged counters as any other', (t) => {
  const cluster = behind(names(2_500), 1_000);
  cluster.connectAll();
  cluster.settle();
  cluster.isolate('c');
  write(cluster, 'a', 'k0', 'k2', 'k999');
  cluster.settle();
  cluster.isolate('b');
  cluster.sent.length = 0;
  cluster.connect(['a', 'c']);
  // A second catch-up follows, into the next term.
  const pages = pagesOf(cluster).slice(0, 3);
  t.deepEqual(
    pages.map(({ votes }) => votes.map(({ counter }) => counter)),
    [['k0'], ['k2'], ['k999']],
  );
});

test('a node whose disk hangs stops asking for pages, so that they do not pile up in memory', (t) => {
  const counters = names(6 * LAZY_FLUSH_SIZE);
  const cluster = behind(counters, LAZY_FLUSH_SIZE / 2);
  cluster.hungDisks.add('c');
  write(cluster, 'c', 'pending');
  cluster.connectAll();
  cluster.tick(20);
  const { core } = cluster.testNode('c');
  t.true(core.local.counters.size <= 5 * LAZY_FLUSH_SIZE, `${core.local.counters.size}`);
  cluster.hungDisks.clear();
  cluster.settle();
  t.is(cluster.testNode('c').disk.counters.size, counters.length + 2);
});

test('a page of large states ends at the size limit', (t) => {
  const cluster = behind([], 2_000);
  for (const counter of names(1_500)) cluster.testNode('a').increment(counter, 10n ** BigInt(MAX_DIGITS - 1));
  cluster.settle();
  cluster.connectAll();
  const sizes = pagesOf(cluster).map(({ votes }) => votes.length);
  t.true(Math.max(...sizes) < BYTES_PER_PAGE / 400, `${sizes}`);
  t.is(
    sizes.reduce((sum, size) => sum + size),
    1_500,
  );
});

test('a full resync deletes the counters that were purged in the meantime, and keeps all others', (t) => {
  const cluster = TestCluster.led(THREE, OPTIONS);
  // One page of the sender then covers more records than the receiver compares at a time.
  const deleted = names(7);
  write(cluster, 'a', ...deleted, 'kept');
  cluster.settle();
  cluster.isolate('c');
  remove(cluster, 'a', ...deleted);
  write(cluster, 'a', 'new');
  pass(cluster);
  t.is(holders(cluster, 'k3'), 'c');
  cluster.connectAll();
  purge(cluster);
  t.is(cluster.testNode('c').core.stats.fullResyncs, 1);
  for (const { disk } of cluster.nodes.values())
    t.deepEqual([...disk.counters.keys()].sort(), ['first', 'kept', 'new']);
  t.deepEqual(cluster.values('kept'), [1, 1, 1]);
});

test('a full resync also deletes a record that is not on disk yet', (t) => {
  const cluster = behind(['x']);
  const stale = chosenAt(cluster, 'a', 'x');
  if (stale === null) return t.fail();
  remove(cluster, 'a', 'x');
  pass(cluster);
  const release = cluster.delay((_from, _to, { type }) => type === 'catchUpPage');
  cluster.connectAll();
  cluster.testNode('c').core.receive('a', [about('x', { type: 'learn', chosen: stale })]);
  release();
  t.deepEqual(cluster.values('x'), [0, 0, 0]);
});

test('a delayed learn that arrives after its page does not resurrect a purged counter', (t) => {
  const cluster = behind(['apples', 'y', 'z']);
  const stale = chosenAt(cluster, 'a', 'apples');
  if (stale === null) return t.fail();
  remove(cluster, 'a', 'apples');
  pass(cluster);
  const release = cluster.delay(isAfter('y'));
  cluster.connectAll();
  cluster.testNode('c').core.receive('a', [about('apples', { type: 'learn', chosen: stale })]);
  cluster.quiet();
  release();
  purge(cluster);
  t.deepEqual(cluster.values('apples'), [0, 0, 0]);
  t.is(holders(cluster, 'apples'), '');
});

test('a purge between two pages turns the rest of the catch-up into a full resync', (t) => {
  const cluster = TestCluster.led(THREE, OPTIONS);
  write(cluster, 'a', 'x', 'z');
  cluster.settle();
  cluster.isolate('c');
  remove(cluster, 'a', 'z');
  cluster.settle();
  const release = cluster.delay(
    (from, to, message) => (from === 'c' && message.type === 'heartbeat') || isAfter('x')(from, to, message),
  );
  cluster.connectAll();
  cluster.setTime(OPTIONS.absentVoterTimeout);
  purge(cluster);
  t.is(holders(cluster, 'z'), 'c');
  release();
  t.deepEqual(cluster.values('z'), [0, 0, 0]);
  t.is(cluster.testNode('c').core.stats.fullResyncs, 1);
});

test('a page whose purge point is above the target restarts the catch-up', (t) => {
  const cluster = behind(['x', 'z']);
  const [target] = commitPoints(cluster);
  const release = cluster.delay(
    (from, to, message) =>
      (from === 'c' && message.type === 'heartbeat') ||
      (to === 'c' && message.type === 'advance') ||
      isAfter('x')(from, to, message),
  );
  cluster.connectAll();
  // `z` was alive at the target, so `c` must not conclude that it was zero there.
  remove(cluster, 'a', 'z');
  pass(cluster);
  t.is(holders(cluster, 'z'), '');
  const node = cluster.testNode('c');
  const requests = cluster.sent.splice(0).filter(({ message }) => message.type === 'catchUp');
  cluster.isLost = (_from, _to, { type }) => type === 'catchUp' || type === 'advance';
  cluster.testNode('a').core.receive(
    'c',
    requests.slice(-1).map(({ message }) => message),
  );
  cluster.settle();
  t.like(pagesOf(cluster), [{ after: 'x', until: null }]);
  t.not(commitPoints(cluster)[2], target);
  cluster.isLost = () => false;
  cluster.tick(CATCH_UP_TIMEOUT_TICKS);
  release();
  cluster.settle();
  t.is(new Set(commitPoints(cluster)).size, 1);
  t.is(node.core.stats.fullResyncs, 1);
});

test('a page from a sender that is below the target does not complete a catch-up', (t) => {
  const cluster = TestCluster.led(THREE, OPTIONS);
  cluster.isolate('c');
  write(cluster, 'a', 'x');
  cluster.settle();
  cluster.isLost = (_from, to, { type }) => to === 'b' && (type === 'advance' || type === 'catchUpPage');
  write(cluster, 'a', 'z');
  cluster.settle();
  const { isLost } = cluster;
  cluster.isLost = (from, to, message) =>
    isLost(from, to, message) || (to === 'a' && isAfter('first')(from, to, message));
  cluster.connectAll();
  // The target comes from `a`, but the remaining pages come from `b`, which doesn't know that `z` is chosen.
  cluster.disconnect('a', 'c');
  cluster.settle();
  const [leader, source, receiver] = commitPoints(cluster);
  t.not(source, leader);
  t.is(receiver, source);
});

test('a page that answers a request from another start is ignored', (t) => {
  const cluster = behind(['x']);
  cluster.isLost = (_from, to, { type }) => to === 'c' && type === 'catchUpPage';
  cluster.connectAll();
  const before = commitPoints(cluster);
  // Before a crash took its commit point back, `c` may have asked for the votes above a later one.
  for (const page of pagesOf(cluster))
    cluster.testNode('c').core.receive('a', [{ ...page, start: page.commitPoint, until: null, votes: [] }]);
  cluster.settle();
  t.deepEqual(commitPoints(cluster), before);
});

test('a node that missed a delete finds out from one that missed the whole life of the counter', (t) => {
  const cluster = TestCluster.led(['a', 'b', 'c', 'd', 'e'], OPTIONS);
  cluster.isolate('e');
  write(cluster, 'a', 'x');
  cluster.settle();
  cluster.isolate('d');
  remove(cluster, 'a', 'x');
  pass(cluster);
  t.is(holders(cluster, 'x'), 'd');
  cluster.connect(['a', 'e']);
  cluster.settle();
  cluster.connect(['d', 'e']);
  cluster.settle();
  t.is(new Set(commitPoints(cluster)).size, 1);
  t.deepEqual(cluster.values('x'), [0, 0, 0, 0, 0]);
});

test('a vote above the target is not deleted by a full resync that does not list it', (t) => {
  const cluster = behind(['x']);
  remove(cluster, 'a', 'x');
  pass(cluster);
  const release = cluster.delay((_from, _to, { type }) => type === 'catchUpPage');
  cluster.connectAll();
  write(cluster, 'c', 'apples');
  t.regex(cluster.testNode('c').answers.join(), /counted 1/);
  release();
  cluster.settle();
  t.deepEqual(cluster.values('apples'), [1, 1, 1]);
});

test('a joining node gets every counter in pages, without a message per counter', (t) => {
  const cluster = TestCluster.led(THREE, { pageSize: 10 });
  write(cluster, 'a', ...names(50));
  cluster.settle();
  cluster.change('a', ['a', 'b', 'c', 'd']);
  cluster.sent.length = 0;
  cluster.connectAll();
  t.true(cluster.testNode('d').core.members.isCaughtUp);
  t.is(cluster.testNode('d').disk.counters.size, 51);
  t.false(cluster.sent.some(({ message }) => message.type === 'counter' || message.type === 'run'));
});

test('the nodes that stay in a membership change transfer no counter that they already have', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', ...names(50));
  cluster.settle();
  cluster.sent.length = 0;
  cluster.change('a', ['b', 'c']);
  t.true(['b', 'c'].every((node) => cluster.testNode(node).core.members.isCaughtUp));
  t.deepEqual(
    pagesOf(cluster).flatMap(({ votes }) => votes),
    [],
  );
});
