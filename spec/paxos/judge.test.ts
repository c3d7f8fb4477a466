import test from 'ava';
import { judge } from '../../src/paxos/reader.ts';
import { vote } from './notes.ts';
import { answer, type ReplyText } from './reader-harness.ts';

interface Case {
  readonly title: string;
  readonly of: number;
  readonly answers: readonly ReplyText[];
  readonly verdict: 'chosen' | 'open';
  readonly vote: string | null;
}

const CASES: readonly Case[] = [
  {
    title: 'no node has voted',
    of: 3,
    answers: [{ promised: '4.c' }, {}],
    verdict: 'chosen',
    vote: null,
  },
  {
    title: 'a majority of nodes hold exactly the highest vote',
    of: 3,
    answers: [{ vote: '1.a/2 a1' }, { vote: '1.a/2 a1' }],
    verdict: 'chosen',
    vote: '1.a/2 a1',
  },
  {
    title: 'one reply reports the highest vote as chosen',
    of: 5,
    answers: [{ vote: '1.a/2 a1' }, { vote: '1.a/1', chosen: '1.a/2 a1' }, {}],
    verdict: 'chosen',
    vote: '1.a/2 a1',
  },
  {
    title: 'a majority of replies, but not of nodes, hold the highest vote',
    of: 5,
    answers: [{ vote: '1.a/2 a1' }, { vote: '1.a/2 a1' }, {}],
    verdict: 'open',
    vote: '1.a/2 a1',
  },
  {
    title: 'a majority holds a lower vote than the highest one',
    of: 3,
    answers: [{ vote: '1.a/1 a1' }, { vote: '2.b/1 b1' }, { vote: '1.a/1 a1' }],
    verdict: 'open',
    vote: '2.b/1 b1',
  },
  {
    title: 'two votes have the same slot in different ballots',
    of: 3,
    answers: [{ vote: '1.a/2 a1' }, { vote: '2.b/2 b1' }],
    verdict: 'open',
    vote: '2.b/2 b1',
  },
  {
    title: 'a reply reports a chosen vote from a higher ballot',
    of: 5,
    answers: [{ vote: '1.a/1 a1', chosen: '2.b/1 b1' }, { vote: '1.a/1 a1' }, {}],
    verdict: 'open',
    vote: '1.a/1 a1',
  },
  {
    title: 'a reply reports a chosen vote with a higher slot in the same ballot',
    of: 5,
    answers: [{ vote: '1.a/1 a1', chosen: '1.a/2 a1 b1' }, { vote: '1.a/1 a1' }, {}],
    verdict: 'open',
    vote: '1.a/1 a1',
  },
  {
    title: 'only a lower vote is known to be chosen',
    of: 3,
    answers: [
      { vote: '1.a/2 a1', chosen: '1.a/1' },
      { vote: '1.a/1', chosen: '1.a/1' },
    ],
    verdict: 'open',
    vote: '1.a/2 a1',
  },
  {
    title: 'a minority holds a vote above the chosen one',
    of: 5,
    answers: [
      { vote: '1.a/1 a1', chosen: '1.a/1 a1' },
      { vote: '1.a/1 a1', chosen: '1.a/1 a1' },
      { vote: '1.a/1 a1', chosen: '1.a/1 a1' },
      { vote: '1.a/2 a1 b1' },
    ],
    verdict: 'open',
    vote: '1.a/2 a1 b1',
  },
];

for (const { title, of, answers, verdict, vote: highest } of CASES) {
  test(`${title}: ${verdict}`, (t) => {
    for (const received of [answers, answers.toReversed()]) {
      const judged = judge(received.map(answer), of, 1);
      t.is(judged.type, verdict);
      t.deepEqual(judged.vote, highest === null ? null : vote(highest));
    }
  });
}
