import test from 'ava';
import { WATERMARK_POLL_INTERVAL_TICKS } from '../../src/limits.ts';
import { ballot } from './notes.ts';
import { Reading } from './reading.ts';

/** A read of a, with b answering the second vote and c not heard: a write is under way or was left behind. */
function undecided(): { readonly reading: Reading; readonly effects: string[] } {
  const reading = new Reading('a', 'b', 'c');
  reading.world.alive.delete('c');
  reading.known.highest = ballot('1.b');
  reading.read();
  reading.hear('a', { vote: '1.b/1 a1', chosen: '1.b/1 a1' });
  return { reading, effects: reading.hear('b', { vote: '1.b/2 a1 b1', chosen: '1.b/1 a1' }) };
}

test('a write under way or left behind: an accept of the leader is asked to carry the answer', (t) => {
  const { reading, effects } = undecided();
  t.deepEqual(
    effects,
    ['to a: piggybackedRead round 1.1 of a at 1.b/2, leader none'],
    'who routes it knows the leader',
  );
  t.deepEqual(reading.piggybackedReply('1.b/3 a1 b1 c1'), ['reply 1: read 1.b/3 = [a1 b1 c1], not heard: c']);
  t.deepEqual(reading.piggybackedReply('1.b/3 a1 b1 c1'), [], 'once');
});

test('a chosen vote below the highest of the answers is no answer, whoever carries it', (t) => {
  const { reading } = undecided();
  t.deepEqual(reading.piggybackedReply('1.b/1 a1'), []);
  t.deepEqual(reading.piggybackedReply('1.b/2 a1 b1'), ['reply 1: read 1.b/2 = [a1 b1], not heard: c']);
});

test('a vote at or above the highest of the answers that becomes known to be chosen here settles it', (t) => {
  const { reading } = undecided();
  t.deepEqual(reading.learned('1.b/1 a1'), [], 'below is not enough');
  t.deepEqual(reading.learned('1.b/2 a1 b1'), ['reply 1: read 1.b/2 = [a1 b1], not heard: c']);
  const above = undecided().reading;
  t.deepEqual(above.learned('2.c/1 a1 c1'), ['reply 1: read 2.c/1 = [a1 c1], not heard: c']);
});

test('a chosen does not settle a round that still asks: the answers may be higher', (t) => {
  const reading = new Reading('a', 'b', 'c');
  reading.read();
  reading.hear('a', { vote: '1.b/1 a1' });
  t.deepEqual(reading.learned('1.b/1 a1'), []);
  reading.hear('c');
  t.deepEqual(reading.hear('b', { vote: '1.b/2 a1 b1' }), [
    'to a: piggybackedRead round 1.1 of a at 1.b/2, leader none',
  ]);
});

test('what is known to be chosen here by the time of the last answer settles it', (t) => {
  const reading = new Reading('a', 'b', 'c');
  reading.world.alive.delete('c');
  reading.read();
  reading.hear('a', { vote: '1.b/1 a1' });
  reading.known.chosen = { ballot: ballot('1.b'), slot: 2, state: [{ origin: 'b', number: 1 }] };
  t.deepEqual(reading.hear('b', { vote: '1.b/2 b1' }), ['reply 1: read 1.b/2 = [b1], not heard: c']);
});

test('or ask again shortly, in a new round; if that does not settle it, phase 1 here carries the base on', (t) => {
  const { reading } = undecided();
  const alarm = reading.reader.alarm ?? 0;
  t.deepEqual(reading.tickAt(alarm - 1), []);
  t.deepEqual(
    reading.tickAt(alarm),
    ['a', 'b', 'c'].map((to) => `to ${to}: read round 1.2`),
  );
  t.deepEqual(
    reading.hear('b', { vote: '1.b/2 a1 b1', chosen: '1.b/2 a1 b1' }, 1),
    [],
    'the old round is stale',
  );
  reading.hear('a', { vote: '1.b/1 a1' }, 2);
  t.deepEqual(reading.hear('b', { vote: '1.b/2 a1 b1' }, 2), [
    'to a: piggybackedRead round 1.2 of a at 1.b/2, leader 1.b',
  ]);
});

test('a watermark above what the state counts: that node pushes at once, and the read waits', (t) => {
  const reading = new Reading('a', 'b', 'c');
  reading.read({ deadline: 100 });
  const told = { vote: '1.a/2 a1 b1', chosen: '1.a/2 a1 b1' };
  reading.hear('a', told);
  reading.hear('b', { ...told, watermark: 2 });
  t.deepEqual(reading.hear('c', { ...told, watermark: 3 }), [
    'to b: flushPending 2',
    'to c: flushPending 3',
    'to a: learn 1.a/2 = [a1 b1]',
  ]);
  t.is(reading.reader.alarm, WATERMARK_POLL_INTERVAL_TICKS);
  t.deepEqual(reading.learned('1.a/3 a1 b1 b2'), ['to c: flushPending 3'], 'of c nothing is counted');
  t.deepEqual(reading.learned('1.a/4 a1 b1 b2 c3'), ['reply 1: read 1.a/4 = [a1 b1 b2 c3]']);
});

test('a watermark that the state counts is not waited for', (t) => {
  const reading = new Reading('a', 'b', 'c');
  reading.world.alive.delete('c');
  reading.read();
  reading.hear('a', { vote: '1.a/1 b2' });
  const covered = reading.hear('b', { vote: '1.a/1 b2', watermark: 2 });
  t.is(covered[0], 'reply 1: read 1.a/1 = [b2], not heard: c');
});

test('the wait for watermarks is bounded: then the read is answered that it cannot be served', (t) => {
  const reading = new Reading('a', 'b', 'c');
  reading.read({ deadline: 100 });
  reading.hear('a');
  reading.hear('b', { watermark: 2 });
  t.deepEqual(reading.hear('c'), ['to b: flushPending 2']);
  t.deepEqual(reading.tickAt(100), ['reply 1: no majority']);
});

test('a node’s watermark is remembered from when it was heard first, though a later round hears no more of it', (t) => {
  const { reading } = undecided();
  reading.world.alive.add('c');
  reading.tickAt(reading.reader.alarm ?? 0);
  reading.hear('c', { watermark: 4 }, 2);
  reading.world.alive.delete('c');
  reading.tickAt(500);
  reading.hear('a', { vote: '1.b/2 a1 b1' }, 2);
  const settled = reading.hear('b', { vote: '1.b/2 a1 b1' }, 2);
  t.deepEqual(settled, ['to c: flushPending 4', 'to a: learn 1.b/2 = [a1 b1]']);
  reading.tickAt(reading.reader.alarm ?? 0);
  reading.hear('a', { vote: '1.b/2 a1 b1' }, 3);
  t.deepEqual(reading.hear('b', { vote: '1.b/2 a1 b1' }, 3)[0], 'to c: flushPending 4');
});

test('what a node has answered 202 after it was heard first is not waited for', (t) => {
  const reading = new Reading('a', 'b', 'c');
  reading.world.alive.delete('c');
  reading.read();
  reading.hear('a', { vote: '1.b/1 b1' });
  reading.hear('b', { vote: '1.b/2 b2', watermark: 2 });
  reading.tickAt(reading.reader.alarm ?? 0);
  reading.hear('a', { vote: '1.b/2 b2' }, 2);
  const settled = reading.hear('b', { vote: '1.b/2 b2', watermark: 9 }, 2);
  t.is(settled[0], 'reply 1: read 1.b/2 = [b2], not heard: c');
});

test('what a node knew to be chosen is in the answer: its chosen may count what it has answered 202', (t) => {
  const reading = new Reading('a', 'b', 'c');
  reading.read();
  reading.hear('a', { vote: '1.a/1 a1' });
  reading.hear('b', { vote: '1.a/1 a1' });
  t.deepEqual(reading.hear('c', { chosen: '1.a/2 a1 c1' }), [
    'to c: fetch 1.a/2',
    'to a: learn 1.a/1 = [a1]',
  ]);
  t.deepEqual(reading.learned('1.a/2 a1 c1'), ['reply 1: read 1.a/2 = [a1 c1]']);
});

test('each read of a round is answered by its own deadline', (t) => {
  const reading = new Reading('a', 'b', 'c');
  reading.step({ type: 'read', request: 1, all: false, deadline: 40 });
  reading.step({ type: 'read', request: 2, all: false, deadline: 60 });
  reading.turn();
  t.is(reading.reader.alarm, 20);
  reading.tickAt(20);
  t.is(reading.tickAt(40)[0], 'reply 1: no majority, not heard: a b c');
  t.true(reading.reader.busy);
  t.deepEqual(reading.tickAt(60), ['reply 2: no majority, not heard: a b c']);
  t.false(reading.reader.busy);
});
