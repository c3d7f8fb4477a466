import test from 'ava';
import type { Message, Register } from '../../src/paxos/message.ts';
import { type OriginMessage, Replica } from '../../src/paxos/replica.ts';
import { ballot, lines, type Notes, note, notes, vote, type World, worldOf } from './notes.ts';

interface Durable {
  readonly promise?: string;
  readonly vote?: string;
  readonly chosen?: string;
  readonly watermark?: number;
}

class ReplicaHarness {
  readonly world: World = worldOf('a', 'a', 'b', 'c');
  readonly replica: Replica<Notes>;
  durable: Register<Notes>;

  constructor({ promise, vote: own, chosen, watermark }: Durable = {}) {
    const register: Register<Notes> = {
      promise: promise === undefined ? null : ballot(promise),
      vote: own === undefined ? null : vote(own),
      chosen: chosen === undefined ? null : vote(chosen),
    };
    this.durable = register;
    this.replica = new Replica(
      notes,
      this.world,
      register,
      () => watermark ?? null,
      () => this.durable,
    );
  }

  receive(from: string, message: Exclude<Message<Notes>, { type: OriginMessage }>): string[] {
    return lines(this.replica.receive(from, message));
  }

  prepare(from: string, name: string): string[] {
    return this.receive(from, { type: 'prepare', ballot: ballot(name) });
  }

  accept(from: string, text: string): string[] {
    return this.receive(from, { type: 'accept', vote: vote(text) });
  }

  chosen(from: string, id: string): string[] {
    const { ballot, slot } = vote(id);
    return this.receive(from, { type: 'chosen', ballot, slot });
  }

  fetch(from: string, id: string): string[] {
    const { ballot, slot } = vote(id);
    return this.receive(from, { type: 'fetch', ballot, slot });
  }

  ask(from: string): string[] {
    return this.receive(from, { type: 'read', epoch: 1, round: { incarnation: 2, sequence: 9 } });
  }

  /** Delivers a read from `reader` that saw the vote `highest`. */
  piggyback(reader: string, highest: string, leader: string): string[] {
    const { ballot: of, slot } = vote(highest);
    const round = { incarnation: 1, sequence: 5 };
    const carry = { reader, round, highest: { ballot: of, slot } };
    return this.receive(reader, { type: 'piggybackedRead', leader: ballot(leader), ...carry });
  }

  submit(from: string, text: string, leader: string | null): string[] {
    const known = leader === null ? null : ballot(leader);
    return this.receive(from, { type: 'submit', leader: known, command: note(text) });
  }
}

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
  t.deepEqual(harness.replica.chosen, vote('1.b/2 b1 b2'));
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
    t.deepEqual(harness.submit('a', 'a1', null), ['to a: prepare 5.a'], JSON.stringify(durable));
  }
});

test('a ballot seen in any message raises the next round', (t) => {
  const received: readonly Exclude<Message<Notes>, { type: OriginMessage }>[] = [
    { type: 'prepare', ballot: ballot('8.b') },
    { type: 'accept', vote: vote('8.b/1 b1') },
    { type: 'nack', ballot: ballot('1.a'), promised: ballot('8.b') },
    { type: 'promise', ballot: ballot('1.a'), vote: null, chosen: vote('8.b/1 b1') },
    { type: 'chosen', ballot: ballot('8.b'), slot: 1 },
    { type: 'learn', chosen: vote('8.b/1 b1') },
    { type: 'piggybackedReply', round: { incarnation: 1, sequence: 1 }, vote: vote('8.b/1 b1') },
    {
      type: 'readReply',
      round: { incarnation: 1, sequence: 1 },
      promised: ballot('8.b'),
      vote: null,
      chosen: null,
      watermark: null,
    },
    { type: 'submit', leader: ballot('8.b'), command: note('b1') },
  ];
  for (const message of received) {
    const harness = new ReplicaHarness();
    harness.receive('c', message);
    t.is(harness.replica.highest?.node, message.type === 'submit' ? 'a' : 'b', message.type);
    harness.world.alive.delete('b');
    const effects = message.type === 'submit' ? ['to a: prepare 9.a'] : harness.submit('a', 'a1', null);
    t.deepEqual(effects, ['to a: prepare 9.a'], message.type);
    t.deepEqual(harness.replica.highest, ballot('9.a'), message.type);
  }
});

test('a replica that holds the announced vote learns it and persists it lazily', (t) => {
  const harness = new ReplicaHarness({ promise: '2.c', vote: '2.c/3 c1' });
  t.deepEqual(harness.chosen('c', '2.c/3'), ['persist register later']);
  t.deepEqual(harness.replica.chosen, vote('2.c/3 c1'));
  t.deepEqual(harness.chosen('c', '2.c/3'), [], 'once');
});

test('a replica that lacks the announced vote fetches the state from the sender', (t) => {
  const harness = new ReplicaHarness({ promise: '2.c', vote: '2.c/2' });
  t.deepEqual(harness.chosen('b', '2.c/3'), ['to b: fetch 2.c/3']);
  t.is(harness.replica.chosen, null);
  t.deepEqual(harness.receive('b', { type: 'learn', chosen: vote('2.c/3 c1') }), ['persist register later']);
  t.deepEqual(harness.replica.chosen, vote('2.c/3 c1'));
  t.deepEqual(harness.replica.register.vote, vote('2.c/2'), 'learning a vote does not accept it');
});

test('a fetch is answered only if the chosen vote is at or above the requested one', (t) => {
  const harness = new ReplicaHarness({ promise: '2.c', vote: '2.c/5', chosen: '2.c/4 c1' });
  t.deepEqual(harness.fetch('b', '2.c/3'), ['to b: learn 2.c/4 = [c1]']);
  t.deepEqual(harness.fetch('b', '2.c/4'), ['to b: learn 2.c/4 = [c1]']);
  t.deepEqual(harness.fetch('b', '2.c/5'), []);
  t.deepEqual(new ReplicaHarness().fetch('b', '1.c/1'), []);
});

test('a read request gets the promise, vote, chosen vote and watermark without a write', (t) => {
  const harness = new ReplicaHarness({ promise: '3.b', vote: '2.c/5 c1', chosen: '2.c/4', watermark: 7 });
  t.deepEqual(harness.ask('b'), [
    'to b: readReply round 2.9: promised 3.b, vote 2.c/5 = [c1], chosen 2.c/4, watermark 7',
  ]);
});

test('a read request during a flush gets the durable vote and the latest chosen vote', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b', vote: '1.b/1 b1', chosen: '1.b/1 b1' });
  harness.accept('c', '2.c/2 b1 c1');
  harness.chosen('c', '2.c/2');
  t.deepEqual(harness.ask('b'), [
    'to b: readReply round 2.9: promised 1.b, vote 1.b/1 = [b1], chosen 2.c/2, watermark none',
  ]);
  harness.durable = harness.replica.register;
  t.deepEqual(harness.ask('b'), [
    'to b: readReply round 2.9: promised 2.c, vote 2.c/2 = [b1 c1], chosen 2.c/2, watermark none',
  ]);
});

test('a batch is forwarded to the leader, or proposed locally if no leader is known', (t) => {
  const harness = new ReplicaHarness();
  harness.accept('b', '1.b/1 b1');
  t.deepEqual(harness.submit('a', 'a1', null), ['to b: submit a1, leader 1.b']);
  t.deepEqual(new ReplicaHarness().submit('a', 'a1', null), ['to a: prepare 1.a']);
});

test('a replica takes over from a suspected leader by running phase 1', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b' });
  harness.world.alive.delete('b');
  t.deepEqual(harness.submit('a', 'a1', null), ['to a: prepare 2.a']);
});

test('a replica takes over when the sender of a batch bypassed the known leader', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b' });
  t.deepEqual(harness.submit('a', 'a1', '1.b'), ['to a: prepare 2.a']);
});

test('forwarded work carries the highest known ballot, so it never loops', (t) => {
  const harness = new ReplicaHarness({ promise: '3.c' });
  t.deepEqual(harness.submit('b', 'b1', '1.a'), ['to c: submit b1, leader 3.c']);
  t.deepEqual(harness.submit('b', 'b1', '3.c'), ['to a: prepare 4.a'], 'the sender already knew of c');
});

test('a piggybacked read is routed like a batch', (t) => {
  const harness = new ReplicaHarness({ promise: '3.c' });
  t.deepEqual(harness.piggyback('b', '1.b/2', '1.a'), [
    'to c: piggybackedRead round 1.5 of b at 1.b/2, leader 3.c',
  ]);
  t.deepEqual(harness.piggyback('b', '1.b/2', '3.c'), ['to a: prepare 4.a']);
});

test('a replica answers a piggybacked read itself only if it knows a high enough chosen vote', (t) => {
  const harness = new ReplicaHarness({ promise: '3.c', vote: '2.c/5', chosen: '2.c/4 c1' });
  const answer = ['to b: piggybackedReply round 1.5: 2.c/4 = [c1]'];
  t.deepEqual(harness.piggyback('b', '1.b/9', '1.b'), answer);
  t.deepEqual(harness.piggyback('b', '2.c/4', '3.c'), answer);
  t.deepEqual(harness.piggyback('b', '2.c/5', '1.b'), [
    'to c: piggybackedRead round 1.5 of b at 2.c/5, leader 3.c',
  ]);
});

test('a piggybacked reply is learned as chosen and completes the read', (t) => {
  const harness = new ReplicaHarness();
  const round = { incarnation: 1, sequence: 1 };
  const answer = { type: 'readReply', round, promised: null, chosen: null, watermark: null } as const;
  harness.replica.step({ type: 'read', request: 1, all: false, deadline: 100 });
  harness.replica.step({ type: 'turn' });
  harness.receive('a', { ...answer, vote: null });
  harness.receive('b', { ...answer, vote: null });
  t.deepEqual(harness.receive('c', { ...answer, vote: vote('2.c/3 c1') }), [
    'to a: piggybackedRead round 1.1 of a at 2.c/3, leader none',
  ]);
  t.deepEqual(harness.receive('c', { type: 'piggybackedReply', round, vote: vote('2.c/3 c1') }), [
    'persist register later',
    'reply 1: read 2.c/3 = [c1]',
  ]);
  t.deepEqual(harness.replica.chosen, vote('2.c/3 c1'));
});
