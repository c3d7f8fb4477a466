/** Bugs in the rules that avoid work: early purges, and rejections that are served by a read. */
import type { Mutant, TestedMutant } from './mutant.ts';

const BATCHER = 'counter/operation-batcher.ts';
const [PURGE, REJECTIONS] = ['sync/purge.test.ts', 'api/rejections.test.ts'];

export const SHORTCUT_MUTANTS: readonly Mutant[] = [
  {
    name: 'an early purge leaves no room for clock skew',
    breaks: 'Purging, 5',
    file: 'sync/purge.ts',
    from: 'this.#closedAt - delay',
    to: 'this.#closedAt',
    isOfTime: true,
  },
  {
    name: 'a predicted rejection is not checked against the read',
    breaks: 'Operations, 9',
    file: BATCHER,
    from: 'changesNothing(state, operation, read.time, environment.version)',
    to: 'mayBeRejected(operation) || changesNothing(state, operation, read.time, environment.version)',
    isOfEntries: true,
  },
];

export const SCRIPTED_SHORTCUT_MUTANTS: readonly TestedMutant[] = [
  {
    name: 'an early purge goes by the clock alone',
    breaks: 'Purging, 5',
    file: 'sync/purge.ts',
    from: '!hasPassed(self) || !isMajority(nodes, nodes.filter(hasPassed))',
    to: 'false',
    test: [PURGE, 'a renewal in flight'],
  },
  {
    name: 'the closed time ignores higher ballots',
    breaks: 'Purging, 5',
    file: 'sync/purge.ts',
    from: 'compareBallots(highest, ballot) === 0',
    to: 'true',
    test: [PURGE, 'a ballot above the term'],
  },
  {
    name: 'every rejection is served by a read',
    breaks: 'Operations, 9',
    file: 'counter/operation.ts',
    from: ' && isSameValue(before, result.value)',
    to: '',
    test: [REJECTIONS, 'a rejection that starts a TTL'],
  },
  {
    name: 'a rejection leaves a window in the future',
    breaks: 'Operations, 9',
    file: BATCHER,
    from: 'isFromFuture(state, time) || ',
    to: '',
    test: [REJECTIONS, 'a rejection restarts a window'],
  },
];
