import test from 'ava';
import { MAX_BACKOFF_TICKS, MIN_BACKOFF_TICKS } from '../../../src/consensus/paxos/proposer.ts';
import { ProposerHarness } from './proposer-harness.ts';

test('a nack with a higher ballot preempts the proposer in both phases', (t) => {
  const preparing = new ProposerHarness('b', 'c');
  preparing.submit('a1');
  preparing.promise('a', '1.a');
  t.deepEqual(preparing.nack('1.a', '2.c'), ['to c: submit a1, leader 2.c']);
  t.deepEqual(preparing.promise('b', '1.a'), [], 'a late majority is ignored');

  const accepting = ProposerHarness.leading(null, 'b', 'c');
  t.deepEqual(accepting.nack('1.a', '2.c'), ['to c: submit b1, leader 2.c']);
  accepting.accepted('a', '1.a/1');
  t.deepEqual(accepting.accepted('b', '1.a/1'), []);
});

test('a proposer never reuses a preempted ballot', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  harness.nack('1.a', '2.c');
  harness.world.alive.delete('c');
  t.deepEqual(harness.submit('b1'), ['to a: prepare 3.a'], 'a new ballot above the one that preempted it');
});

for (const [rejected, promised] of [
  ['1.a', '1.a'],
  ['1.a', '0.c'],
  ['0.a', '2.c'],
] as const) {
  test(`a nack for ${rejected} that reports promise ${promised} does not preempt ballot 1.a`, (t) => {
    const harness = ProposerHarness.leading('a1', 'b', 'c');
    harness.submit('a2');
    t.deepEqual(harness.nack(rejected, promised), []);
    harness.accepted('a', '1.a/2');
    harness.accepted('b', '1.a/2');
    t.is(harness.chosen, '1.a/2 = [a1 a2]');
  });
}

test('queued batches and reads are forwarded to the new leader if it is alive', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  harness.submit('b1');
  harness.piggyback('c', 7, '1.a/2');
  t.deepEqual(harness.nack('1.a', '2.c'), [
    'to c: submit a2, leader 2.c',
    'to c: submit b1, leader 2.c',
    'to c: piggybackedRead round 1.7 of c at 1.a/2, leader 2.c',
  ]);
  t.false(harness.replica.isProposing, 'the queue was handed over');
});

test('reads piggybacked on a rejected accept are forwarded to the new leader', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.piggyback('b', 3, '1.a/2');
  t.deepEqual(harness.nack('1.a', '2.c'), ['to c: piggybackedRead round 1.3 of b at 1.a/2, leader 2.c']);
});

test('only the latest read round from each reader is forwarded', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.piggyback('b', 3, '1.a/2');
  harness.piggyback('b', 4, '1.a/2');
  t.deepEqual(harness.nack('1.a', '2.c'), ['to c: piggybackedRead round 1.4 of b at 1.a/2, leader 2.c']);
});

test('if the new leader is down, the proposer backs off and reruns phase 1 with its queue intact', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  harness.submit('b1');
  harness.piggyback('b', 3, '1.a/2');
  harness.world.alive.delete('c');
  t.deepEqual(harness.nack('1.a', '2.c'), []);
  const pause = harness.replica.alarm ?? 0;
  t.true(pause > 0);
  t.deepEqual(harness.submit('b2'), [], 'new work is queued during the backoff');
  t.deepEqual(harness.tickAt(pause - 1), []);
  t.deepEqual(harness.tickAt(pause), ['to a: prepare 3.a']);
  harness.promise('a', '3.a', '1.a/2 a1 a2');
  t.is(
    harness.promise('b', '3.a')[0],
    'to b: accept 3.a/3 = [a1 a2 b2]',
    'b2 supersedes b1, because b submits a batch only after the previous one is committed',
  );
});

/** The backoff after each of several consecutive preemptions by a leader that is down. */
function pauses(preemptions: number, nextRandom: number): number[] {
  const harness = new ProposerHarness('b', 'c');
  const { world } = harness;
  world.nextRandom = nextRandom;
  world.alive.delete('c');
  harness.submit('a1');
  let round = 1;
  return Array.from({ length: preemptions }, () => {
    harness.nack(`${round}.a`, `${round + 1}.c`);
    const until = harness.replica.alarm ?? world.now;
    const pause = until - world.now;
    harness.tickAt(until);
    round += 2;
    return pause;
  });
}

test('the backoff is exponential, jittered and capped', (t) => {
  const [least, most] = [pauses(12, 0), pauses(12, 0.999_999)];
  most.forEach((pause, preemptions) => {
    const ceiling = Math.min(MAX_BACKOFF_TICKS, MIN_BACKOFF_TICKS * 2 ** preemptions);
    t.is(pause, ceiling);
    t.is(least[preemptions], Math.ceil(ceiling / 2));
  });
  t.is(most.at(-1), MAX_BACKOFF_TICKS);
});

test('a chosen vote resets the backoff', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.world.alive.delete('c');
  harness.world.nextRandom = 0.999_999;
  harness.submit('a1');
  harness.nack('1.a', '2.c');
  harness.tickAt(harness.replica.alarm ?? 0);
  harness.promise('a', '3.a');
  harness.promise('b', '3.a');
  harness.submit('a2');
  harness.accepted('a', '3.a/1');
  harness.accepted('b', '3.a/1');
  harness.nack('3.a', '4.c');
  t.is((harness.replica.alarm ?? 0) - harness.world.now, MIN_BACKOFF_TICKS);
});

test('a proposer with an empty queue sets no backoff timer', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.world.alive.delete('c');
  harness.nack('1.a', '2.c');
  t.is(harness.replica.alarm, null);
  t.deepEqual(harness.tickAt(1_000), []);
});

test('after seeing a higher ballot, a proposer finishes the accept in flight and proposes nothing new', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  harness.see('2.c');
  t.deepEqual(harness.submit('b1'), []);
  harness.accepted('a', '1.a/2');
  t.deepEqual(harness.accepted('b', '1.a/2'), [
    'to b, lazily: chosen 1.a/2',
    'to c, lazily: chosen 1.a/2',
    'to c: submit b1, leader 2.c',
  ]);
  t.false(harness.replica.isProposing);
});

test('an idle proposer with a preempted ballot forwards new work', (t) => {
  for (const leader of [null, '2.c']) {
    const harness = ProposerHarness.leading('a1', 'b', 'c');
    harness.see('2.c');
    t.deepEqual(harness.submit('a2', leader), ['to c: submit a2, leader 2.c']);
  }
});

test('a proposer abandons its accept once it learns a higher chosen vote', (t) => {
  const harness = ProposerHarness.leading(null, 'b', 'c');
  t.deepEqual(harness.learn('2.c/1 c1'), ['to c: submit b1, leader 2.c']);
  t.is(harness.replica.alarm, null);
});

test('batches stay queued across failed accepts until a chosen state includes them', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('b1');
  harness.world.alive.delete('c');
  harness.nack('1.a', '2.c');
  harness.tickAt(harness.replica.alarm ?? 0);
  harness.promise('a', '3.a', '1.a/1 a1');
  t.is(harness.promise('b', '3.a', '2.c/2 a1 c1')[0], 'to b: accept 3.a/3 = [a1 c1 b1]');
  harness.nack('3.a', '4.c');
  harness.tickAt(harness.replica.alarm ?? 0);
  harness.promise('a', '5.a', '3.a/3 a1 c1 b1');
  t.is(harness.promise('b', '5.a', '3.a/3 a1 c1 b1')[0], 'to b: accept 5.a/4 = [a1 c1 b1]');
  t.true(harness.replica.isProposing);
  harness.accepted('a', '5.a/4');
  t.is(harness.accepted('b', '5.a/4')[0], 'to b: chosen 5.a/4');
  t.false(harness.replica.isProposing);
});
