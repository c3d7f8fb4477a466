import test from 'ava';
import {
  MAX_IN_FLIGHT,
  MAX_IN_FLIGHT_WHILE_SLOW,
  MAX_WAITING,
  SLOW_DISK_TICKS,
  TICK_MS,
  URGENT_HEADROOM,
} from '../../../src/base/limits.ts';
import {
  Engine,
  INPUTS_PER_TURN,
  MAX_TIMEOUT_DELAY_TICKS,
  MIN_INPUTS_PER_TURN,
} from '../../../src/consensus/engine/engine.ts';
import { LONG_QUEUING_TICKS, MAX_INBOX, MAX_UNFLUSHED } from '../../../src/consensus/engine/overload.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { holdKey, withKey } from '../../../src/service/api/keys.ts';
import { fullTest } from '../../extent.ts';
import { about, accepted, ask, prepare, promise } from './messages.ts';
import { TestCluster } from './test-cluster.ts';
import { instanceOn, TestNode } from './test-node.ts';

test('requests beyond MAX_WAITING are rejected until earlier ones complete', (t) => {
  const testNode = new TestNode().connect();
  for (let i = 0; i < MAX_WAITING; i += 1) testNode.increment('hits', 1);
  t.deepEqual(testNode.answers, []);
  testNode.increment('hits', 1_000_000);
  testNode.read('other');
  t.deepEqual(testNode.answers, [`${MAX_WAITING + 1}: overloaded`, `${MAX_WAITING + 2}: overloaded`]);
  testNode.turn();
  testNode.finish();
  for (const from of ['b', 'c']) testNode.core.receive(from, [promise('hits', '1.a')]);
  testNode.turn();
  for (const from of ['b', 'c']) testNode.core.receive(from, [accepted('hits', '1.a/1')]);
  testNode.turn();
  t.is(testNode.answers.length, MAX_WAITING + 2);
  t.is(
    testNode.answers.at(-1),
    `${MAX_WAITING}: counted ${MAX_WAITING} in 1.a/1`,
    'excludes the rejected increment',
  );
  testNode.increment('hits', 1);
  t.is(testNode.answers.length, MAX_WAITING + 2);
});

const names = (count: number, prefix = 'c') => Array.from({ length: count }, (_, at) => `${prefix}${at}`);

/** Runs all turns without completing any flush. */
function work(node: TestNode): void {
  while (node.hasWork) node.turn();
}

/** Counts the node's replies since the last call, by kind. */
function replyCounts(node: TestNode): Record<string, number> {
  const kinds = Object.groupBy(node.answers.splice(0), (answer) => answer.split(/[ ,]/)[1] ?? '');
  return Object.fromEntries(Object.entries(kinds).map(([kind, all]) => [kind, all?.length ?? 0]));
}

/** Counts the inputs that all counters handle during `run`. */
function inputsDuring(run: () => void, each = () => {}): number {
  const { stepped } = Engine.prototype;
  let count = 0;
  Engine.prototype.stepped = function (row) {
    count += 1;
    each();
    stepped.call(this, row);
  };
  try {
    run();
  } finally {
    Engine.prototype.stepped = stepped;
  }
  return count;
}

fullTest(
  'counters still count as in flight after their 202, so a node whose peers hang sheds new ones',
  (t) => {
    const node = new TestNode().connect();
    for (const name of names(MAX_IN_FLIGHT)) {
      node.increment(name, 1);
      if (name.endsWith('999')) node.quiet();
    }
    node.tick(100 + MAX_TIMEOUT_DELAY_TICKS);
    node.quiet();
    t.deepEqual(replyCounts(node), { recorded: MAX_IN_FLIGHT });
    node.increment('new', 1);
    node.core.apply('new', int64Add(1n), ({ type }) => node.answers.push(`step: ${type}`));
    node.core.transact('new', [int64Add(1n)], ([one]) => node.answers.push(`transaction: ${one?.type}`));
    node.increment('c0', 1);
    node.read('new');
    t.deepEqual(
      replyCounts(node),
      { overloaded: 3 },
      'reads and writes to a counter already in flight are not shed',
    );

    node.core.linkDown('b');
    node.core.linkDown('c');
    node.increment('new', 1);
    while (node.hasWork || node.isWriting) node.quiet();
    t.deepEqual(replyCounts(node), { recorded: 2 }, 'without a majority, increments are still accepted');
  },
);

test('a slow disk sheds load early, costs no CPU while it lasts, and every 202 counts exactly once', (t) => {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.connectAll();
  const node = cluster.testNode('a');
  node.increment('first', 1);
  work(node);
  node.tick(SLOW_DISK_TICKS);
  const all = names(MAX_IN_FLIGHT_WHILE_SLOW + 99);
  for (const name of all) node.increment(name, 1);
  t.deepEqual(replyCounts(node), { overloaded: 100 });
  work(node);
  const inputs = inputsDuring(() => node.tick(200));
  t.true(inputs < 20 * all.length, `${inputs} inputs: counters must not poll the disk on every tick`);
  cluster.quiet();
  cluster.tick(20);
  t.deepEqual(replyCounts(node), { recorded: MAX_IN_FLIGHT_WHILE_SLOW });
  const totals = all.map((name) => cluster.testNode('b').core.local.counters.chosen(name)?.state.total ?? 0n);
  t.deepEqual(
    totals,
    all.map((_, at) => (at < all.length - 100 ? 1n : 0n)),
  );
  node.increment('after', 1);
  cluster.quiet();
  t.deepEqual(replyCounts(node), { counted: 1 });
});

test('a node sheds load early while messages wait in its inbox for seconds', (t) => {
  const node = new TestNode().connect();
  node.core.receive('b', [ask('first', 1)]);
  node.time += LONG_QUEUING_TICKS * TICK_MS;
  node.tick(1);
  for (const name of names(MAX_IN_FLIGHT_WHILE_SLOW + 100)) node.increment(name, 1);
  t.deepEqual(replyCounts(node), { overloaded: 100 });
  node.tick(1);
  node.increment('after', 1);
  t.deepEqual(replyCounts(node), {});
});

const VOID = withKey({ type: 'void-hold', isAbort: false }, holdKey('h', 60_000));

/** Returns how many of `count` holds on different counters are admitted to be voided. */
function admittedVoids(node: TestNode, count: number): number {
  const rejected: string[] = [];
  for (const name of names(count, 'held')) node.core.apply(name, VOID, ({ type }) => rejected.push(type));
  return count - rejected.length;
}

test('holds can still be ended at the limit on waiting requests, within a bound', (t) => {
  const node = new TestNode().connect();
  for (let i = 0; i < MAX_WAITING; i += 1) node.increment('hits', 1);
  t.is(admittedVoids(node, MAX_WAITING), URGENT_HEADROOM * MAX_WAITING);
});

test('holds can still be ended at the limit on counters in flight, also through a peer, within a bound', (t) => {
  const node = new TestNode().connect();
  node.increment('first', 1);
  work(node);
  node.tick(SLOW_DISK_TICKS);
  for (const name of names(MAX_IN_FLIGHT_WHILE_SLOW)) node.increment(name, 1);
  const batch = { origin: 'b', number: { incarnation: 1, sequence: 1 }, time: 0 };
  for (const [name, keyed] of Object.entries({ ordinary: [], urgent: [VOID] })) {
    const command = { type: 'ops' as const, ...batch, operations: [int64Add(1n)], keyed };
    const before = node.core.local.counters.size;
    node.core.receive('b', [about(name, { type: 'submit', leader: null, command })]);
    work(node);
    t.is(node.core.local.counters.size - before, keyed.length, name);
  }
  t.is(admittedVoids(node, MAX_IN_FLIGHT_WHILE_SLOW), URGENT_HEADROOM * MAX_IN_FLIGHT_WHILE_SLOW - 1);
});

test('a node whose flush hangs stops accepting new counters from its peers, and resumes afterward', (t) => {
  const node = new TestNode().connect();
  node.core.receive('b', [prepare('first', '1.b')]);
  work(node);
  node.core.receive(
    'b',
    names(MAX_UNFLUSHED).map((name) => prepare(name, '1.b')),
  );
  work(node);
  const command = { type: 'sum' as const, origin: 'b', number: { incarnation: 1, sequence: 1 }, amount: 1n };
  const more = [prepare('x', '1.b'), about('y', { type: 'submit', leader: null, command })];
  node.core.receive('b', more);
  t.is(node.core.local.counters.size, MAX_UNFLUSHED + 1);
  node.quiet();
  node.frames = [];
  node.core.receive('b', more);
  node.quiet();
  t.regex(node.sent().join(), /x promise.*y prepare/);
});

test('the inbox is bounded, is spread over several turns, and does not grow when links flap', (t) => {
  const node = new TestNode().connect();
  const count = 3 * INPUTS_PER_TURN;
  node.core.receive(
    'b',
    names(count).map((name) => ask(name, 1)),
  );
  t.is(
    inputsDuring(() => node.turn()),
    INPUTS_PER_TURN,
  );
  for (const name of names(count)) node.read(name);
  work(node);
  for (let flap = 0; flap < 10; flap += 1) {
    node.core.linkDown('b');
    node.core.linkUp('b', instanceOn('disk of b'), 'b');
  }
  t.is(
    inputsDuring(() => work(node)),
    count,
  );

  node.core.receive('b', Array(MAX_INBOX).fill(accepted('c0', '1.b/1')));
  node.core.receive('b', [ask('late', 1)]);
  work(node);
  t.false(node.sent().join().includes('late'));
});

test('a partitioned node accepts increments for any number of counters in bounded memory', (t) => {
  const node = new TestNode();
  for (let batch = 0; batch < 6; batch += 1) {
    for (const name of names(1_000, `${batch}/`)) node.increment(name, 1);
    node.quiet();
  }
  t.deepEqual(replyCounts(node), { recorded: 6_000 });
  t.is(node.core.local.counters.size, 0);
});

test('turns get shorter while the node is short of CPU', (t) => {
  const node = new TestNode().connect();
  node.core.receive(
    'b',
    names(3 * INPUTS_PER_TURN).map((name) => ask(name, 1)),
  );
  const oneMillisecondEach = () => {
    node.time += 1;
  };
  const turns = Array.from({ length: 8 }, () => inputsDuring(() => node.turn(), oneMillisecondEach));
  t.deepEqual([turns[0], turns[6]], [INPUTS_PER_TURN, MIN_INPUTS_PER_TURN]);
});

test('the limit also applies to writes that wait for new voters, because they stay in memory', (t) => {
  const cluster = TestCluster.led();
  cluster.change('a', ['a', 'd', 'e']);
  const node = cluster.testNode('a');
  // This starts a flush, which never completes.
  node.core.members.moved('b', 'elsewhere', 9);
  node.tick(SLOW_DISK_TICKS + 2);
  for (const name of names(MAX_IN_FLIGHT_WHILE_SLOW + 100)) node.increment(name, 1);
  t.deepEqual(replyCounts(node), { overloaded: 100 });
});
