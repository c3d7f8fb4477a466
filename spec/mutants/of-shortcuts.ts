/** Bugs in the rule that a read can serve a rejection. */
import type { Mutant, TestedMutant } from './mutant.ts';

const REJECTIONS = 'service/api/rejections.test.ts';

export const SHORTCUT_MUTANTS: readonly Mutant[] = [
  {
    name: 'a predicted rejection is not checked against the read',
    breaks: 'Operations, 9',
    file: 'counter/batching/read-first.ts',
    from: 'changesNothing(state, operation, read.time, environment)',
    to: 'mayBeRejected(operation) || changesNothing(state, operation, read.time, environment)',
    simulation: 'entries',
  },
];

export const SCRIPTED_SHORTCUT_MUTANTS: readonly TestedMutant[] = [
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
    file: 'counter/batching/read-first.ts',
    from: 'isFromFuture(state, time) || ',
    to: '',
    test: [REJECTIONS, 'a rejection restarts a window'],
  },
];
