/** One-line changes that break the protocol, each with the smallest configuration that exposes it. */
import { type Configuration, configuration } from './configuration.ts';
import type { Change } from './patched.ts';
import {
  ACKNOWLEDGED_202,
  CHOSEN_WITHOUT_B,
  COMPACTION,
  COMPETING_BALLOT,
  EARLY_WRITE,
  increment,
  LAGGING_LEADER,
  LEFT_BEHIND,
  read,
  TERM_BEGINS,
  TERM_READ,
} from './scenes.ts';

export interface Mutant {
  readonly name: string;
  readonly change: Change;
  readonly configuration: Configuration;
  /** The violation that the search must find. */
  readonly broken: RegExp;
  /** The length of the shortest counterexample. */
  readonly length: number;
}

const DUEL = configuration('duel', { operations: [increment('a'), increment('b')] });

const TWO_VOTES = configuration('two votes', {
  operations: [increment('a'), increment('b'), read('c')],
  script: LEFT_BEHIND,
});

const RECORDS = configuration('records', {
  operations: [increment('a'), increment('b'), read('c', 1)],
  before: 1,
  setting: { commitTimeout: 5 },
  alarms: { b: 1, c: 1 },
});

export const MUTANTS: readonly Mutant[] = [
  {
    name: 'a majority of one',
    change: { file: 'paxos/environment.ts', from: 'return Math.floor(nodes / 2) + 1;', to: 'return 1;' },
    configuration: DUEL,
    broken: /no chosen state includes it/,
    length: 3,
  },
  {
    name: 'the base ignores the votes in the promises',
    change: { file: 'paxos/proposer.ts', from: 'this.#vote = higherVote(this.#vote, vote);', to: '' },
    configuration: DUEL,
    broken: /does not extend a lower chosen vote/,
    length: 16,
  },
  {
    name: 'the base ignores the chosen vote',
    change: { file: 'paxos/proposer.ts', from: 'const latest = open ?? chosen;', to: 'const latest = open;' },
    configuration: configuration('two increments', {
      operations: [increment('a'), increment('b')],
      before: 1,
    }),
    broken: /does not extend a lower chosen vote/,
    length: 5,
  },
  {
    name: 'a read treats any chosen vote as proof for the highest vote',
    change: {
      file: 'paxos/reader.ts',
      from: "type: hasMajority ? 'chosen' : 'open'",
      to: "type: hasMajority || known.at !== null ? 'chosen' : 'open'",
    },
    configuration: configuration('a read during the second write', {
      operations: [increment('a'), increment('a'), read('c')],
      before: 1,
    }),
    broken: /which was never chosen/,
    length: 7,
  },
  {
    name: 'a read counts higher votes toward a majority',
    change: {
      file: 'paxos/reader.ts',
      from: '  const highest = highestVote(replies.map(({ vote }) => vote));',
      to: "  const highest = replies.map(({ vote }) => vote).sort(compareVotes).at(-majority(nodes)) ?? null;\n  if (highest !== null) return { type: 'chosen', vote: highest, at: highest };",
    },
    configuration: TWO_VOTES,
    broken: /which was never chosen/,
    length: 11,
  },
  {
    name: 'a read compares only slots',
    change: {
      file: 'paxos/reader.ts',
      from: 'compareVotes(vote, highest) === 0 &&',
      to: 'vote?.slot === highest.slot &&',
    },
    configuration: TWO_VOTES,
    broken: /which was never chosen/,
    length: 11,
  },
  {
    name: 'a read ignores pending increments',
    change: {
      file: 'counter/register/counter.ts',
      from: 'return watermarkOf(this.durablePending);',
      to: 'return null;',
    },
    configuration: RECORDS,
    broken: /misses increment/,
    length: 7,
  },
  {
    name: 'a read ignores the pending increments that are being removed',
    change: {
      file: 'counter/register/counter.ts',
      from: 'return watermarkOf(this.durablePending);',
      to: 'return watermarkOf(this.pending);',
    },
    configuration: RECORDS,
    broken: /misses increment/,
    length: 14,
  },
  {
    name: 'prepare is sent before the local promise is durable',
    change: {
      file: 'paxos/proposer.ts',
      from: "effects.send(environment.self, { type: 'prepare', ballot });",
      to: "for (const node of environment.nodes) effects.send(node, { type: 'prepare', ballot });",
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
    configuration: configuration('one increment', {
      operations: [increment('a')],
    }),
    broken: /promise was sent before/,
    length: 1,
  },
  {
    name: 'a vote is reported before it is durable',
    change: {
      file: 'paxos/replica.ts',
      from: "{ type: 'accepted', ballot, slot }, 'after flush'",
      to: "{ type: 'accepted', ballot, slot }, 'immediately'",
    },
    configuration: configuration('one increment', {
      operations: [increment('a')],
    }),
    broken: /accepted was sent before/,
    length: 5,
  },
  {
    name: 'a notice marks a higher vote as chosen',
    change: {
      file: 'paxos/replica.ts',
      from: 'compareVotes(vote, id) === 0',
      to: 'compareVotes(vote, id) >= 0',
    },
    configuration: configuration('a notice and the next vote', {
      operations: [increment('a'), increment('a')],
      script: CHOSEN_WITHOUT_B,
    }),
    broken: /was learned but never chosen/,
    length: 4,
  },
  {
    name: 'an acceptor ignores its standing promise',
    change: {
      file: 'paxos/acceptor.ts',
      from: 'return higherBallot(register.promise, standing);',
      to: 'return register.promise;',
    },
    configuration: TERM_BEGINS,
    broken: /is not the highest chosen one/,
    length: 13,
  },
  {
    name: 'a standing promise is sent before it is durable',
    change: {
      file: 'sync/election.ts',
      from: 'engine.whenDurable(() => {\n      const { commitPoint }',
      to: '((run) => run())(() => {\n      const { commitPoint }',
    },
    configuration: TERM_BEGINS,
    broken: /promiseAll was sent before/,
    length: 3,
  },
  {
    name: 'a new leader skips phase 1 before its term is established',
    change: { file: 'paxos/proposer.ts', from: 'if (term?.isEstablished) {', to: 'if (term?.isDurable) {' },
    configuration: EARLY_WRITE,
    broken: /does not extend a lower chosen vote/,
    length: 5,
  },
  {
    name: 'a new leader does not recover the listed votes',
    change: {
      file: 'sync/term.ts',
      from: 'if (isRecovered(counters.register(counter), vote)) continue;',
      to: 'continue;',
    },
    configuration: EARLY_WRITE,
    broken: /is not the highest chosen one/,
    length: 4,
  },
  {
    name: 'a new leader does not catch up to the highest commit point',
    change: {
      file: 'sync/term.ts',
      from: 'this.#needs = { commitPoint, votes:',
      to: 'this.#needs = { commitPoint: null, votes:',
    },
    configuration: LAGGING_LEADER,
    broken: /is not the highest chosen one/,
    length: 11,
  },
  {
    name: 'a term ballot overrides a per-register promise',
    change: {
      file: 'paxos/acceptor.ts',
      from: 'return higherBallot(register.promise, standing);',
      to: 'return standing ?? register.promise;',
    },
    configuration: COMPETING_BALLOT,
    broken: /does not extend a lower chosen vote/,
    length: 12,
  },
  {
    name: 'the commit point passes a slot that is not chosen',
    change: {
      file: 'sync/term.ts',
      from: 'if (chosen === null || order < 0) break;',
      to: 'if (chosen === null) break;',
    },
    configuration: TERM_READ,
    broken: /was learned but never chosen/,
    length: 3,
  },
  {
    name: 'a follower advances without having learned every vote',
    change: { file: 'sync/follower.ts', from: 'if (isComplete) this.#retain(', to: 'this.#retain(' },
    configuration: TERM_READ,
    broken: /is not the highest chosen one/,
    length: 6,
  },
  {
    name: 'a read pairs the durable record with the commit point in memory',
    change: {
      file: 'paxos/replica.ts',
      from: 'const { durable } = this.context.shared;',
      to: 'const durable = this.context.shared;',
    },
    configuration: TERM_READ,
    broken: /go back in time/,
    length: 5,
  },
  {
    name: 'a proposer applies an acknowledged batch',
    change: { file: 'paxos/proposer.ts', from: 'machine.isAcknowledged(command, environment) ||', to: '' },
    configuration: COMPACTION,
    broken: /counts an increment twice/,
    length: 23,
  },
  {
    name: 'a batch record is dropped before it is acknowledged',
    change: {
      file: 'counter/register/state.ts',
      from: 'if (acks.isAcknowledged(nodes[at] as NodeId, (counted[at] as Counted).number))',
      to: 'if (at < origins.size - 1)',
    },
    configuration: COMPACTION,
    broken: /counts an increment twice/,
    length: 23,
  },
  {
    name: 'a recorded batch is acknowledged while it is still on disk',
    change: {
      file: 'counter/batching/sum-batcher.ts',
      from: '    environment.recordBatch(number);\n',
      to: '',
    },
    configuration: configuration('a 202', {
      operations: [increment('a')],
      setting: { hasAcks: true, commitTimeout: 5 },
      alarms: { a: 1 },
    }),
    broken: /would bring it back as pending/,
    length: 4,
  },
  {
    name: 'a read assumes that an acknowledged batch is included',
    change: {
      file: 'paxos/reader.ts',
      from: 'floor.watermark = null;\n        this.#restart(round);\n        return;',
      to: 'continue;',
    },
    configuration: ACKNOWLEDGED_202,
    broken: /misses increment/,
    length: 14,
  },
];
