import test from 'ava';
import { ProposerHarness } from './proposer-harness.ts';

const accepts = (vote: string) => ['b', 'c'].map((to) => `to ${to}: accept ${vote}`);

test('later batches reuse the ballot and skip phase 1', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  t.deepEqual(harness.submit('b1'), accepts('1.a/2 = [a1 b1]'));
  harness.accepted('b', '1.a/2');
  harness.accepted('c', '1.a/2');
  t.deepEqual(harness.submit('a2'), accepts('1.a/3 = [a1 b1 a2]'));
});

test('only one accept is in flight, and batches that arrive meanwhile go into the next, one per origin', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  t.deepEqual(harness.submit('a2'), accepts('1.a/2 = [a1 a2]'));
  for (const text of ['b1', 'c4', 'c3', 'b1', 'b2']) t.deepEqual(harness.submit(text), []);
  t.deepEqual(harness.accepted('a', '1.a/2'), []);
  t.deepEqual(harness.accepted('b', '1.a/2'), [
    'to b, lazily: chosen 1.a/2',
    'to c, lazily: chosen 1.a/2',
    ...accepts('1.a/3 = [a1 a2 b2 c4]'),
  ]);
});

test('an accept is resent unchanged, so a ballot and slot never carry two states', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  harness.submit('b1');
  harness.accepted('a', '1.a/2');
  t.is(harness.replica.alarm, 20);
  t.deepEqual(harness.tickAt(19), []);
  t.deepEqual(harness.tickAt(20), ['to b: accept 1.a/2 = [a1 a2]', 'to c: accept 1.a/2 = [a1 a2]']);
  t.is(harness.replica.alarm, 40);
  t.deepEqual(harness.liveness('a', 'b'), ['to b: accept 1.a/2 = [a1 a2]', 'to c: accept 1.a/2 = [a1 a2]']);
});

test('a proposer counts its own vote once it is durable, and never resends to itself', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  t.deepEqual(harness.tickAt(20), ['to b: accept 1.a/2 = [a1 a2]', 'to c: accept 1.a/2 = [a1 a2]']);
  t.deepEqual(harness.accepted('b', '1.a/2'), [], "a's own vote is not durable yet");
  harness.accepted('a', '1.a/2');
  t.is(harness.chosen, '1.a/2 = [a1 a2]');
});

test('a vote is not chosen until a majority has accepted it', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c', 'd', 'e');
  harness.submit('a2');
  for (const from of ['b', 'b', 'z', 'c']) t.deepEqual(harness.accepted(from, '1.a/2'), []);
  t.is(harness.chosen, '1.a/1 = [a1]');
  harness.accepted('e', '1.a/2');
  t.is(harness.chosen, '1.a/2 = [a1 a2]');
});

for (const id of ['1.a/1', '1.a/3', '2.a/2', '1.b/2']) {
  test(`accepted ${id} does not count toward the accept of 1.a/2`, (t) => {
    const harness = ProposerHarness.leading('a1', 'b', 'c');
    harness.submit('a2');
    for (const from of ['a', 'b', 'c']) t.deepEqual(harness.accepted(from, id), []);
  });
}

test('once a majority accepts, origins are notified immediately and all other nodes lazily', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('c1');
  harness.accepted('c', '1.a/2');
  harness.submit('b1');
  harness.submit('a2');
  t.deepEqual(harness.accepted('b', '1.a/2').slice(0, 3), [
    'to c: chosen 1.a/2',
    'to b, lazily: chosen 1.a/2',
    'to c, lazily: chosen 1.a/2',
  ]);
  harness.accepted('b', '1.a/3');
  t.is(harness.accepted('c', '1.a/3')[0], 'to b: chosen 1.a/3');
  t.is(harness.chosen, '1.a/3 = [a1 c1 b1 a2]');
});

test('unreachable nodes are not notified', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  harness.world.alive.delete('c');
  harness.accepted('a', '1.a/2');
  t.deepEqual(harness.accepted('b', '1.a/2'), ['to b, lazily: chosen 1.a/2']);
});

test('a proposer that learns its vote from another node stops waiting for replies', (t) => {
  const harness = ProposerHarness.leading(null, 'b', 'c');
  t.is(harness.learn('1.a/1 b1')[0], 'to b: chosen 1.a/1');
  t.false(harness.replica.isProposing);
});

test('an accepted that arrives after the vote is chosen is ignored', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  harness.accepted('a', '1.a/2');
  harness.accepted('b', '1.a/2');
  t.deepEqual(harness.accepted('c', '1.a/2'), []);
  t.false(harness.replica.isProposing);
});

test('a resubmitted batch that is already committed is answered without a new accept', (t) => {
  const harness = ProposerHarness.leading('b1', 'b', 'c');
  t.deepEqual(
    harness.submit('b1'),
    ['to b: learn 1.a/1 = [b1]'],
    'the origin must have missed the chosen vote',
  );
  t.false(harness.replica.isProposing);
});

test('a superseded batch is not applied', (t) => {
  const harness = ProposerHarness.leading('b2', 'b', 'c');
  t.deepEqual(harness.submit('b1'), ['to b: learn 1.a/1 = [b2]']);
  t.false(harness.replica.isProposing);
});

test('a batch from a node that is not a member is dropped', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  t.deepEqual(harness.submit('z1'), []);
  harness.world.leavers = ['z'];
  t.deepEqual(harness.submit('z1'), accepts('1.a/2 = [a1 z1]'));
});

test('a new leader re-proposes a base that might not be chosen before answering a batch in it', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.see('1.b');
  harness.submit('b1', '1.b');
  harness.promise('a', '2.a', '1.b/4 c1 b1');
  t.deepEqual(harness.promise('b', '2.a'), accepts('2.a/1 = [c1 b1]'));
  harness.accepted('a', '2.a/1');
  t.is(harness.accepted('b', '2.a/1')[0], 'to b: chosen 2.a/1');
});

test('a new leader answers from a base that is known to be chosen without re-proposing it', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.see('1.b');
  harness.submit('b1', '1.b');
  harness.promise('a', '2.a', '1.b/4 c1 b1');
  t.deepEqual(harness.promise('b', '2.a', null, '1.b/4 c1 b1'), ['to b: learn 1.b/4 = [c1 b1]']);
});

test('a lower chosen vote does not prove that the base is chosen', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.see('1.b');
  harness.submit('b1', '1.b');
  harness.promise('a', '2.a', '1.b/4 c1 b1', '1.b/3 c1');
  t.deepEqual(harness.promise('b', '2.a', '1.b/3 c1', '1.b/3 c1'), accepts('2.a/1 = [c1 b1]'));
});

test('a read piggybacks on the accept in flight if that is the highest vote it saw', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  t.deepEqual(harness.piggyback('b', 3, '1.a/2'), []);
  t.deepEqual(harness.piggyback('c', 7, '1.a/2'), []);
  harness.accepted('a', '1.a/2');
  t.deepEqual(harness.accepted('b', '1.a/2'), [
    'to b: piggybackedReply round 1.3: 1.a/2 = [a1 a2]',
    'to c: piggybackedReply round 1.7: 1.a/2 = [a1 a2]',
    'to b, lazily: chosen 1.a/2',
    'to c, lazily: chosen 1.a/2',
  ]);
});

test('a read that saw a higher vote piggybacks on the next accept', (t) => {
  const harness = ProposerHarness.leading('a1', 'b', 'c');
  harness.submit('a2');
  t.deepEqual(harness.piggyback('c', 7, '1.a/3'), []);
  harness.accepted('a', '1.a/2');
  const effects = harness.accepted('b', '1.a/2');
  t.false(effects.some((line) => line.includes('piggybackedReply')));
  t.deepEqual(effects.slice(2), accepts('1.a/3 = [a1 a2]'));
  t.deepEqual(harness.piggyback('b', 9, '1.a/4'), []);
  harness.accepted('a', '1.a/3');
  t.deepEqual(harness.accepted('b', '1.a/3'), [
    'to c: piggybackedReply round 1.7: 1.a/3 = [a1 a2]',
    'to b, lazily: chosen 1.a/3',
    'to c, lazily: chosen 1.a/3',
    ...accepts('1.a/4 = [a1 a2]'),
  ]);
});

test('a read proposes the zero state if no promise reports the vote that it saw', (t) => {
  const harness = new ProposerHarness('b', 'c');
  harness.piggyback('c', 7, '1.c/1', '1.c');
  harness.promise('a', '2.a');
  t.deepEqual(harness.promise('b', '2.a'), accepts('2.a/1 = []'));
});

/** Node a's proposer, with a and b as its quorum. */
function thrifty(...others: string[]): ProposerHarness {
  const harness = ProposerHarness.leading('a1', ...others);
  harness.world.quorum = ['a', 'b'];
  harness.world.hedge = 5;
  return harness;
}

test('an accept goes to a quorum first, and to all nodes after the hedge delay', (t) => {
  const harness = thrifty('b', 'c');
  t.deepEqual(harness.submit('a2'), ['to b: accept 1.a/2 = [a1 a2]']);
  harness.accepted('a', '1.a/2');
  t.is(harness.replica.alarm, 5);
  t.deepEqual(harness.tickAt(5), ['to b: accept 1.a/2 = [a1 a2]', 'to c: accept 1.a/2 = [a1 a2]']);
  t.is(harness.replica.alarm, 5 + harness.world.adaptiveTimeout);
  t.deepEqual(harness.accepted('c', '1.a/2'), ['to b, lazily: chosen 1.a/2', 'to c, lazily: chosen 1.a/2']);
});

test('a liveness change immediately resends the accept to all nodes that have not replied', (t) => {
  const harness = thrifty('b', 'c');
  harness.submit('a2');
  t.deepEqual(harness.liveness('a', 'c'), ['to b: accept 1.a/2 = [a1 a2]', 'to c: accept 1.a/2 = [a1 a2]']);
});

test('a node is reported late only after the accept has been sent to all nodes', (t) => {
  const harness = thrifty('b', 'c', 'd', 'e');
  harness.submit('a2');
  harness.accepted('a', '1.a/2');
  harness.tickAt(5);
  harness.accepted('c', '1.a/2');
  harness.liveness('a', 'b', 'c', 'd');
  t.deepEqual(harness.late, []);
  harness.tickAt(5 + harness.world.adaptiveTimeout);
  t.deepEqual(harness.late, ['b', 'd', 'e']);
});

test('nodes that got the accept are sent the vote ID, and the others the full state', (t) => {
  const harness = thrifty('b', 'c', 'd');
  harness.world.quorum = ['a', 'b', 'd'];
  harness.submit('c1');
  harness.accepted('a', '1.a/2');
  harness.accepted('d', '1.a/2');
  t.deepEqual(harness.accepted('b', '1.a/2'), [
    'to c: learn 1.a/2 = [a1 c1]',
    'to b, lazily: chosen 1.a/2',
    'to c, lazily: learn 1.a/2 = [a1 c1]',
    'to d, lazily: chosen 1.a/2',
  ]);
  t.is(harness.replica.alarm, null);
});
