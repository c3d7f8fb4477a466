/** The proposer of one register while a term is in effect (docs/internals/protocol.md, "Terms" and "Ack numbers"). */
import test from 'ava';
import { ballot, id, vote } from './notes.ts';
import { ProposerHarness } from './proposer-harness.ts';
import { type RegisterText, ReplicaHarness } from './replica-harness.ts';

const accepts = (text: string) => ['b', 'c'].map((to) => `to ${to}: accept ${text}`);

/** Node a leads term 2. It is established if a commit point in that term is given. */
function leader(commitPoint: string | null, stored: RegisterText = {}) {
  const harness = new ProposerHarness('b', 'c');
  if (stored.vote !== undefined) harness.accept('b', stored.vote);
  if (stored.chosen !== undefined) harness.learn(stored.chosen);
  const term = harness.shared.lead(ballot('t2.a'));
  if (commitPoint !== null) harness.shared.commit(id(commitPoint));
  return { harness, term };
}

/** Node a follows b in term 2. */
function follower(): ProposerHarness {
  const harness = new ProposerHarness('b', 'c');
  harness.shared.follow(ballot('t2.b'));
  harness.shared.commit(id('t2.b/40'));
  return harness;
}

test('an established leader skips phase 1, and its own acceptor votes before the accept is sent', (t) => {
  const harness = new ReplicaHarness();
  harness.shared.lead(ballot('t2.a'));
  harness.shared.commit(id('t2.a/40'));
  t.deepEqual(harness.submit('a1'), [
    'persist register now',
    'to a, after flush: accepted t2.a/41',
    ...accepts('t2.a/41 = [a1]'),
  ]);
  t.deepEqual(harness.replica.register.vote, vote('t2.a/41 a1'));
});

test('each vote takes the next slot of the term, which other registers share', (t) => {
  const { harness, term } = leader('t2.a/40');
  harness.submit('a1');
  harness.submit('b1');
  term.takeSlot();
  term.takeSlot();
  harness.accepted('a', 't2.a/41');
  t.deepEqual(harness.accepted('b', 't2.a/41'), accepts('t2.a/44 = [a1 b1]'));
});

test('in a term ballot only the origins are notified, because the next advance reaches everyone else', (t) => {
  const { harness } = leader('t2.a/40');
  harness.world.quorum = ['a', 'b'];
  harness.submit('c1');
  harness.accepted('a', 't2.a/41');
  t.deepEqual(harness.accepted('b', 't2.a/41'), ['to c: learn t2.a/41 = [c1]']);
});

test('a duplicate takes no slot', (t) => {
  const { harness, term } = leader('t2.a/40', { chosen: 't1.b/3 b1' });
  t.deepEqual(harness.submit('b1'), ['to b: learn t1.b/3 = [b1]']);
  t.is(term.lastSlot, 40);
});

test('an established leader ignores its own vote below the commit point, which was never chosen', (t) => {
  const { harness } = leader('t2.a/0', { vote: 't1.b/7 b1 b2', chosen: 't1.b/3 b1' });
  t.deepEqual(harness.submit('a1'), accepts('t2.a/1 = [b1 a1]'));
});

test("a new proposer builds on the leader's own open vote, so a register's votes in a term form a chain", (t) => {
  const harness = new ReplicaHarness({ promise: 't2.a', vote: 't2.a/41 b1' });
  const term = harness.shared.lead(ballot('t2.a'));
  harness.shared.commit(id('t2.a/40'));
  term.takeSlot();
  t.deepEqual(harness.submit('a1').slice(2), accepts('t2.a/42 = [b1 a1]'));
});

test('the term ballot is not used until the standing promise is durable', (t) => {
  const { harness, term } = leader(null);
  term.isDurable = false;
  t.deepEqual(harness.submit('a1'), []);
  t.deepEqual(harness.tickAt(1_000), []);
  term.isDurable = true;
  t.deepEqual(harness.liveness('a', 'b', 'c'), ['to a: prepare t2.a']);
});

test("until it is established, a leader asks a majority for the register's votes, once", (t) => {
  const { harness } = leader(null);
  t.deepEqual(harness.submit('a1'), ['to a: prepare t2.a']);
  t.deepEqual(harness.promise('a', 't2.a'), ['to b: prepare t2.a', 'to c: prepare t2.a']);
  t.deepEqual(harness.promise('b', 't2.a', 't1.b/7 b1'), accepts('t2.a/1 = [b1 a1]'));
  harness.accepted('a', 't2.a/1');
  harness.accepted('b', 't2.a/1');
  t.deepEqual(harness.submit('a2'), accepts('t2.a/2 = [b1 a1 a2]'));
});

test("a peer's effective chosen vote supersedes the leader's own lower vote", (t) => {
  const { harness } = leader(null, { vote: 't1.b/7 b1' });
  harness.submit('a1');
  harness.promise('a', 't2.a', 't1.b/7 b1');
  t.deepEqual(harness.promise('c', 't2.a', null, 't1.b/9'), accepts('t2.a/1 = [a1]'));
});

test("phase 1 of an earlier term doesn't carry over to the same leader's next term", (t) => {
  const { harness } = leader('t2.a/40');
  harness.submit('a1');
  harness.shared.lead(ballot('t3.a'));
  t.deepEqual(harness.liveness('a', 'b', 'c'), ['to a: prepare t3.a']);
  harness.promise('a', 't3.a', 't2.a/41 a1');
  t.deepEqual(harness.promise('b', 't3.a', 't2r1.c/1 c1'), accepts('t3.a/1 = [c1 a1]'));
});

test('a leader whose term has ended forwards its queue to the next leader', (t) => {
  const { harness } = leader('t2.a/40');
  harness.submit('a1');
  harness.shared.follow(ballot('t3.c'));
  t.deepEqual(harness.liveness('a', 'b', 'c'), ['to c: submit a1, leader t3.c']);
});

test('a node never uses its own term ballot after a restart', (t) => {
  const harness = new ReplicaHarness({ promise: 't2.a', vote: 't2.a/41 a1' });
  harness.shared.follow(ballot('t2.a'));
  harness.shared.leader = null;
  t.deepEqual(harness.submit('a2'), ['to a: prepare t2r1.a']);
});

test('a follower forwards work to the leader, even for a register that has no record', (t) => {
  t.deepEqual(follower().submit('a1'), ['to b: submit a1, leader t2.b']);
});

test('a node that cannot reach the leader uses a per-register ballot above the term', (t) => {
  const harness = follower();
  harness.shared.leader = null;
  t.deepEqual(harness.submit('a1'), ['to a: prepare t2r1.a']);
  t.deepEqual(harness.shared.highest, ballot('t2r1.a'), 'heartbeats report it to the leader');
  harness.promise('a', 't2r1.a', null, 't2.b/40');
  t.deepEqual(harness.promise('c', 't2r1.a', 't2.b/41 b1'), accepts('t2r1.a/1 = [b1 a1]'));
});

test('a leader whose register has a higher ballot forwards work to its owner', (t) => {
  const { harness } = leader('t2.a/40');
  harness.submit('a1');
  t.deepEqual(harness.nack('t2.a', 't2r1.c'), ['to c: submit a1, leader t2r1.c']);
});

test('a leader uses a per-register ballot if the owner of a higher one is down, until its next term', (t) => {
  const { harness, term } = leader('t2.a/40');
  harness.world.alive.delete('c');
  harness.see('t2r1.c');
  t.deepEqual(harness.submit('a1'), ['to a: prepare t2r2.a']);
  harness.promise('a', 't2r2.a');
  t.deepEqual(harness.promise('b', 't2r2.a'), accepts('t2r2.a/1 = [a1]'));
  t.is(term.lastSlot, 40);
  harness.accepted('a', 't2r2.a/1');
  harness.accepted('b', 't2r2.a/1');
  harness.shared.lead(ballot('t3.a'));
  harness.shared.commit(id('t3.a/0'));
  t.deepEqual(harness.submit('a2'), accepts('t3.a/1 = [a1 a2]'));
});

test('recovering a register runs a ballot even if no promise reports the listed vote', (t) => {
  const { harness } = leader(null);
  const recover = () => harness.step((replica) => replica.recover(id('t1.b/7')));
  t.deepEqual(recover(), ['to a: prepare t2.a']);
  harness.promise('a', 't2.a');
  t.deepEqual(harness.promise('c', 't2.a'), accepts('t2.a/1 = []'));
  harness.accepted('a', 't2.a/1');
  harness.accepted('c', 't2.a/1');
  t.deepEqual(recover(), []);
  t.false(harness.replica.isBusy);
});

test("recovering a vote above the leader's ballot takes a per-register ballot", (t) => {
  const { harness } = leader(null);
  t.deepEqual(
    harness.step((replica) => replica.recover(id('t2r1.c/1'))),
    ['to a: prepare t2r2.a'],
  );
});

test("a batch below its origin's ack number is ignored, and one at the ack number is applied", (t) => {
  const { harness } = leader('t2.a/40');
  harness.world.ackNumbers.set('b', { incarnation: 1, sequence: 2 });
  t.deepEqual(harness.submit('b1'), []);
  t.false(harness.replica.isBusy);
  t.deepEqual(harness.submit('b2'), accepts('t2.a/41 = [b2]'));
});

test('the ack number is checked when a batch is applied, not when it arrives', (t) => {
  const { harness } = leader(null);
  harness.submit('b1');
  harness.submit('c1');
  harness.promise('a', 't2.a');
  // Meanwhile another proposer has applied b1, and a later state has dropped its batch record.
  harness.world.ackNumbers.set('b', { incarnation: 1, sequence: 2 });
  t.deepEqual(harness.promise('c', 't2.a', null, 't1.b/9'), accepts('t2.a/1 = [c1]'));
});
