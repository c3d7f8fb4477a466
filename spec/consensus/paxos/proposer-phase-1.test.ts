import test from 'ava';
import { ballot } from './notes.ts';
import { ProposerHarness } from './proposer-harness.ts';

test('a proposer picks a round above every ballot it has seen for the counter', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.see('7.b');
  t.deepEqual(harness.submit('a1', '7.b'), ['to a: prepare 8.a']);
  t.deepEqual(harness.replica.highest, ballot('8.a'), 'its own ballot counts as seen');
});

test('a proposer sends prepare to its peers only after its own acceptor has promised', (t) => {
  const harness = new ProposerHarness('b', 'c');
  t.deepEqual(harness.submit('a1'), ['to a: prepare 1.a']);
  t.deepEqual(harness.submit('b1'), []);
  t.deepEqual(harness.tickAt(1_000), [], 'however long the flush takes');
  t.deepEqual(harness.liveness('a', 'b'), []);
  t.deepEqual(harness.promise('a', '1.a'), ['to b: prepare 1.a', 'to c: prepare 1.a']);
  t.deepEqual(harness.promise('a', '1.a'), [], 'once');
});

test('a single-node cluster sends no messages to peers', (t) => {
  const harness = new ProposerHarness();
  harness.submit('a1');
  t.deepEqual(harness.promise('a', '1.a'), []);
  t.is(harness.chosen, 'none', 'its own vote is not durable yet');
  t.deepEqual(harness.accepted('a', '1.a/1'), []);
  t.is(harness.chosen, '1.a/1 = [a1]');
});

test('a proposer needs promises from a majority to lead', (t) => {
  const harness = new ProposerHarness('b', 'c', 'd', 'e');
  harness.submit('a1');
  harness.promise('a', '1.a');
  t.deepEqual(harness.promise('b', '1.a'), []);
  t.deepEqual(harness.promise('b', '1.a'), [], 'a duplicate promise counts once');
  t.deepEqual(harness.promise('z', '1.a'), [], 'a promise from a non-member is ignored');
  t.is(harness.promise('c', '1.a').length, 4);
});

test('a promise for an earlier ballot is ignored', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.submit('a1');
  harness.promise('a', '1.a');
  harness.nack('1.a', '3.c');
  harness.world.alive.delete('c');
  t.deepEqual(harness.submit('a2'), ['to a: prepare 4.a']);
  t.deepEqual(harness.promise('b', '1.a'), []);
  t.deepEqual(harness.promise('a', '4.a'), ['to b: prepare 4.a', 'to c: prepare 4.a']);
});

// Paxos Made Simple, P2c: the value of the highest-numbered proposal among the promises of a majority.
for (const [reported, base] of [
  [[null, null, null], '1 = [a1]'],
  [[null, '1.b/1 b1', null], '1 = [b1 a1]'],
  [[null, '1.b/9 b1', '2.c/1 c1'], '1 = [c1 a1]'],
  [[null, '2.b/1 b1', '2.c/1 c1'], '1 = [c1 a1]'],
  [['2.c/2 c1 b1', '2.c/3 c1 b1 b2', '2.c/1 c1'], '1 = [c1 b1 b2 a1]'],
] as const) {
  test(`P2c: with promises that report ${reported.join(', ')}, the base is the highest vote`, (t) => {
    const harness = new ProposerHarness('b', 'c', 'd', 'e');
    harness.see('8.e');
    harness.submit('a1', '8.e');
    ['a', 'b', 'c'].forEach((node, i) => {
      const effects = harness.promise(node, '9.a', reported[i] ?? null);
      if (node === 'c')
        t.deepEqual(
          effects,
          ['b', 'c', 'd', 'e'].map((to) => `to ${to}: accept 9.a/${base}`),
        );
    });
  });
}

test('a vote reported after a majority has promised does not change the base', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.see('1.b');
  harness.submit('a1', '1.b');
  harness.promise('a', '2.a');
  harness.promise('b', '2.a');
  t.deepEqual(harness.promise('c', '2.a', '1.b/1 b1'), []);
});

test('a chosen vote in a promise is the base if no reported vote is higher', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.submit('a1', '2.b');
  harness.promise('a', '3.a', '1.c/1 c1');
  t.is(harness.promise('b', '3.a', null, '2.b/1 b1')[0], 'to b: accept 3.a/1 = [b1 a1]');
});

test('a promise that reports a vote chosen in a higher ballot preempts the proposer', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.submit('a1');
  harness.promise('a', '1.a');
  t.deepEqual(harness.promise('c', '1.a', null, '2.b/1 b1'), ['to b: submit a1, leader 2.b']);
});

test('prepare is resent to nodes that have not replied, on timeout or when a link changes', (t) => {
  const harness = new ProposerHarness('b', 'c', 'd', 'e');
  harness.submit('a1');
  harness.promise('a', '1.a');
  harness.promise('c', '1.a');
  t.is(harness.replica.alarm, 20);
  t.deepEqual(harness.tickAt(19), []);
  t.deepEqual(harness.tickAt(20), ['to b: prepare 1.a', 'to d: prepare 1.a', 'to e: prepare 1.a']);
  t.is(harness.replica.alarm, 40);
  t.deepEqual(harness.liveness('a', 'b', 'c'), [
    'to b: prepare 1.a',
    'to d: prepare 1.a',
    'to e: prepare 1.a',
  ]);
});

test('a proposer starts a ballot only while a majority is alive', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.world.alive = new Set(['a']);
  t.deepEqual(harness.submit('a1'), []);
  t.is(harness.replica.alarm, null);
  t.deepEqual(harness.tickAt(100), []);
  t.deepEqual(harness.liveness('a', 'c'), ['to a: prepare 1.a']);
});

test('a piggybacked read starts a ballot, but an empty queue does not', (t) => {
  const harness = new ProposerHarness('b', 'c');
  t.deepEqual(harness.tickAt(1), []);
  t.false(harness.replica.isProposing);
  t.deepEqual(harness.piggyback('b', 7, '1.b/1', '1.b'), ['to a: prepare 2.a']);
  t.true(harness.replica.isProposing);
});
