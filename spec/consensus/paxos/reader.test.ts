import test from 'ava';
import { ReaderHarness } from './reader-harness.ts';

const asks = (round: string, ...nodes: string[]) => nodes.map((to) => `to ${to}: read round ${round}`);

test('a read queries all nodes without writing or starting a ballot', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  t.deepEqual(harness.read(), asks('1.1', 'a', 'b', 'c'));
  t.is(harness.known.highest, null);
  t.deepEqual(harness.receive('a'), []);
  t.deepEqual(harness.receive('b'), []);
  t.deepEqual(harness.receive('c'), ['reply 1: read none']);
  t.false(harness.reader.isBusy);
});

test('a read waits for every reachable node, not just a majority', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c', 'd', 'e');
  harness.world.alive.delete('e');
  harness.read();
  for (const from of ['a', 'b', 'c']) {
    t.deepEqual(
      harness.receive(from, { vote: '1.a/1 a1', chosen: '1.a/1 a1' }),
      [],
      'd is reachable and has not replied',
    );
  }
  t.deepEqual(harness.receive('d', { vote: '1.a/2 a1 b1', chosen: '1.a/2 a1 b1' }), [
    'to a: learn 1.a/2 = [a1 b1]',
    'reply 1: read 1.a/2 = [a1 b1], no reply from: e',
  ]);
});

test('a read stops waiting for a node that becomes suspected', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.read();
  harness.receive('a', { vote: '1.a/1 a1' });
  t.deepEqual(harness.receive('b', { vote: '1.a/1 a1' }), []);
  t.is(harness.liveness('a', 'b').at(-1), 'reply 1: read 1.a/1 = [a1], no reply from: c');
});

test('a read fails without replies from a majority', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive = new Set(['a']);
  harness.read({ deadline: 50 });
  t.deepEqual(harness.receive('a', { vote: '1.a/1 a1', chosen: '1.a/1 a1' }), []);
  t.deepEqual(harness.tickAt(49), []);
  t.deepEqual(harness.tickAt(50), ['reply 1: no majority, no reply from: b c']);
  t.false(harness.reader.isBusy);
});

test('a read that requires all nodes lists those that did not reply in time', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive.delete('c');
  harness.read({ all: true, deadline: 50 });
  harness.receive('a', { vote: '1.a/1 a1' });
  t.deepEqual(harness.receive('b', { vote: '1.a/1 a1' }), []);
  t.deepEqual(harness.tickAt(50), ['reply 1: no majority, no reply from: c']);
  harness.read({ all: true });
  for (const from of ['a', 'b']) t.deepEqual(harness.receive(from, { vote: '1.a/1 a1' }, 2), []);
  t.is(harness.receive('c', { vote: '1.a/1 a1' }, 2).at(-1), 'reply 2: read 1.a/1 = [a1]');
});

test('a read joins only a round that had not been sent when the read arrived', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.queue();
  harness.queue();
  t.deepEqual(harness.turn(), asks('1.1', 'a', 'b', 'c'), 'the reads of one turn share a round');
  harness.queue();
  t.deepEqual(harness.turn(), [], 'reads that arrive while a round is in flight share the next one');
  harness.receive('a', { vote: '1.a/1 a1' });
  harness.receive('b', { vote: '1.a/1 a1' });
  t.deepEqual(harness.receive('c', {}), [
    'to a: learn 1.a/1 = [a1]',
    'reply 1: read 1.a/1 = [a1]',
    'reply 2: read 1.a/1 = [a1]',
    ...asks('1.2', 'a', 'b', 'c'),
  ]);
  for (const from of ['a', 'b', 'c'])
    t.deepEqual(harness.receive(from, {}, 1), [], 'the first round has ended');
});

test('a read that requires all nodes does not join a majority round', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.read();
  t.deepEqual(harness.read({ all: true }), asks('1.2', 'a', 'b', 'c'));
});

test('a late reply to a round from a previous incarnation is ignored', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive.delete('c');
  harness.read();
  harness.receive('a');
  t.deepEqual(harness.receive('b', {}, 1, 0), []);
  t.deepEqual(harness.receive('b', {}, 1, 1), ['reply 1: read none, no reply from: c']);
});

test('only the first reply from each node counts in a round', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive.delete('c');
  harness.read();
  harness.receive('b', { vote: '1.a/1 a1' });
  harness.receive('b', { vote: '1.a/2 a1 b1' });
  t.is(harness.receive('a', { vote: '1.a/1 a1' }).at(-1), 'reply 1: read 1.a/1 = [a1], no reply from: c');
});

test('read requests are resent to nodes that have not replied, on timeout or when a link changes', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.read();
  harness.receive('a');
  t.is(harness.reader.alarm, 20);
  t.deepEqual(harness.tickAt(19), []);
  t.deepEqual(harness.tickAt(20), asks('1.1', 'b', 'c'));
  t.is(harness.reader.alarm, 40);
  t.deepEqual(harness.liveness('a', 'b', 'c'), asks('1.1', 'b', 'c'));
});

test('without a live majority, the reader wakes only for the deadline', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.world.alive = new Set(['a']);
  harness.read({ deadline: 70 });
  t.is(harness.reader.alarm, 70);
  t.deepEqual(harness.tickAt(20), []);
});

test('a read times out on an unresponsive node and lists it in the result', (t) => {
  const harness = new ReaderHarness('a', 'b', 'c');
  harness.read();
  harness.receive('a', { vote: '1.a/1 a1' });
  t.deepEqual(harness.receive('b', { vote: '1.a/1 a1' }), []);
  const { adaptiveTimeout } = harness.world;
  t.deepEqual(harness.tickAt(adaptiveTimeout - 1), []);
  t.is(harness.tickAt(adaptiveTimeout).at(-1), 'reply 1: read 1.a/1 = [a1], no reply from: c');
});
