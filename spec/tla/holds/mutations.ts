import type { Mutation } from '../mutations.ts';

/** Each name starts with the number of the rule that the mutation breaks (docs/internals/state-machine.md, "Holds"). */
export const holdMutations: readonly Mutation[] = [
  {
    name: '7: a lower revision is applied',
    replace: [
      [
        'r > last.revision',
        'r > last.revision \\/ (r < last.revision /\\ <<r, n>> \\notin accepted \\cup refused)',
      ],
    ],
    model: 'holds/resize',
    caughtBy: 'LatestWins',
  },
  {
    name: '7: a rejected revision is decided again',
    replace: [['r > last.revision', 'r > last.revision \\/ (r = last.revision /\\ ~last.ok)']],
    model: 'holds/resize',
    caughtBy: 'OneOutcome',
  },
  {
    name: '7: a rejection does not stop lower revisions',
    replace: [
      ['r > last.revision', 'r > last.revision \\/ (~last.ok /\\ <<r, n>> \\notin accepted \\cup refused)'],
    ],
    model: 'holds/resize',
    caughtBy: 'LatestWins',
  },
  {
    name: '7: a resize that finds no hold stores nothing',
    replace: [['status\' = "ended"', 'status\' = IF r = 1 THEN status ELSE "ended"']],
    model: 'holds/resize',
    caughtBy: 'OneOutcome',
  },
  {
    name: '8: a rejected growth releases the hold',
    replace: [['THEN n ELSE amount', 'THEN n ELSE 0']],
    model: 'holds/resize',
    caughtBy: 'LatestWins',
  },
  {
    name: '8: only the difference has to fit',
    replace: [['others + n <= Max', 'others + n <= Max + amount']],
    model: 'holds/resize',
    caughtBy: 'WithinBounds',
  },
  {
    name: '8: a hold grows after a rejected commit',
    replace: [['(~blocked /\\ others', '(others']],
    model: 'holds/resize',
    caughtBy: 'OneOutcome',
  },
];
