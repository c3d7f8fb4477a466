import test from 'ava';
import fc from 'fast-check';
import { Acceptor, type AcceptorInput, type AcceptorVerdict } from '../../src/paxos/acceptor.ts';
import { type Ballot, compareBallots, compareVotes, type Vote } from '../../src/paxos/ballot.ts';
import { ballot, type Note, vote } from './notes.ts';
import { holds } from './properties.ts';

/** The message under test is a prepare for this vote's ballot, or an accept of this vote. */
const asked = vote('5.c/3 a1 b1');

/** The acceptor's promise, relative to the message's ballot. */
const promises = {
  none: null,
  'in a lower round': ballot('4.d'),
  'in the same round from a lower node': ballot('5.b'),
  'in the same ballot': ballot('5.c'),
  'in the same round from a higher node': ballot('5.d'),
  'in a higher round': ballot('6.b'),
};

/**
 * The acceptor's vote, relative to the message's. The slots are picked so that comparing slots first fails.
 */
const votes = {
  none: null,
  'in a lower ballot': vote('3.d/9 a1'),
  'in the same round from a lower node': vote('5.b/9 a1'),
  'in the same ballot at a lower slot': vote('5.c/2 a1'),
  identical: vote('5.c/3 a1 b1'),
  'in the same ballot at a higher slot': vote('5.c/4 a1 b1 c1'),
  'in the same round from a higher node': vote('5.d/1 a1'),
  'in a higher ballot': vote('6.b/1 a1'),
};

interface Outcome {
  readonly verdict: AcceptorVerdict;
  readonly promise: 'kept' | 'updated';
  readonly vote: 'kept' | 'updated';
}

const PROMISED: Outcome = { verdict: 'promised', promise: 'updated', vote: 'kept' };
const ACCEPTED: Outcome = { verdict: 'accepted', promise: 'updated', vote: 'updated' };
const DUPLICATE: Outcome = { verdict: 'duplicate', promise: 'kept', vote: 'kept' };
const REJECTED: Outcome = { verdict: 'rejected', promise: 'kept', vote: 'kept' };

interface Cell {
  readonly prepare: Outcome;
  readonly accept: Outcome;
}

/** Voting in a ballot implies promising it, so an acceptor's vote is never above its promise. */
const UNREACHABLE = 'unreachable';

const below: Cell = { prepare: PROMISED, accept: ACCEPTED };
const above: Cell = { prepare: REJECTED, accept: REJECTED };

/** One row per promise and one cell per vote. A missing cell is a compile error. */
const table: Record<keyof typeof promises, Record<keyof typeof votes, Cell | typeof UNREACHABLE>> = {
  none: {
    none: below,
    'in a lower ballot': UNREACHABLE,
    'in the same round from a lower node': UNREACHABLE,
    'in the same ballot at a lower slot': UNREACHABLE,
    identical: UNREACHABLE,
    'in the same ballot at a higher slot': UNREACHABLE,
    'in the same round from a higher node': UNREACHABLE,
    'in a higher ballot': UNREACHABLE,
  },
  'in a lower round': {
    none: below,
    'in a lower ballot': below,
    'in the same round from a lower node': UNREACHABLE,
    'in the same ballot at a lower slot': UNREACHABLE,
    identical: UNREACHABLE,
    'in the same ballot at a higher slot': UNREACHABLE,
    'in the same round from a higher node': UNREACHABLE,
    'in a higher ballot': UNREACHABLE,
  },
  'in the same round from a lower node': {
    none: below,
    'in a lower ballot': below,
    'in the same round from a lower node': below,
    'in the same ballot at a lower slot': UNREACHABLE,
    identical: UNREACHABLE,
    'in the same ballot at a higher slot': UNREACHABLE,
    'in the same round from a higher node': UNREACHABLE,
    'in a higher ballot': UNREACHABLE,
  },
  'in the same ballot': {
    none: { prepare: DUPLICATE, accept: ACCEPTED },
    'in a lower ballot': { prepare: DUPLICATE, accept: ACCEPTED },
    'in the same round from a lower node': { prepare: DUPLICATE, accept: ACCEPTED },
    'in the same ballot at a lower slot': { prepare: DUPLICATE, accept: ACCEPTED },
    identical: { prepare: DUPLICATE, accept: DUPLICATE },
    'in the same ballot at a higher slot': { prepare: DUPLICATE, accept: REJECTED },
    'in the same round from a higher node': UNREACHABLE,
    'in a higher ballot': UNREACHABLE,
  },
  'in the same round from a higher node': {
    none: above,
    'in a lower ballot': above,
    'in the same round from a lower node': above,
    'in the same ballot at a lower slot': above,
    identical: above,
    'in the same ballot at a higher slot': above,
    'in the same round from a higher node': above,
    'in a higher ballot': UNREACHABLE,
  },
  'in a higher round': {
    none: above,
    'in a lower ballot': above,
    'in the same round from a lower node': above,
    'in the same ballot at a lower slot': above,
    identical: above,
    'in the same ballot at a higher slot': above,
    'in the same round from a higher node': above,
    'in a higher ballot': above,
  },
};

function keys<K extends string>(record: Readonly<Record<K, unknown>>): K[] {
  return Object.keys(record) as K[];
}

const cells = keys(promises).flatMap((promiseIs) =>
  keys(votes).map((voteIs) => ({ promiseIs, voteIs, cell: table[promiseIs][voteIs] })),
);

for (const { promiseIs, voteIs, cell } of cells) {
  if (cell === UNREACHABLE) continue;
  for (const type of keys(cell)) {
    const expected = cell[type];
    test(`${type}; promise ${promiseIs}; vote ${voteIs}: ${expected.verdict}`, (t) => {
      const acceptor = new Acceptor(promises[promiseIs], votes[voteIs]);
      const input: AcceptorInput<readonly Note[]> =
        type === 'prepare' ? { type, ballot: asked.ballot } : { type, vote: asked };
      t.is(acceptor.step(input), expected.verdict);
      t.deepEqual(acceptor.promise, expected.promise === 'kept' ? promises[promiseIs] : asked.ballot);
      t.deepEqual(acceptor.vote, expected.vote === 'kept' ? votes[voteIs] : asked);
    });
  }
}

test('the only impossible combinations are those with a vote above the promise', (t) => {
  for (const { promiseIs, voteIs, cell } of cells) {
    const isAbove = compareBallots(votes[voteIs]?.ballot ?? null, promises[promiseIs]) > 0;
    t.is(cell === UNREACHABLE, isAbove, `promise ${promiseIs}, vote ${voteIs}`);
  }
});

const someBallot = fc.record({ round: fc.nat(3), node: fc.constantFrom('a', 'b') });
const someInput: fc.Arbitrary<AcceptorInput<readonly Note[]>> = fc.oneof(
  fc.record({ type: fc.constant('prepare'), ballot: someBallot }),
  fc.record({
    type: fc.constant('accept'),
    vote: fc.record({ ballot: someBallot, slot: fc.nat(3), state: fc.constant([]) }),
  }),
);

test('for any input, promise and vote never decrease, and the vote is never above the promise', (t) => {
  holds(
    fc.property(fc.array(someInput), (inputs) => {
      const acceptor = new Acceptor<readonly Note[]>(null, null);
      let [promise, own]: [Ballot | null, Vote<readonly Note[]> | null] = [null, null];
      for (const input of inputs) {
        acceptor.step(input);
        t.true(compareBallots(acceptor.promise, promise) >= 0);
        t.true(compareVotes(acceptor.vote, own) >= 0);
        t.true(compareBallots(acceptor.promise, acceptor.vote?.ballot ?? null) >= 0);
        [promise, own] = [acceptor.promise, acceptor.vote];
      }
    }),
  );
});

// Paxos Made Simple, P1a, restricted to votes above the acceptor's current vote.
test('P1a: an acceptor accepts a vote if and only if it has not promised a higher ballot', (t) => {
  holds(
    fc.property(fc.array(someInput), (inputs) => {
      const acceptor = new Acceptor<readonly Note[]>(null, null);
      const promised: Ballot[] = [];
      for (const input of inputs) {
        const isNews = input.type === 'accept' && compareVotes(input.vote, acceptor.vote) > 0;
        const verdict = acceptor.step(input);
        if (isNews) {
          const mayAccept = promised.every((other) => compareBallots(other, input.vote.ballot) <= 0);
          t.is(verdict, mayAccept ? 'accepted' : 'rejected');
        }
        if (verdict === 'promised' && input.type === 'prepare') promised.push(input.ballot);
        if (verdict === 'accepted' && input.type === 'accept') promised.push(input.vote.ballot);
      }
    }),
  );
});
