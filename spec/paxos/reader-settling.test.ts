import test from 'ava';
import { WATERMARK_POLL_INTERVAL_TICKS } from '../../src/limits.ts';
import { ballot } from './notes.ts';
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
  t.deepEqual(harness.piggybackedReply('1.b/3 a1 b1 c1'), [
    'reply 1: read 1.b/3 = [a1 b1 c1], no reply from: c',
  ]);
  t.deepEqual(harness.piggybackedReply('1.b/3 a1 b1 c1'), [], 'once');
});

test('a piggybacked reply below the highest vote seen does not complete the read', (t) => {
  const { harness } = undecided();
  t.deepEqual(harness.piggybackedReply('1.b/1 a1'), []);
  t.deepEqual(harness.piggybackedReply('1.b/2 a1 b1'), ['reply 1: read 1.b/2 = [a1 b1], no reply from: c']);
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
    'to b: flushPending 2',
    'to c: flushPending 3',
    'to a: learn 1.a/2 = [a1 b1]',
  ]);
  t.is(harness.reader.alarm, WATERMARK_POLL_INTERVAL_TICKS);
  t.deepEqual(harness.learned('1.a/3 a1 b1 b2'), ['to c: flushPending 3'], 'c3 is still missing');
  t.deepEqual(harness.learned('1.a/4 a1 b1 b2 c3'), ['reply 1: read 1.a/4 = [a1 b1 b2 c3]']);
});

test('a read does not wait for a watermark that the state already covers', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive.delete('c');
  harness.read();
  harness.receive('a', { vote: '1.a/1 b2' });
  const covered = harness.receive('b', { vote: '1.a/1 b2', watermark: 2 });
  t.is(covered[0], 'reply 1: read 1.a/1 = [b2], no reply from: c');
});

test('a read that is waiting for a watermark fails at its deadline', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.read({ deadline: 100 });
  harness.receive('a');
  harness.receive('b', { watermark: 2 });
  t.deepEqual(harness.receive('c'), ['to b: flushPending 2']);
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
  t.deepEqual(settled, ['to c: flushPending 4', 'to a: learn 1.b/2 = [a1 b1]']);
  harness.tickAt(harness.reader.alarm ?? 0);
  harness.receive('a', { vote: '1.b/2 a1 b1' }, 3);
  t.deepEqual(harness.receive('b', { vote: '1.b/2 a1 b1' }, 3)[0], 'to c: flushPending 4');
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
  t.is(settled[0], 'reply 1: read 1.b/2 = [b2], no reply from: c');
});

test('a read includes the chosen vote of every responder, which may contain increments acknowledged with 202', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.read();
  harness.receive('a', { vote: '1.a/1 a1' });
  harness.receive('b', { vote: '1.a/1 a1' });
  t.deepEqual(harness.receive('c', { chosen: '1.a/2 a1 c1' }), [
    'to c: fetch 1.a/2',
    'to a: learn 1.a/1 = [a1]',
  ]);
  t.deepEqual(harness.learned('1.a/2 a1 c1'), ['reply 1: read 1.a/2 = [a1 c1]']);
});

test('each read in a round has its own deadline', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.step({ type: 'read', request: 1, all: false, deadline: 40 });
  harness.step({ type: 'read', request: 2, all: false, deadline: 60 });
  harness.turn();
  t.is(harness.reader.alarm, 20);
  harness.tickAt(20);
  t.is(harness.tickAt(40)[0], 'reply 1: no majority, no reply from: a b c');
  t.true(harness.reader.busy);
  t.deepEqual(harness.tickAt(60), ['reply 2: no majority, no reply from: a b c']);
  t.false(harness.reader.busy);
});
