import test from 'ava';
import { WATERMARK_POLL_INTERVAL_TICKS } from '../../../src/consensus/paxos/reader.ts';
import { ballot, id, vote } from './notes.ts';
import { ReaderHarness } from './reader-harness.ts';

/**
 * A read at a in which only b holds the highest vote and c is down: a write is in flight or was abandoned.
 */
function undecided(): { readonly harness: ReaderHarness; readonly effects: string[] } {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive.delete('c');
  harness.known.highest = ballot('1.b');
  harness.read();
  harness.receive('a', { vote: '1.b/1 a1', chosen: '1.b/1 a1' });
  return { harness, effects: harness.receive('b', { vote: '1.b/2 a1 b1', chosen: '1.b/1 a1' }) };
}

test('a read that finds an undecided vote piggybacks on an accept from the leader', (t) => {
  const { harness, effects } = undecided();
  t.deepEqual(
    effects,
    ['to a: piggybackedRead round 1.1 of a at 1.b/2, leader none'],
    'the replica fills in the leader when it routes the message',
  );
  t.deepEqual(harness.learned('1.b/3 a1 b1 c1'), ['reply 1: read 1.b/3 = [a1 b1 c1], no reply from: c']);
  t.deepEqual(harness.learned('1.b/3 a1 b1 c1'), [], 'once');
});

test('learning a chosen vote at or above the highest vote seen completes the read', (t) => {
  const { harness } = undecided();
  t.deepEqual(harness.learned('1.b/1 a1'), [], 'below is not enough');
  t.deepEqual(harness.learned('1.b/2 a1 b1'), ['reply 1: read 1.b/2 = [a1 b1], no reply from: c']);
  const above = undecided().harness;
  t.deepEqual(above.learned('2.c/1 a1 c1'), ['reply 1: read 2.c/1 = [a1 c1], no reply from: c']);
});

test('a chosen vote does not complete a round that is still collecting replies', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.read();
  harness.receive('a', { vote: '1.b/1 a1' });
  t.deepEqual(harness.learned('1.b/1 a1'), []);
  harness.receive('c');
  t.deepEqual(harness.receive('b', { vote: '1.b/2 a1 b1' }), [
    'to a: piggybackedRead round 1.1 of a at 1.b/2, leader none',
  ]);
});

test('a vote learned before the last reply arrives completes the read', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive.delete('c');
  harness.read();
  harness.receive('a', { vote: '1.b/1 a1' });
  harness.known.chosen = { ballot: ballot('1.b'), slot: 2, state: [{ origin: 'b', number: 1 }] };
  t.deepEqual(harness.receive('b', { vote: '1.b/2 b1' }), ['reply 1: read 1.b/2 = [b1], no reply from: c']);
});

test('an undecided read retries in a new round, then asks the local proposer to take over', (t) => {
  const { harness } = undecided();
  const alarm = harness.reader.alarm ?? 0;
  t.deepEqual(harness.tickAt(alarm - 1), []);
  t.deepEqual(
    harness.tickAt(alarm),
    ['a', 'b', 'c'].map((to) => `to ${to}: read round 1.2`),
  );
  t.deepEqual(
    harness.receive('b', { vote: '1.b/2 a1 b1', chosen: '1.b/2 a1 b1' }, 1),
    [],
    'the old round is stale',
  );
  harness.receive('a', { vote: '1.b/1 a1' }, 2);
  t.deepEqual(harness.receive('b', { vote: '1.b/2 a1 b1' }, 2), [
    'to a: piggybackedRead round 1.2 of a at 1.b/2, leader 1.b',
  ]);
});

test('a read waits for pending increments that its state is missing, and asks their origin to submit them', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.read({ deadline: 100 });
  const reported = { vote: '1.a/2 a1 b1', chosen: '1.a/2 a1 b1' };
  harness.receive('a', reported);
  harness.receive('b', { ...reported, watermark: 2 });
  t.deepEqual(harness.receive('c', { ...reported, watermark: 3 }), [
    'to a: learn 1.a/2 = [a1 b1]',
    'to b: flushPending #1.2',
    'to c: flushPending #1.3',
  ]);
  t.is(harness.reader.alarm, WATERMARK_POLL_INTERVAL_TICKS);
  t.deepEqual(harness.learned('1.a/3 a1 b1 b2'), ['to c: flushPending #1.3'], 'c3 is still missing');
  t.deepEqual(harness.learned('1.a/4 a1 b1 b2 c3'), ['reply 1: read 1.a/4 = [a1 b1 b2 c3]']);
});

test('a read does not wait for a watermark that the state already covers', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive.delete('c');
  harness.read();
  harness.receive('a', { vote: '1.a/1 b2' });
  const covered = harness.receive('b', { vote: '1.a/1 b2', watermark: 2 });
  t.is(covered.at(-1), 'reply 1: read 1.a/1 = [b2], no reply from: c');
});

test('a read that is waiting for a watermark fails at its deadline', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.read({ deadline: 100 });
  harness.receive('a');
  harness.receive('b', { watermark: 2 });
  t.deepEqual(harness.receive('c'), ['to b: flushPending #1.2']);
  t.deepEqual(harness.tickAt(100), ['reply 1: no majority']);
});

test('a watermark from an earlier round still applies if its node stops replying', (t) => {
  const { harness } = undecided();
  harness.world.alive.add('c');
  harness.tickAt(harness.reader.alarm ?? 0);
  harness.receive('c', { watermark: 4 }, 2);
  harness.world.alive.delete('c');
  harness.tickAt(500);
  harness.receive('a', { vote: '1.b/2 a1 b1' }, 2);
  const settled = harness.receive('b', { vote: '1.b/2 a1 b1' }, 2);
  t.deepEqual(settled, ['to a: learn 1.b/2 = [a1 b1]', 'to c: flushPending #1.4']);
  harness.tickAt(harness.reader.alarm ?? 0);
  harness.receive('a', { vote: '1.b/2 a1 b1' }, 3);
  t.deepEqual(harness.receive('b', { vote: '1.b/2 a1 b1' }, 3).at(-1), 'to c: flushPending #1.4');
});

test('a read does not wait for increments acknowledged after the first reply from their node', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive.delete('c');
  harness.read();
  harness.receive('a', { vote: '1.b/1 b1' });
  harness.receive('b', { vote: '1.b/2 b2', watermark: 2 });
  harness.tickAt(harness.reader.alarm ?? 0);
  harness.receive('a', { vote: '1.b/2 b2' }, 2);
  const settled = harness.receive('b', { vote: '1.b/2 b2', watermark: 9 }, 2);
  t.is(settled.at(-1), 'reply 1: read 1.b/2 = [b2], no reply from: c');
});

test('a read includes the chosen vote of a removed node, which may contain increments acknowledged with 202', (t) => {
  const harness = new ReaderHarness('a', 'b');
  harness.world.leavers = ['c'];
  harness.world.alive.add('c');
  harness.read();
  harness.receive('a', { vote: '1.a/1 a1' });
  harness.receive('b', { vote: '1.a/1 a1' });
  t.deepEqual(harness.receive('c', { chosen: '1.a/2 a1 c1' }), [
    'to a: learn 1.a/1 = [a1]',
    'to c: fetch 1.a/2',
  ]);
  t.deepEqual(harness.learned('1.a/2 a1 c1'), ['reply 1: read 1.a/2 = [a1 c1]']);
});

test('a read starts a new round if a watermark is acknowledged but missing from its state', (t) => {
  const harness = new ReaderHarness('a', 'b');
  harness.read();
  harness.receive('a', { chosen: 't1.a/1 a1' });
  // b's batch is applied and acknowledged while its reply is in flight. The state of this round doesn't include it.
  harness.world.ackNumbers.set('b', { incarnation: 1, sequence: 3 });
  t.deepEqual(harness.receive('b', { chosen: 't1.a/1 a1', watermark: 2 }).slice(1), [
    'to a: read round 1.2',
    'to b: read round 1.2',
  ]);
  // Later states no longer record the batch, so the read must not wait for one that does.
  harness.receive('a', { chosen: 't1.a/3 a1 a2' }, 2);
  t.is(harness.receive('b', { chosen: 't1.a/3 a1 a2' }, 2).at(-1), 'reply 1: read t1.a/3 = [a1 a2]');
});

test('a read keeps waiting for a watermark that equals the ack number', (t) => {
  const harness = new ReaderHarness('a', 'b');
  harness.world.ackNumbers.set('b', { incarnation: 1, sequence: 2 });
  harness.read();
  harness.receive('a');
  t.deepEqual(harness.receive('b', { watermark: 2 }), ['to b: flushPending #1.2']);
});

test("a read returns the state as of the highest commit point, and doesn't store that ID", (t) => {
  const harness = new ReaderHarness('a', 'b');
  harness.known.chosen = vote('t1.a/3 a1');
  harness.read();
  harness.receive('a', { vote: 't1.a/9 a1 a2', chosen: 't1.a/3 a1', commitPoint: 't1.a/8' });
  t.deepEqual(harness.receive('b', { chosen: 't1.a/3 a1', commitPoint: 't2.b/5' }), [
    'reply 1: read t2.b/5 = [a1]',
  ]);
});

test('a read of a register that has no record returns the zero state and creates none', (t) => {
  const harness = new ReaderHarness('a', 'b');
  harness.read();
  harness.receive('a', { commitPoint: 't1.a/8' });
  t.deepEqual(harness.receive('b', { commitPoint: 't1.a/5' }), ['reply 1: read t1.a/8 = []']);
});

test("this node's own commit point settles an undecided vote below it", (t) => {
  const harness = new ReaderHarness('a', 'b');
  harness.read();
  harness.receive('a', { commitPoint: 't1.b/3' });
  harness.known.commitPoint = id('t2.a/0');
  t.deepEqual(harness.receive('b', { vote: 't1.b/4 b1' }), ['reply 1: read t2.a/0 = []']);
});

test('each read in a round has its own deadline', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.queue({ deadline: 40 });
  harness.queue({ deadline: 60 });
  harness.turn();
  t.is(harness.reader.alarm, 20);
  harness.tickAt(20);
  t.is(harness.tickAt(40)[0], 'reply 1: no majority, no reply from: a b c');
  t.true(harness.reader.isBusy);
  t.deepEqual(harness.tickAt(60), ['reply 2: no majority, no reply from: a b c']);
  t.false(harness.reader.isBusy);
});
