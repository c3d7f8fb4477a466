import test from 'ava';
import { startOf } from '../../../src/consensus/paxos/ballot.ts';
import { worldOf } from './context.ts';
import { ballot, id, vote } from './notes.ts';
import { maybeVote, type RegisterText, ReplicaHarness } from './replica-harness.ts';

/** Node a's replica in epoch 2, whose voters are a and d. The voters of epoch 1 were a, b and c. */
function inSecondEpoch(stored: RegisterText = {}): ReplicaHarness {
  return new ReplicaHarness(stored, { ...worldOf('a', 'a', 'd'), epoch: 2, before: ['a', 'b', 'c'] });
}

function report(harness: ReplicaHarness, from: string, text: RegisterText, isTransferred = false): string[] {
  const votes = { vote: maybeVote(text.vote), chosen: maybeVote(text.chosen) };
  return harness.receive(from, { type: 'transferReply', epoch: 2, ...votes, isTransferred });
}

const QUERIES = ['b', 'c', 'd'].map((to) => `to ${to}: transfer into 2`);

test('a prepare is deferred until a majority of the previous voters has reported its votes', (t) => {
  const harness = inSecondEpoch();
  t.deepEqual(harness.prepare('d', 'e2r1.d'), QUERIES);
  t.is(
    report(harness, 'b', { vote: 't1.b/4 b1 b2', chosen: 't1.b/2 b1' }).at(-1),
    'to d, after flush: promise e2r1.d, vote t1.b/4 = [b1 b2], chosen t1.b/2 = [b1]',
  );
});

test('a deferred prepare is answered once the commit point is in the new epoch, even if no peer replies', (t) => {
  const harness = inSecondEpoch();
  harness.prepare('d', 'e2t1r1.d');
  harness.shared.commit(id('e2t1.d/0'));
  t.deepEqual(harness.tickAt(harness.replica.alarm ?? 0), [
    'persist register now',
    'to d, after flush: promise e2t1r1.d, vote none, chosen e2t1.d/0 = []',
  ]);
  t.is(harness.replica.alarm, null);
});

test('a standing promise in the new epoch transfers nothing', (t) => {
  const harness = inSecondEpoch();
  harness.shared.commit(id('t1.b/9'));
  harness.shared.follow(ballot('e2t1.d'));
  t.deepEqual(harness.prepare('d', 'e2t1.d'), QUERIES);
  t.deepEqual(harness.ask('d'), []);
  t.false(harness.replica.isTransferred);
});

test('a previous voter reports its effective chosen vote, and omits a vote below that', (t) => {
  const harness = inSecondEpoch({ promise: 't1.b', vote: 't1.b/4 b1 b2', chosen: 't1.b/2 b1' });
  harness.shared.commit(id('t2.c/7'));
  t.deepEqual(harness.receive('d', { type: 'transfer', epoch: 2 }), [
    'to d, after flush: transferReply into 2: vote none, chosen t2.c/7 = [b1]',
  ]);
});

test('a new voter reports nothing until it has completed its own transfer', (t) => {
  const harness = inSecondEpoch();
  harness.world.before = ['b', 'c', 'd'];
  t.deepEqual(harness.receive('d', { type: 'transfer', epoch: 2 }), []);
  harness.shared.commit(id('e2t1.d/3'));
  t.deepEqual(harness.receive('d', { type: 'transfer', epoch: 2 }), [
    'to d, after flush: transferReply into 2: vote none, chosen e2t1.d/3 = [], done',
  ]);
});

test("a previous voter's commit point supersedes a local vote that was never chosen", (t) => {
  const harness = inSecondEpoch({ promise: 't1.a', vote: 't1.a/4 a1' });
  harness.prepare('d', 'e2r1.d');
  t.is(
    report(harness, 'b', { chosen: 't2.c/7' }).at(-1),
    'to d, after flush: promise e2r1.d, vote none, chosen t2.c/7 = []',
  );
});

test('a read is answered only once the transfer is durable', (t) => {
  const harness = inSecondEpoch();
  harness.ask('d');
  t.deepEqual(report(harness, 'b', { vote: '1.b/1 b1' }), [
    'persist register now',
    'to a, after flush: transferReply into 2: vote none, chosen none',
  ]);
  t.deepEqual(harness.replica.register.promise, startOf(2));
  harness.flush();
  t.deepEqual(report(harness, 'a', {}), [
    'to d: readReply round 2.9: promised e2., vote 1.b/1 = [b1], chosen none, watermark none',
  ]);
});

test('adopting a transferred vote from the current epoch also promises its ballot', (t) => {
  const harness = inSecondEpoch();
  harness.prepare('a', 'e2r1.a');
  t.deepEqual(report(harness, 'd', { vote: 'e2r5.d/1 b1' }, true), [
    'persist register now',
    'to a: nack e2r1.a, promised e2r5.d',
  ]);
  t.deepEqual(harness.replica.register.vote, vote('e2r5.d/1 b1'));
});

test('a read also queries removed nodes that may have pending commands', (t) => {
  const harness = inSecondEpoch();
  harness.world.leavers = ['b'];
  harness.replica.read({ request: 1, all: false, deadline: 100 });
  t.deepEqual(
    harness.step((replica) => replica.turn()),
    ['a', 'd', 'b'].map((to) => `to ${to}: read round 1.1`),
  );
});

test('requests from another epoch are ignored', (t) => {
  const harness = inSecondEpoch({ promise: 'e2r1.d' });
  for (const epoch of [1, 3, 2]) {
    const effects = [
      harness.ask('d', epoch),
      harness.prepare('d', `e${epoch}r2.d`),
      harness.accept('d', `e${epoch}r2.d/1`),
      harness.receive('d', { type: 'transfer', epoch }),
    ];
    for (const lines of effects) t.is(lines.length > 0, epoch === 2, `epoch ${epoch}`);
  }
});

test('a node that had not completed its transfer is queried again', (t) => {
  const harness = inSecondEpoch();
  // The previous voters have exited.
  harness.world.before = ['x', 'y', 'z'];
  harness.prepare('d', 'e2r1.d');
  t.deepEqual(report(harness, 'd', {}), []);
  t.true(harness.tickAt(harness.replica.alarm ?? 0).includes('to d: transfer into 2'));
  report(harness, 'd', {}, true);
  t.deepEqual(harness.replica.register.promise, ballot('e2r1.d'));
});
