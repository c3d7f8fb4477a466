import type { Mutation } from '../mutations.ts';

export const sharedReadMutations: readonly Mutation[] = [
  {
    name: "13: a vote above the reader's commit point is left out",
    replace: [['  /\\ s.records[r].vote.id <= request.above\n', '']],
    model: 'terms/shared-steady',
    caughtBy: 'ReadsAreLinearizable',
  },
  {
    name: "13: a chosen vote above the reader's commit point is left out",
    // The model keeps a vote after it is chosen, so either condition alone would cover a voter's chosen vote.
    replace: [
      ['s.records[r].vote.id <= request.above', 'OpenVote(s, r).id <= request.above'],
      ['  /\\ s.records[r].chosen.id <= request.above\n', ''],
    ],
    model: 'terms/shared-after-purge',
    caughtBy: 'ReadsAreLinearizable',
  },
  {
    name: '13: a counter that may have been purged is left out',
    replace: [['  /\\ s.purgePoint <= request.above\n', '']],
    model: 'terms/shared-after-purge',
    caughtBy: 'ReadsAreLinearizable',
  },
  {
    name: '13: a node in another epoch leaves a counter out',
    replace: [['  /\\ s.epoch = read.epoch\n', '']],
    model: 'terms/shared-replace',
    caughtBy: 'ReadsAreLinearizable',
  },
  {
    name: '13: the reader ignores its own open vote',
    replace: [[' /\\ OpenVote(store[n], read.register) = NoVote', '']],
    model: 'terms/shared-at-voter',
    caughtBy: 'ReadsAreLinearizable',
  },
  {
    name: '13: a reader that has not caught up with its epoch shares a round',
    replace: [['  /\\ CarriesAll(disk[n].commitPoint, store[n].epoch)\n', '']],
    model: 'terms/shared-grow',
    caughtBy: 'ReadsAreLinearizable',
  },
];
