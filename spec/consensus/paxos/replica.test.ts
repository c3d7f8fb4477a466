import test from 'ava';
import type { Message } from '../../../src/consensus/paxos/message.ts';
import { ballot, type Notes, note, nothing, vote } from './notes.ts';
import { ReplicaHarness } from './replica-harness.ts';

const register = ['persist register now'];

test('an acceptor persists a new promise, then replies with its vote and chosen vote', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b', vote: '1.b/2 b1 b2', chosen: '1.b/1 b1' });
  t.deepEqual(harness.prepare('c', '2.c'), [
    ...register,
    'to c, after flush: promise 2.c, vote 1.b/2 = [b1 b2], chosen 1.b/1 = [b1]',
  ]);
  t.deepEqual(harness.replica.register.promise, ballot('2.c'));
});

test('a duplicate prepare gets a second reply, which waits for the same flush', (t) => {
  const harness = new ReplicaHarness();
  harness.prepare('c', '2.c');
  t.deepEqual(harness.prepare('c', '2.c'), ['to c, after flush: promise 2.c, vote none, chosen none']);
});

test('a chosen vote in a promise is learned even if the ballot has ended', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b', vote: '1.b/2 b1 b2', chosen: '1.b/1 b1' });
  const promise = (chosen: string) =>
    harness.receive('b', { type: 'promise', ballot: ballot('2.a'), vote: null, chosen: vote(chosen) });
  t.deepEqual(promise('1.b/2 b1 b2'), ['persist register later']);
  t.deepEqual(harness.replica.register.chosen, vote('1.b/2 b1 b2'));
  t.deepEqual(promise('1.b/1 b1'), [], 'the chosen vote never decreases');
});

test('a lower ballot gets a nack with the promised ballot and changes nothing', (t) => {
  const harness = new ReplicaHarness({ promise: '3.b', vote: '2.b/1 b1' });
  const before = harness.replica.register;
  t.deepEqual(harness.prepare('c', '2.c'), ['to c: nack 2.c, promised 3.b']);
  t.deepEqual(harness.accept('c', '2.c/9 c1'), ['to c: nack 2.c, promised 3.b']);
  t.deepEqual(harness.replica.register, before);
});

test('promise and vote are durable before accepted is sent', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b', vote: '1.b/2 b1 b2' });
  t.deepEqual(harness.accept('c', '2.c/3 c1'), [...register, 'to c, after flush: accepted 2.c/3']);
  t.deepEqual(harness.replica.register, { promise: ballot('2.c'), vote: vote('2.c/3 c1'), chosen: null });
  t.deepEqual(harness.accept('c', '2.c/3 c1'), ['to c, after flush: accepted 2.c/3'], 'a duplicate');
  t.deepEqual(harness.accept('c', '2.c/2'), ['to c: nack 2.c, promised 2.c'], 'an old slot');
});

test('after a restart, a replica picks a round above its durable state', (t) => {
  for (const durable of [
    { promise: '4.a' },
    { promise: '4.a', chosen: '3.b/1 b1' },
    { chosen: '4.c/1 b1' },
  ]) {
    const harness = new ReplicaHarness(durable);
    harness.world.alive.delete('c');
    t.deepEqual(harness.submit('a1'), ['to a: prepare 5.a'], JSON.stringify(durable));
  }
});

test('a ballot seen in any message raises the next round', (t) => {
  const received: readonly Message<Notes>[] = [
    { type: 'prepare', ballot: ballot('8.b') },
    { type: 'accept', vote: vote('8.b/1 b1') },
    { type: 'nack', ballot: ballot('1.a'), promised: ballot('8.b') },
    { type: 'promise', ballot: ballot('1.a'), vote: null, chosen: vote('8.b/1 b1') },
    { type: 'learn', chosen: vote('8.b/1 b1') },
    { type: 'piggybackedReply', round: { incarnation: 1, sequence: 1 }, vote: vote('8.b/1 b1') },
    { type: 'readReply', round: { incarnation: 1, sequence: 1 }, ...nothing, promised: ballot('8.b') },
    { type: 'submit', leader: ballot('8.b'), command: note('b1') },
  ];
  for (const message of received) {
    const harness = new ReplicaHarness();
    harness.receive('c', message);
    t.is(harness.replica.highest?.node, message.type === 'submit' ? 'a' : 'b', message.type);
    harness.world.alive.delete('b');
    const effects = message.type === 'submit' ? ['to a: prepare 9.a'] : harness.submit('a1');
    t.deepEqual(effects, ['to a: prepare 9.a'], message.type);
    t.deepEqual(harness.replica.highest, ballot('9.a'), message.type);
  }
});

test('a replica that lacks the announced vote fetches the state from the sender', (t) => {
  const harness = new ReplicaHarness({ promise: '2.c', vote: '2.c/2' });
  t.deepEqual(harness.notice('b', '2.c/3'), ['to b: fetch 2.c/3']);
  t.is(harness.replica.register.chosen, null);
  t.deepEqual(harness.receive('b', { type: 'learn', chosen: vote('2.c/3 c1') }), ['persist register later']);
  t.deepEqual(harness.replica.register.chosen, vote('2.c/3 c1'));
  t.deepEqual(harness.replica.register.vote, vote('2.c/2'), 'learning a vote does not accept it');
});

test('a fetch is answered only if the chosen vote is at or above the requested one', (t) => {
  const harness = new ReplicaHarness({ promise: '2.c', vote: '2.c/5', chosen: '2.c/4 c1' });
  t.deepEqual(harness.fetch('b', '2.c/3'), ['to b: learn 2.c/4 = [c1]']);
  t.deepEqual(harness.fetch('b', '2.c/4'), ['to b: learn 2.c/4 = [c1]']);
  t.deepEqual(harness.fetch('b', '2.c/5'), []);
  t.deepEqual(new ReplicaHarness().fetch('b', '1.c/1'), []);
});

test('a read request gets the promise, vote and chosen vote without a write', (t) => {
  const harness = new ReplicaHarness({ promise: '3.b', vote: '2.c/5 c1', chosen: '2.c/4' });
  t.deepEqual(harness.ask('b'), [
    'to b: readReply round 2.9: promised 3.b, vote 2.c/5 = [c1], chosen 2.c/4 = [], watermark none',
  ]);
});

test('a read request during a flush gets the durable register', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b', vote: '1.b/1 b1', chosen: '1.b/1 b1' });
  harness.accept('c', '2.c/2 b1 c1');
  harness.notice('c', '2.c/2');
  t.deepEqual(harness.ask('b'), [
    'to b: readReply round 2.9: promised 1.b, vote none, chosen 1.b/1 = [b1], watermark none',
  ]);
  harness.flush();
  t.deepEqual(harness.ask('b'), [
    'to b: readReply round 2.9: promised 2.c, vote none, chosen 2.c/2 = [b1 c1], watermark none',
  ]);
});

test('a batch is forwarded to the leader, or proposed locally if no leader is known', (t) => {
  const harness = new ReplicaHarness();
  harness.accept('b', '1.b/1 b1');
  t.deepEqual(harness.submit('a1'), ['to b: submit a1, leader 1.b']);
  t.deepEqual(new ReplicaHarness().submit('a1'), ['to a: prepare 1.a']);
});

test('a replica takes over from a suspected leader by running phase 1', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b' });
  harness.world.alive.delete('b');
  t.deepEqual(harness.submit('a1'), ['to a: prepare 2.a']);
});

test('a replica takes over when the sender of a batch bypassed the known leader', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b' });
  t.deepEqual(harness.submit('a1', '1.b'), ['to a: prepare 2.a']);
});

test('forwarded work carries the highest known ballot, so it never loops', (t) => {
  const harness = new ReplicaHarness({ promise: '3.c' });
  t.deepEqual(harness.submit('b1', '1.a'), ['to c: submit b1, leader 3.c']);
  t.deepEqual(harness.submit('b1', '3.c'), ['to a: prepare 4.a'], 'the sender already knew of c');
});

test('a piggybacked read is routed like a batch', (t) => {
  const harness = new ReplicaHarness({ promise: '3.c' });
  t.deepEqual(harness.piggyback('b', 5, '1.b/2', '1.a'), [
    'to c: piggybackedRead round 1.5 of b at 1.b/2, leader 3.c',
  ]);
  t.deepEqual(harness.piggyback('b', 5, '1.b/2', '3.c'), ['to a: prepare 4.a']);
});

test('a replica answers a piggybacked read itself only if it knows a high enough chosen vote', (t) => {
  const harness = new ReplicaHarness({ promise: '3.c', vote: '2.c/5', chosen: '2.c/4 c1' });
  const answer = ['to b: piggybackedReply round 1.5: 2.c/4 = [c1]'];
  t.deepEqual(harness.piggyback('b', 5, '1.b/9', '1.b'), answer);
  t.deepEqual(harness.piggyback('b', 5, '2.c/4', '3.c'), answer);
  t.deepEqual(harness.piggyback('b', 5, '2.c/5', '1.b'), [
    'to c: piggybackedRead round 1.5 of b at 2.c/5, leader 3.c',
  ]);
});

test('a piggybacked reply is learned as chosen and completes the read', (t) => {
  const harness = new ReplicaHarness();
  const round = { incarnation: 1, sequence: 1 };
  const answer = { type: 'readReply', round, ...nothing } as const;
  harness.replica.read({ request: 1, all: false, deadline: 100 });
  harness.step((replica) => replica.turn());
  harness.receive('a', { ...answer, vote: null });
  harness.receive('b', { ...answer, vote: null });
  t.deepEqual(harness.receive('c', { ...answer, vote: vote('2.c/3 c1') }), [
    'to a: piggybackedRead round 1.1 of a at 2.c/3, leader none',
  ]);
  t.deepEqual(harness.receive('c', { type: 'piggybackedReply', round, vote: vote('2.c/3 c1') }), [
    'persist register later',
    'reply 1: read 2.c/3 = [c1]',
  ]);
  t.deepEqual(harness.replica.register.chosen, vote('2.c/3 c1'));
});

test('an acceptor that already knows a vote to be chosen says so when its accept arrives', (t) => {
  // A read on this node found the vote on a majority. The proposer may have no other way to find out.
  const harness = new ReplicaHarness({ promise: '1.b', chosen: '1.b/2 b1 b2' });
  t.deepEqual(harness.accept('b', '1.b/2 b1 b2'), [
    'to b: learn 1.b/2 = [b1 b2]',
    'to b: nack 1.b, promised 1.b',
  ]);
  t.is(harness.replica.register.vote, null);
});
