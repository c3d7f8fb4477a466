import test from 'ava';
import { NOTIFY_INTERVAL_TICKS } from '../../src/limits.ts';
import { DistinguishedLearner } from '../../src/paxos/learner.ts';
import { lines, type Notes, vote, worldOf } from './notes.ts';

/** Node a's learner. Votes are chosen by a and b, and c and d are not sent the accept. */
function setUp() {
  const world = worldOf('a', 'a', 'b', 'c', 'd');
  const learner = new DistinguishedLearner<Notes>(world);
  return {
    world,
    learner,
    chosen(text: string, origins: string[] = [], asked: string[] = ['a', 'b']): string[] {
      return lines(learner.chosen(vote(text), { asked, accepted: ['a', 'b'], origins }));
    },
    tickAt(now: number, text: string | null): string[] {
      world.now = now;
      return lines(learner.tick(text === null ? null : vote(text)));
    },
  };
}

test('nodes that got the accept are sent the vote ID, and the others the full state', (t) => {
  const { chosen, learner } = setUp();
  t.deepEqual(chosen('1.a/1 a1'), [
    'to a: learn 1.a/1 = [a1]',
    'to b, lazily: chosen 1.a/1',
    'to c, lazily: learn 1.a/1 = [a1]',
    'to d, lazily: learn 1.a/1 = [a1]',
  ]);
  t.is(learner.alarm, null);
});

test('within the notify interval only origins get the state, and the others get the latest one afterward', (t) => {
  const { chosen, learner, tickAt } = setUp();
  chosen('1.a/1 a1');
  t.deepEqual(chosen('1.a/2 a1 c1', ['c', 'b']), [
    'to a: learn 1.a/2 = [a1 c1]',
    'to b, lazily: chosen 1.a/2',
    'to c, lazily: learn 1.a/2 = [a1 c1]',
  ]);
  chosen('1.a/3 a1 c1 a2');
  t.is(learner.alarm, NOTIFY_INTERVAL_TICKS);
  t.deepEqual(tickAt(NOTIFY_INTERVAL_TICKS - 1, '1.a/3 a1 c1 a2'), []);
  t.deepEqual(tickAt(NOTIFY_INTERVAL_TICKS, '1.a/3 a1 c1 a2'), [
    'to c, lazily: learn 1.a/3 = [a1 c1 a2]',
    'to d, lazily: learn 1.a/3 = [a1 c1 a2]',
  ]);
  t.is(learner.alarm, null);
  t.deepEqual(tickAt(9 * NOTIFY_INTERVAL_TICKS, '1.a/3 a1 c1 a2'), []);
});

for (const origins of [[], ['c']]) {
  test(`under constant load, the state is sent every NOTIFY_INTERVAL ticks (origins: ${origins})`, (t) => {
    const { chosen, world } = setUp();
    const reported = [];
    for (world.now = 0; world.now <= 3 * NOTIFY_INTERVAL_TICKS; world.now += 1) {
      const isNotified = chosen(`1.a/${world.now + 1} a1`, origins).some((line) => line.startsWith('to d'));
      if (isNotified) reported.push(world.now);
    }
    t.deepEqual(reported, [0, NOTIFY_INTERVAL_TICKS, 2 * NOTIFY_INTERVAL_TICKS, 3 * NOTIFY_INTERVAL_TICKS]);
  });
}

test('a pending notification is dropped once its node is sent a later accept', (t) => {
  const { chosen, learner, tickAt } = setUp();
  chosen('1.a/1 a1');
  chosen('1.a/2 a1 a2');
  t.is(learner.alarm, NOTIFY_INTERVAL_TICKS);
  chosen('1.a/3 a1 a2 a3', [], ['a', 'b', 'c']);
  t.deepEqual(tickAt(NOTIFY_INTERVAL_TICKS, '1.a/3 a1 a2 a3'), ['to d, lazily: learn 1.a/3 = [a1 a2 a3]']);
});

test('unreachable nodes are not notified', (t) => {
  const { chosen, learner, tickAt, world } = setUp();
  world.alive = new Set(['a', 'b', 'd']);
  t.deepEqual(chosen('1.a/1 a1').slice(2), ['to d, lazily: learn 1.a/1 = [a1]']);
  chosen('1.a/2 a1 a2');
  world.alive = new Set(['a', 'b', 'c']);
  t.deepEqual(tickAt(NOTIFY_INTERVAL_TICKS, '1.a/2 a1 a2'), ['to c, lazily: learn 1.a/2 = [a1 a2]']);
  t.is(learner.alarm, null);
});
