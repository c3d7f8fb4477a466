import test from 'ava';
import { judge } from '../../../src/consensus/paxos/reader.ts';
import { vote } from './notes.ts';
import { answer, type ReplyText } from './reader-harness.ts';
import { idWords } from './words.ts';

interface Case {
  readonly title: string;
  readonly of: number;
  readonly answers: readonly ReplyText[];
  readonly verdict: 'chosen' | 'open';
  readonly vote: string | null;
  /** Defaults to the ID of `vote`. */
  readonly at?: string;
  readonly epoch?: number;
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
    verdict: 'chosen',
    vote: '2.b/1 b1',
  },
  {
    title: 'a reply reports a chosen vote with a higher slot in the same ballot',
    of: 5,
    answers: [{ vote: '1.a/1 a1', chosen: '1.a/2 a1 b1' }, { vote: '1.a/1 a1' }, {}],
    verdict: 'chosen',
    vote: '1.a/2 a1 b1',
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
  {
    title: 'a commit point is above a vote that was never chosen',
    of: 3,
    answers: [{ vote: 't1.a/9 a1 a2' }, { chosen: 't1.a/3 a1', commitPoint: 't2.b/0' }],
    verdict: 'chosen',
    vote: 't1.a/3 a1',
    at: 't2.b/0',
  },
  {
    title: 'a node without a record has a commit point above a chosen vote, so the register was purged',
    of: 3,
    answers: [{ chosen: 't1.a/3 a1', commitPoint: 't1.a/4' }, { commitPoint: 't1.a/8' }],
    verdict: 'chosen',
    vote: null,
    at: 't1.a/8',
  },
  {
    title: 'a chosen vote is above every commit point',
    of: 3,
    answers: [{ chosen: 't1.a/9 a1', commitPoint: 't1.a/4' }, { commitPoint: 't1.a/8' }],
    verdict: 'chosen',
    vote: 't1.a/9 a1',
  },
  {
    title: 'one node holds a vote above every commit point',
    of: 3,
    answers: [{ vote: 't1.a/9 a1', commitPoint: 't1.a/4' }, { commitPoint: 't1.a/8' }],
    verdict: 'open',
    vote: 't1.a/9 a1',
  },
  {
    title: 'a majority holds a vote in its standing ballot',
    of: 3,
    answers: [
      { vote: 't1.a/9 a1', standing: 't1.a' },
      { vote: 't1.a/9 a1', standing: 't1.a' },
    ],
    verdict: 'chosen',
    vote: 't1.a/9 a1',
  },
  {
    title:
      'one holder in the majority has a higher standing promise, so it may have acquired the vote by transfer',
    of: 3,
    answers: [
      { vote: 'e2t1.a/9 a1', standing: 'e2t1.a' },
      { vote: 'e2t1.a/9 a1', standing: 'e2t2.b' },
    ],
    verdict: 'open',
    vote: 'e2t1.a/9 a1',
    epoch: 2,
  },
  {
    title: 'a majority holds a vote from an earlier epoch',
    of: 3,
    answers: [{ vote: 't1.a/9 a1' }, { vote: 't1.a/9 a1' }],
    verdict: 'open',
    vote: 't1.a/9 a1',
    epoch: 2,
  },
];

for (const { title, of, answers, verdict, vote: highest, at = highest, epoch = 1 } of CASES) {
  test(`${title}: ${verdict}`, (t) => {
    for (const received of [answers, answers.toReversed()]) {
      const judged = judge(received.map(answer), of, epoch);
      t.is(judged.type, verdict);
      t.deepEqual(judged.vote, highest === null ? null : vote(highest));
      t.is(idWords(judged.at), at?.split(' ')[0] ?? 'none');
    }
  });
}
