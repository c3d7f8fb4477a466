import test from 'ava';
import type { Register } from '../../src/paxos/message.ts';
import { Replica } from '../../src/paxos/replica.ts';
import { ballot, lines, type Notes, note, notes, type World, worldOf } from './notes.ts';

function replicaOf(world: World, register: Register<Notes>): Replica<Notes> {
  return new Replica(
    notes,
    world,
    register,
    () => null,
    () => register,
  );
}

test('a batch queued during a loss of quorum is forwarded to the recovered leader without running phase 1', (t) => {
  const world = worldOf('a', 'a', 'b', 'c');
  world.alive = new Set(['a']);
  const replica = replicaOf(world, { promise: ballot('1.b'), vote: null, chosen: null });
  t.deepEqual(replica.receive('a', { type: 'submit', leader: null, command: note('a1') }), []);
  world.alive = new Set(['a', 'b', 'c']);
  t.deepEqual(lines(replica.liveness()), ['to b: submit a1, leader 1.b']);
});

test('a proposer forwards its queue if it finds a live leader after backing off', (t) => {
  const world = worldOf('a', 'a', 'b', 'c');
  const replica = replicaOf(world, { promise: null, vote: null, chosen: null });
  replica.receive('a', { type: 'submit', leader: null, command: note('a1') });
  world.alive = new Set(['a', 'b']);
  replica.receive('b', { type: 'nack', ballot: ballot('1.a'), promised: ballot('2.c') });
  // Meanwhile b takes over, which a learns from b's accept.
  replica.receive('b', { type: 'accept', vote: { ballot: ballot('3.b'), slot: 1, state: [] } });
  world.now = replica.alarm ?? 0;
  t.deepEqual(lines(replica.tick()), ['to b: submit a1, leader 3.b']);
});
