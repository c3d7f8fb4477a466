import type { Mutation } from '../mutations.ts';

export const timeMutations: readonly Mutation[] = [
  {
    name: 'a write disregards the closed time of an earlier era',
    replace: [['base.exists /\\ ~IsClosedFor(closed, base.era)', 'base.exists']],
    model: 'time/steps',
    caughtBy: 'EndIsFinal',
  },
  {
    name: 'a proposer does not wait while it is behind the closed time',
    replace: [['== ~IsBehind(closed, now)', '== TRUE']],
    model: 'time/steps',
    caughtBy: 'NewValuesLast',
  },
  {
    name: 'a write does not record its era',
    replace: [['stamp == EraOf(closed)', 'stamp == 0']],
    model: 'time/steps',
    caughtBy: 'NewValuesLast',
  },
  {
    name: 'a node that is merely behind begins an era',
    replace: [['  /\\ walls = "back"\n', '']],
    model: 'time/steps',
    caughtBy: 'NothingAppears',
  },
  {
    name: 'a node seals without the leader',
    replace: [['Leader \\in round.replies', 'TRUE']],
    model: 'time/steps',
    caughtBy: 'EndIsFinal',
  },
  {
    name: 'a node seals without a majority',
    replace: [['IsMajority(round.replies)', 'TRUE']],
    model: 'time/crashes',
    caughtBy: 'ReadsSeeTheEnd',
  },
  {
    name: "a node seals before it has reached the leader's last slot",
    replace: [['commit >= round.last', 'TRUE']],
    model: 'time/steps',
    caughtBy: 'EndIsFinal',
  },
  {
    name: 'a state from a later era is sealed',
    replace: [['StateAt(commit).era <= round.era', 'TRUE']],
    model: 'time/steps',
    caughtBy: 'ReadsSeeTheEnd',
  },
  {
    name: 'a voter replies before the closed time is durable',
    replace: [["disk' = [disk EXCEPT ![n] = known[n] \\cup {<<round.era, End>>}]", "disk' = disk"]],
    model: 'time/crashes',
    caughtBy: 'ReadsSeeTheEnd',
  },
  {
    name: 'a voter replies although it has promised a higher ballot',
    replace: [['n \\notin promised \\cup round.replies', 'n \\notin round.replies']],
    model: 'time/ballots',
    caughtBy: 'EndIsFinal',
  },
  {
    name: 'a promise does not carry the closed time',
    replace: [['known[r] \\cup known[n]]', 'known[r]]']],
    model: 'time/ballots',
    caughtBy: 'EndIsFinal',
  },
];
