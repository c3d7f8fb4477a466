/** One-line changes that break the protocol, each with the smallest configuration that exposes it. */
import { type Configuration, configuration } from './configuration.ts';
import { increment, LEFT_BEHIND, read } from './scenes.ts';
import type { Change } from './shipped.ts';

export interface Mutant {
  readonly name: string;
  readonly change: Change;
  readonly configuration: Configuration;
  /** The violation that the search must find. */
  readonly broken: RegExp;
  /** The length of the shortest counterexample. */
  readonly length: number;
}

export const MUTANTS: readonly Mutant[] = [
  {
    name: 'a majority of one',
    change: { file: 'paxos/environment.ts', from: 'return Math.floor(nodes / 2) + 1;', to: 'return 1;' },
    configuration: configuration('duel', { operations: [increment('a'), increment('b')] }),
    broken: /is in no chosen state/,
    length: 3,
  },
  {
    name: 'the base is the lowest vote promised',
    change: {
      file: 'paxos/proposer.ts',
      from: 'const base = highestVote(',
      to: 'const base = ((votes: (VoteOf<T> | null)[]) => votes.toSorted(compareVotes)[0] ?? null)(',
    },
    configuration: configuration('duel', { operations: [increment('a'), increment('b')], before: 0 }),
    broken: /starts below a chosen vote/,
    length: 14,
  },
  {
    name: 'a read treats a higher chosen vote as proof',
    change: {
      file: 'paxos/reader.ts',
      from: 'const known = replies.some(({ chosen }) => isHighest(chosen));',
      to: 'const known = replies.some(({ chosen }) => compareVotes(chosen, highest) >= 0);',
    },
    configuration: configuration('late chosen', {
      operations: [increment('a'), increment('b'), read('a')],
      script: [
        ...LEFT_BEHIND,
        'a client reads at a',
        'a client increments at b by 0o10',
        "b's flush is done",
      ],
      alarms: { a: 1 },
      lost: [
        'nack',
        'counted',
        'piggybackedRead',
        'flushPending',
        'prepare b>c',
        'accept b>c',
        'prepare a>b',
        'accept a>b',
        'read a>b',
      ],
    }),
    broken: /was learned but never chosen/,
    length: 13,
  },
  {
    name: 'a read counts higher votes toward a majority',
    change: {
      file: 'paxos/reader.ts',
      from: '  const highest = highestVote(replies.map(({ vote }) => vote));',
      to: "  const votes = replies.map(({ vote }) => vote).toSorted(compareVotes);\n  const highest = votes[votes.length - majority(nodes)] ?? null;\n  if (highest !== null) return { type: 'chosen', vote: highest };",
    },
    configuration: configuration('two votes', {
      operations: [increment('a'), increment('b'), read('c')],
      script: LEFT_BEHIND,
    }),
    broken: /never chosen/,
    length: 11,
  },
  {
    name: 'a read compares only slots',
    change: {
      file: 'paxos/reader.ts',
      from: 'const isHighest = (vote: VoteId | null) => compareVotes(vote, highest) === 0;',
      to: 'const isHighest = (vote: VoteId | null) => vote !== null && vote.slot >= highest.slot;',
    },
    configuration: configuration('two votes', {
      operations: [increment('a'), increment('b'), read('c')],
      script: LEFT_BEHIND,
    }),
    broken: /never chosen/,
    length: 11,
  },
  {
    name: 'a recorded batch is settled before it is learned',
    change: {
      file: 'counter/sum-batcher.ts',
      from: '    if (batch.isRecorded && !isLearned) return replies;\n',
      to: '',
    },
    configuration: configuration('records', {
      operations: [increment('a'), increment('b'), read('c', 1)],
      before: 1,
      setting: { commitTimeout: 5 },
      alarms: { b: 1, c: 1 },
    }),
    broken: /misses increment/,
    length: 13,
  },
  {
    name: 'prepare is sent before the local promise is durable',
    change: {
      file: 'paxos/proposer.ts',
      from: "return [send(self, { type: 'prepare', ballot })];",
      to: "return this.#environment.nodes.map((node) => send(node, { type: 'prepare', ballot } as const));",
    },
    configuration: configuration('crash', {
      operations: [increment('a'), increment('a')],
      crashes: { at: ['a'], max: 1 },
    }),
    broken: /carries two different states/,
    length: 12,
  },
  {
    name: 'a promise is sent before it is durable',
    change: { file: 'paxos/effects.ts', from: "promise: 'after flush',", to: "promise: 'immediately'," },
    configuration: configuration('one increment', { operations: [increment('a')] }),
    broken: /promise was sent before/,
    length: 1,
  },
  {
    name: 'a vote is reported before it is durable',
    change: { file: 'paxos/effects.ts', from: "accepted: 'after flush',", to: "accepted: 'immediately'," },
    configuration: configuration('one increment', { operations: [increment('a')] }),
    broken: /accepted was sent before/,
    length: 5,
  },
  {
    name: 'a notice marks a higher vote as chosen',
    change: {
      file: 'paxos/learner.ts',
      from: 'compareVotes(own, id) !== 0',
      to: 'compareVotes(own, id) < 0',
    },
    configuration: configuration('a notice and the vote of another ballot', {
      operations: [increment('a'), increment('b')],
      script: LEFT_BEHIND,
      alarms: { a: 1 },
    }),
    broken: /in no chosen state/,
    length: 7,
  },
];
