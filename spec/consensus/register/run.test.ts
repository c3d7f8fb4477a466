/** Merging the votes of runs into a record. Their bytes are tested in codec/runs.slow.test.ts. */
import test from 'ava';
import * as fc from 'fast-check';
import { compareBallots, compareVotes } from '../../../src/consensus/paxos/ballot.ts';
import { EMPTY_REGISTER, type Register } from '../../../src/consensus/paxos/message.ts';
import { withChosen, withVote } from '../../../src/consensus/register/run.ts';
import type { Types } from '../../../src/consensus/register/state.ts';
import { counterVote } from '../../../src/counter/machine.ts';
import { zero } from '../../../src/counter/state/state.ts';
import { ballot } from '../paxos/notes.ts';
import { holds } from '../paxos/properties.ts';

const BALLOTS = ['1.c', 't1.a', 't1r1.c', 't2.b', 'e2t1.a'];

/** As in the protocol, its ID determines its state. */
function voteAt(name: string, slot: number) {
  return counterVote(ballot(name), slot, { ...zero, total: BigInt(100 * BALLOTS.indexOf(name) + slot) });
}

const name = fc.constantFrom(...BALLOTS);
const vote = fc.tuple(name, fc.nat(3)).map((id) => voteAt(...id));
const register = fc.record({
  promise: fc.option(name.map(ballot)),
  vote: fc.option(vote),
  chosen: fc.option(vote),
});
const merge = fc.record({ vote, isChosen: fc.boolean() });

type Merge = typeof merge extends fc.Arbitrary<infer M> ? M : never;

function merged(start: Register<Types>, merges: readonly Merge[]): Register<Types> {
  return merges.reduce((last, { vote, isChosen }) => (isChosen ? withChosen : withVote)(last, vote), start);
}

test('an accepted vote promises its ballot, and is not chosen', (t) => {
  const one = voteAt('t1.a', 2);
  t.deepEqual(withVote(EMPTY_REGISTER, one), { promise: one.ballot, vote: one, chosen: null });
});

test("a chosen vote replaces the node's older vote, so that the record has one state", (t) => {
  const [older, one] = [voteAt('t1.a', 2), voteAt('t2.b', 1)];
  const after = withChosen(withVote(EMPTY_REGISTER, older), one);
  t.deepEqual(after, { promise: one.ballot, vote: one, chosen: one });
});

test('a vote never replaces a higher promise or a newer state, such as one from a catch-up', (t) => {
  const newer = { promise: ballot('e2t1.a'), vote: voteAt('t2.b', 1), chosen: voteAt('t1r1.c', 1) };
  for (const add of [withVote, withChosen]) t.deepEqual(add(newer, voteAt('t1.a', 3)), newer);
});

test('no field decreases, and each is at least what was merged into it', async (t) => {
  await holds(
    fc.property(register, merge, (before, { vote, isChosen }) => {
      const after = merged(before, [{ vote, isChosen }]);
      for (const least of [before.promise, vote.ballot]) t.true(compareBallots(after.promise, least) >= 0);
      for (const least of [before.vote, vote]) t.true(compareVotes(after.vote, least) >= 0);
      if (!isChosen) t.is(after.chosen, before.chosen);
      else for (const least of [before.chosen, vote]) t.true(compareVotes(after.chosen, least) >= 0);
    }),
  );
});

test("it doesn't matter in which order, or how often, votes are merged", async (t) => {
  const orders = fc
    .array(merge, { maxLength: 6 })
    .chain((all) =>
      fc.tuple(fc.constant(all), fc.shuffledSubarray([...all, ...all], { minLength: 2 * all.length })),
    );
  await holds(
    fc.property(register, orders, (start, [once, twice]) => {
      t.deepEqual(merged(start, twice), merged(start, once));
    }),
  );
});
