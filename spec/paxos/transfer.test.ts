import test from 'ava';
import { startOf } from '../../src/paxos/ballot.ts';
import type { Effect } from '../../src/paxos/effects.ts';
import type { ReadReply } from '../../src/paxos/reader.ts';
import { Replica } from '../../src/paxos/replica.ts';
import { type Notes, notes, vote, worldOf } from './notes.ts';

type Effects = readonly Effect<Notes, ReadReply<Notes>>[];

/** Node a's replica in epoch 2. The voters of epoch 1 were a and b. */
function inSecondEpoch(isBehindCursor: () => boolean) {
  const world = { ...worldOf('a', 'a'), epoch: 2, before: ['a', 'b'] };
  const register = { promise: null, vote: null, chosen: null };
  const replica = new Replica(
    notes,
    world,
    register,
    () => null,
    () => register,
    isBehindCursor,
  );
  /** Delivers a's messages to itself, as the engine would after a flush. */
  const deliverToSelf = (effects: Effects) =>
    effects.flatMap((effect) =>
      effect.type === 'send' && effect.to === 'a' && effect.message.type === 'transferReply'
        ? replica.receive('a', effect.message)
        : [],
    );
  return { world, replica, deliverToSelf };
}

const later = (round: number, node: string) => ({ round: startOf(2).round + round, node });
const types = (effects: Effects) => effects.map((effect) => effect.type === 'send' && effect.message.type);

test('a deferred prepare is answered once the bulk transfer has covered its counter, even if no peer replies', (t) => {
  let isBehindCursor = false;
  const { world, replica, deliverToSelf } = inSecondEpoch(() => isBehindCursor);
  t.deepEqual(types(replica.receive('a', { type: 'prepare', ballot: later(1, 'a') })), ['transfer']);
  isBehindCursor = true;
  world.now = replica.alarm ?? 0;
  t.true(types(deliverToSelf(replica.tick())).includes('promise'));
  t.is(replica.alarm, null);
});

test('adopting a transferred vote from the current epoch also promises its ballot', (t) => {
  const { replica } = inSecondEpoch(() => false);
  replica.receive('a', { type: 'prepare', ballot: later(1, 'a') });
  const carried = { ...vote('1.b/1 b1'), ballot: later(5, 'b') };
  const reported = {
    type: 'transferReply',
    epoch: 2,
    vote: carried,
    chosen: null,
    isTransferred: true,
  } as const;
  const effects = replica.receive('b', reported);
  t.deepEqual(replica.register.promise, later(5, 'b'));
  t.true(types(effects).includes('nack'));
});

test('a read also queries removed nodes that may have pending commands', (t) => {
  const { world, replica } = inSecondEpoch(() => true);
  Object.assign(world, { leavers: ['b'] });
  replica.step({ type: 'read', request: 1, all: false, deadline: 100 });
  const asked = replica.step({ type: 'turn' });
  t.deepEqual(
    asked.map((effect) => effect.type === 'send' && effect.to),
    ['a', 'b'],
  );
});

test('a read request from another epoch is ignored', (t) => {
  const { replica } = inSecondEpoch(() => true);
  const round = { incarnation: 1, sequence: 1 };
  for (const epoch of [1, 2, 3]) {
    const effects = replica.receive('b', { type: 'read', epoch, round });
    t.deepEqual(types(effects), epoch === 2 ? ['readReply'] : [], `epoch ${epoch}`);
  }
});

test('a node that had not completed its transfer is queried again', (t) => {
  const { world, replica } = inSecondEpoch(() => false);
  // The previous voters have exited.
  Object.assign(world, { nodes: ['a', 'd'], before: ['x', 'y', 'z'] });
  replica.receive('d', { type: 'prepare', ballot: later(1, 'd') });
  const reported = { type: 'transferReply', epoch: 2, vote: null, chosen: null } as const;
  replica.receive('d', { ...reported, isTransferred: false });
  world.now = replica.alarm ?? 0;
  const asked = replica.tick().flatMap((effect) => (effect.type === 'send' ? [effect.to] : []));
  t.true(asked.includes('d'));
  replica.receive('d', { ...reported, isTransferred: true });
  t.deepEqual(replica.register.promise, later(1, 'd'));
});
