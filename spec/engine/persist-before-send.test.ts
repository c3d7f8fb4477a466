import test from 'ava';
import { CHOSEN_FLUSH_DELAY_TICKS } from '../../src/limits.ts';
import { accept, accepted, ask, learn, prepare, promise } from './messages.ts';
import { instanceOn, TestNode } from './test-node.ts';

test('a promise leaves when it is durable, and not before', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [prepare('hits', '1.b')]);
  testNode.turn();
  t.true(testNode.isWriting);
  t.deepEqual(testNode.sent(), []);
  t.is(testNode.disk.counters.get('hits'), undefined);
  testNode.finish();
  t.deepEqual(testNode.disk.counters.get('hits')?.register.promise, { round: 1, node: 'b' });
  t.deepEqual(testNode.sent(), ['b: hits promise 1.b, vote none, chosen none']);
});

test('no prepare leaves before its own promise is durable; no vote of its own counts before it is', (t) => {
  const testNode = new TestNode().connect();
  testNode.increment('hits', 5);
  testNode.turn();
  t.deepEqual(testNode.sent(), []);
  testNode.finish();
  t.deepEqual(testNode.sent(), ['b: hits prepare 1.a', 'c: hits prepare 1.a']);
  testNode.core.receive('b', [promise('hits', '1.a')]);
  testNode.turn();
  t.deepEqual(testNode.sent(), ['b: hits accept 1.a/1 = 5 {a#1.1}']);
  testNode.core.receive('b', [accepted('hits', '1.a/1')]);
  testNode.turn();
  t.deepEqual(testNode.answers, [], 'b and a are a majority, but the vote of a is not durable');
  testNode.finish();
  t.deepEqual(testNode.answers, ['1: counted 5, slot 1']);
  t.deepEqual(testNode.sent(), [], 'nobody waits for the notice');
  testNode.tick(1);
  t.deepEqual(testNode.sent(), ['b: hits chosen 1.a/1', 'c: hits learn 1.a/1 = 5 {a#1.1}']);
});

test('one write is under way at a time; all counters of a turn are in one write', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [prepare('x', '1.b'), prepare('y', '1.b')]);
  testNode.core.receive('c', [prepare('z', '1.c'), accept('y', '1.c/1', 3)]);
  testNode.turn();
  t.deepEqual(
    testNode.writes.map(({ counters }) => counters.map(({ counter }) => counter)),
    [['x', 'y', 'z']],
  );
  testNode.core.receive('b', [prepare('u', '1.b')]);
  testNode.turn();
  testNode.core.receive('b', [prepare('v', '1.b')]);
  testNode.turn();
  t.is(testNode.writes.length, 1);
  testNode.finish();
  t.deepEqual(
    testNode.writes[1]?.counters.map(({ counter }) => counter),
    ['u', 'v'],
  );
  t.deepEqual(testNode.sent(), [
    'b: x promise 1.b, vote none, chosen none; y promise 1.b, vote none, chosen none',
    'c: z promise 1.c, vote none, chosen none; y accepted 1.c/1',
  ]);
});

test('what changes while it is written is written again, and waits for that', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [prepare('hits', '1.b')]);
  testNode.turn();
  testNode.core.receive('b', [accept('hits', '1.b/1', 3)]);
  testNode.turn();
  testNode.finish();
  t.deepEqual(testNode.sent(), ['b: hits promise 1.b, vote none, chosen none']);
  t.is(testNode.disk.counters.get('hits')?.register.vote, null);
  testNode.finish();
  t.deepEqual(testNode.sent(), ['b: hits accepted 1.b/1']);
  t.is(testNode.disk.counters.get('hits')?.register.vote?.slot, 1);
});

test('what is asked twice while it is written is answered twice, after it', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [prepare('hits', '1.b')]);
  testNode.turn();
  testNode.core.receive('b', [prepare('hits', '1.b')]);
  testNode.turn();
  t.deepEqual(testNode.sent(), []);
  testNode.finish();
  t.is(testNode.sent()[0]?.split('promise').length, 3);
  t.is(testNode.writes.length, 1);
});

test('a reader is told at once what is durable, and not what is being written', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [accept('hits', '1.b/1', 3)]);
  testNode.turn();
  testNode.core.receive('c', [ask('hits', 1)]);
  testNode.turn();
  t.deepEqual(testNode.sent(), [
    'c: hits readReply round 1.1: promised none, vote none, chosen none, watermark none',
  ]);
  testNode.finish();
  testNode.core.receive('c', [ask('hits', 2)]);
  testNode.turn();
  t.deepEqual(testNode.sent(), [
    'b: hits accepted 1.b/1',
    'c: hits readReply round 1.2: promised 1.b, vote 1.b/1 = 3 {z#1.1}, chosen none, watermark none',
  ]);
});

test('a watermark is of a record that is durable', (t) => {
  const testNode = new TestNode();
  testNode.increment('hits', 5);
  testNode.turn();
  testNode.core.linkUp('c', instanceOn('disk of c'), 'c');
  testNode.core.receive('c', [ask('hits', 1)]);
  testNode.turn();
  t.regex(testNode.sent().join(), /readReply round 1.1: .*, watermark none/);
  testNode.finish();
  t.deepEqual(testNode.answers, ['1: recorded']);
  testNode.core.receive('c', [ask('hits', 2)]);
  testNode.turn();
  t.regex(testNode.sent().join(), /readReply round 1.2: .*, watermark #1.1/);
});

test('one frame per peer and turn', (t) => {
  const testNode = new TestNode().connect();
  for (const counter of ['x', 'y', 'z']) testNode.core.receive('b', [accept(counter, '1.b/1', 3)]);
  testNode.quiet();
  testNode.sent();
  for (const counter of ['x', 'y', 'z']) testNode.increment(counter, 1);
  testNode.read('x');
  testNode.turn();
  t.deepEqual(
    testNode.frames.map(({ to, messages }) => [to, messages.length]),
    [
      ['b', 4],
      ['c', 1],
    ],
  );
});

test('a 202 leaves when its record is durable', (t) => {
  const testNode = new TestNode();
  testNode.increment('hits', 5);
  testNode.turn();
  t.deepEqual(testNode.answers, []);
  t.deepEqual(testNode.writes[0]?.allPending, [
    {
      counter: 'hits',
      pending: { sealed: { number: { incarnation: 1, sequence: 1 }, amount: 5n }, open: null },
    },
  ]);
  testNode.finish();
  t.deepEqual(testNode.answers, ['1: recorded']);
});

test('a crash takes back what was not durable, and the next life takes a higher round than any that left', (t) => {
  const testNode = new TestNode().connect();
  testNode.increment('hits', 5);
  testNode.turn();
  testNode.finish();
  testNode.store.kill();
  const next = new TestNode({ disk: testNode.disk }).connect();
  next.increment('hits', 7);
  next.turn();
  next.finish();
  t.deepEqual(next.sent(), ['b: hits prepare 2.a', 'c: hits prepare 2.a']);
});

test('a write that fails: nothing that waited for it leaves, and nothing more is served', (t) => {
  const testNode = new TestNode().connect();
  testNode.increment('hits', 5);
  testNode.core.receive('b', [prepare('other', '1.b')]);
  testNode.turn();
  testNode.read('hits');
  testNode.turn();
  testNode.sent();
  testNode.fail(new Error('no space left'));
  t.is(testNode.failures.length, 1);
  t.deepEqual(testNode.answers, ['1: interrupted', '2: interrupted']);
  testNode.increment('hits', 5);
  testNode.read('hits');
  t.deepEqual(testNode.answers.slice(2), ['3: failed', '4: failed']);
  testNode.core.receive('b', [prepare('third', '1.b')]);
  testNode.tick(500);
  testNode.quiet();
  t.deepEqual(testNode.sent(), []);
  t.is(testNode.writes.length, 1);
});

test('a write that fails: value is what was durable, also for who waited for more', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [learn('hits', '1.b/1', 3)]);
  testNode.turn();
  testNode.tick(CHOSEN_FLUSH_DELAY_TICKS);
  testNode.finish();
  testNode.core.receive('b', [learn('hits', '1.b/2', 4), prepare('other', '1.b')]);
  testNode.turn();
  testNode.value('hits');
  testNode.core.receive('b', [learn('hits', '1.b/3', 5)]);
  testNode.turn();
  testNode.value('hits');
  t.deepEqual(testNode.answers, []);
  testNode.fail(new Error('no space left'));
  t.deepEqual(testNode.answers, ['1: 3 {z#1.1}', '2: 3 {z#1.1}']);
  testNode.value('hits');
  testNode.value('third');
  t.deepEqual(testNode.answers.slice(2), ['3: 3 {z#1.1}', '4: nothing']);
});

test('a store that cannot be read has failed, as one that cannot be written', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [prepare('hits', '1.b')]);
  testNode.turn();
  testNode.store.load = () => {
    throw new Error('a damaged record');
  };
  testNode.increment('other', 5);
  t.deepEqual(testNode.answers, ['1: interrupted']);
  testNode.value('other');
  t.deepEqual(testNode.answers.slice(1), ['2: failed']);
  testNode.finish();
  testNode.quiet();
  t.deepEqual(testNode.sent(), [], 'it has stopped voting');
  t.is(testNode.failures.length, 1);
});

test('settle writes what nothing waited for, and tells when it is durable, or never can be', (t) => {
  const testNode = new TestNode().connect();
  testNode.core.receive('b', [accept('hits', '1.b/1', 3)]);
  testNode.quiet();
  let settled = 0;
  testNode.core.settle(() => {
    settled += 1;
  });
  t.is(settled, 1, 'nothing is left to write');
  testNode.core.receive('b', [prepare('hits', '2.b')]);
  testNode.turn();
  testNode.core.settle(() => {
    settled += 1;
  });
  t.is(settled, 1);
  testNode.fail(new Error('no space left'));
  t.is(settled, 2);
  testNode.core.settle(() => {
    settled += 1;
  });
  t.is(settled, 3);
});

test('a client is told at the end of a turn, when what other nodes wait for has left', (t) => {
  const testNode = new TestNode().connect();
  let before: string[] = [];
  testNode.core.increment('hits', 5n, () => {
    before = testNode.sent();
  });
  testNode.turn();
  testNode.finish();
  testNode.core.receive('b', [promise('hits', '1.a')]);
  testNode.turn();
  testNode.finish();
  testNode.increment('hits', 7);
  testNode.turn();
  testNode.sent();
  testNode.core.receive('b', [accepted('hits', '1.a/1')]);
  t.deepEqual(before, []);
  testNode.turn();
  t.deepEqual(before, ['b: hits chosen 1.a/1; hits accept 1.a/2 = 12 {a#1.2}']);
});
