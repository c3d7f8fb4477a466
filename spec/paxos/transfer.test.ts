import test from 'ava';
import { startOf } from '../../src/paxos/ballot.ts';
import type { Effect } from '../../src/paxos/effects.ts';
import type { ReadReply } from '../../src/paxos/reader.ts';
import { Replica } from '../../src/paxos/replica.ts';
import { type Notes, notes, vote, worldOf } from './notes.ts';

type Effects = readonly Effect<Notes, ReadReply<Notes>>[];

/** A replica at a, in the second epoch. The nodes of the first one were a and b. */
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
  /** What a hears from itself, as soon as all is durable. */
  const hearItself = (effects: Effects) =>
    effects.flatMap((effect) =>
      effect.type === 'send' && effect.to === 'a' && effect.message.type === 'transferReply'
        ? replica.receive('a', effect.message)
        : [],
    );
  return { world, replica, hearItself };
}

const later = (round: number, node: string) => ({ round: startOf(2).round + round, node });
const types = (effects: Effects) => effects.map((effect) => effect.type === 'send' && effect.message.type);

test('a question is answered once this node has gone through all registers, though no other node answers', (t) => {
  let isBehindCursor = false;
  const { world, replica, hearItself } = inSecondEpoch(() => isBehindCursor);
  t.deepEqual(types(replica.receive('a', { type: 'prepare', ballot: later(1, 'a') })), ['transfer']);
  isBehindCursor = true;
  world.now = replica.alarm ?? 0;
  t.true(types(hearItself(replica.tick())).includes('promise'));
  t.is(replica.alarm, null);
});

test('a vote of this epoch that is carried over promises its ballot', (t) => {
  const { replica } = inSecondEpoch(() => false);
  replica.receive('a', { type: 'prepare', ballot: later(1, 'a') });
  const carried = { ...vote('1.b/1 b1'), ballot: later(5, 'b') };
  const told = {
    type: 'transferReply',
    epoch: 2,
    vote: carried,
    chosen: null,
    isTransferred: true,
  } as const;
  const effects = replica.receive('b', told);
  t.deepEqual(replica.register.promise, later(5, 'b'));
  t.true(types(effects).includes('nack'));
});

test('a read also asks the removed nodes that may have pending commands', (t) => {
  const { world, replica } = inSecondEpoch(() => true);
  Object.assign(world, { leavers: ['b'] });
  replica.step({ type: 'read', request: 1, all: false, deadline: 100 });
  const asked = replica.step({ type: 'turn' });
  t.deepEqual(
    asked.map((effect) => effect.type === 'send' && effect.to),
    ['a', 'b'],
  );
});

test('a read of another epoch gets no answer: its reader does not ask the nodes that vote now', (t) => {
  const { replica } = inSecondEpoch(() => true);
  const round = { incarnation: 1, sequence: 1 };
  for (const epoch of [1, 2, 3]) {
    const effects = replica.receive('b', { type: 'read', epoch, round });
    t.deepEqual(types(effects), epoch === 2 ? ['readReply'] : [], `epoch ${epoch}`);
  }
});

test('a node that had not carried the register over is asked again: it may have done so since', (t) => {
  const { world, replica } = inSecondEpoch(() => false);
  // The former voters have ended.
  Object.assign(world, { nodes: ['a', 'd'], before: ['x', 'y', 'z'] });
  replica.receive('d', { type: 'prepare', ballot: later(1, 'd') });
  const told = { type: 'transferReply', epoch: 2, vote: null, chosen: null } as const;
  replica.receive('d', { ...told, isTransferred: false });
  world.now = replica.alarm ?? 0;
  const asked = replica.tick().flatMap((effect) => (effect.type === 'send' ? [effect.to] : []));
  t.true(asked.includes('d'));
  replica.receive('d', { ...told, isTransferred: true });
  t.deepEqual(replica.register.promise, later(1, 'd'));
});
