import test from 'ava';
import { Learner } from '../../src/paxos/learner.ts';
import { vote } from './notes.ts';

const chosen = vote('2.b/3 a1 b1');
const id = { ballot: chosen.ballot, slot: chosen.slot };

test('a learner that holds the announced vote learns it', (t) => {
  const learner = new Learner(vote('1.a/1 a1'));
  t.is(learner.notice(id, chosen), 'learned');
  t.is(learner.chosen, chosen);
});

for (const own of ['2.b/2 a1', '2.b/4 a1 b1 c1', '1.a/3 a1 b1', '3.a/3 c1', '2.c/3 c1']) {
  test(`a learner that holds ${own} must fetch the state when 2.b/3 is announced`, (t) => {
    const learner = new Learner(vote('1.a/1 a1'));
    t.is(learner.notice(id, vote(own)), 'missing');
    t.deepEqual(learner.chosen, vote('1.a/1 a1'));
  });
}

test('a learner with no vote must fetch the state, as when a notice overtakes its accept', (t) => {
  const learner = new Learner<unknown>(null);
  t.is(learner.notice(id, null), 'missing');
  t.is(learner.chosen, null);
});

for (const known of ['2.b/3 a1 b1', '2.b/4 a1 b1 c1', '3.a/1 a1 b1']) {
  test(`a learner that knows ${known} is chosen ignores 2.b/3`, (t) => {
    const learner = new Learner(vote(known));
    t.is(learner.notice(id, chosen), 'known');
    t.false(learner.learn(chosen));
    t.true(learner.knows(id));
    t.deepEqual(learner.chosen, vote(known));
  });
}

for (const known of [null, '2.b/2 a1', '2.a/9 a1', '1.c/9 a1']) {
  test(`a learner whose chosen vote is ${known} learns 2.b/3`, (t) => {
    const learner = new Learner(known === null ? null : vote(known));
    t.false(learner.knows(id));
    t.true(learner.learn(chosen));
    t.is(learner.chosen, chosen);
  });
}
