import test from 'ava';
import { effectiveVote, knows, learn, openVote } from '../../../src/consensus/paxos/learner.ts';
import { EMPTY_REGISTER } from '../../../src/consensus/paxos/message.ts';
import { id, type Notes, notes, vote } from './notes.ts';
import { ReplicaHarness, registerOf } from './replica-harness.ts';

const chosen = vote('2.b/3 a1 b1');

test('a learner that holds the announced vote learns it', (t) => {
  const harness = new ReplicaHarness({ vote: '2.b/3 a1 b1', chosen: '1.a/1 a1' });
  t.deepEqual(harness.notice('b', '2.b/3'), ['persist register later']);
  t.is(harness.chosen, '2.b/3 = [a1 b1]');
  t.deepEqual(harness.notice('b', '2.b/3'), [], 'once');
});

for (const own of ['2.b/2 a1', '2.b/4 a1 b1 c1', '1.a/3 a1 b1', '3.a/3 c1', '2.c/3 c1']) {
  test(`a learner that holds ${own} must fetch the state when 2.b/3 is announced`, (t) => {
    const harness = new ReplicaHarness({ vote: own, chosen: '1.a/1 a1' });
    t.deepEqual(harness.notice('b', '2.b/3'), ['to b: fetch 2.b/3']);
    t.is(harness.chosen, '1.a/1 = [a1]');
  });
}

test('a learner with no vote must fetch the state, as when a notice overtakes its accept', (t) => {
  const harness = new ReplicaHarness();
  t.deepEqual(harness.notice('b', '2.b/3'), ['to b: fetch 2.b/3']);
  t.is(harness.chosen, 'none');
});

for (const known of ['2.b/3 a1 b1', '2.b/4 a1 b1 c1', '3.a/1 a1 b1']) {
  test(`a learner that knows ${known} is chosen ignores 2.b/3`, (t) => {
    const register = registerOf({ chosen: known });
    t.true(knows(register, null, chosen));
    t.is(learn(register, null, chosen), register);
    t.deepEqual(new ReplicaHarness({ chosen: known }).notice('b', '2.b/3'), []);
  });
}

for (const known of [null, '2.b/2 a1', '2.a/9 a1', '1.c/9 a1']) {
  test(`a learner whose chosen vote is ${known} learns 2.b/3`, (t) => {
    const register = registerOf(known === null ? {} : { chosen: known });
    t.false(knows(register, null, chosen));
    t.is(learn(register, null, chosen).chosen, chosen);
  });
}

test('a learn at or below the commit point is ignored, so it cannot resurrect a purged register', (t) => {
  const commitPoint = id('t2.a/5');
  for (const late of ['t1.b/9 b1', 't1r1.c/1 b1', 't2.a/5 b1'])
    t.is(learn<Notes>(EMPTY_REGISTER, commitPoint, vote(late)), EMPTY_REGISTER, late);
  t.deepEqual(
    learn<Notes>(EMPTY_REGISTER, commitPoint, vote('t2.a/6 b1')),
    registerOf({ chosen: 't2.a/6 b1' }),
  );
});

test('the effective chosen vote has the stored state, and the higher of its ID and the commit point', (t) => {
  const stored = vote('t1.a/3 a1');
  t.is(effectiveVote(notes, null, null), null);
  t.is(effectiveVote(notes, stored, null), stored);
  t.is(effectiveVote(notes, stored, id('t1.a/2')), stored);
  t.deepEqual(effectiveVote(notes, stored, id('t2.b/0')), vote('t2.b/0 a1'));
  t.deepEqual(effectiveVote(notes, null, id('t2.b/0')), vote('t2.b/0'));
});

test('a vote is open only while it is above both the chosen vote and the commit point', (t) => {
  const register = registerOf({ vote: 't1.a/4 a1 a2', chosen: 't1.a/2 a1' });
  t.is(openVote(register, id('t1.a/3')), register.vote);
  t.is(openVote(register, id('t1.a/4')), null);
  t.is(openVote(registerOf({ vote: 't1.a/4 a1 a2', chosen: 't1r1.b/1 a1' }), null), null);
});
