import type { Mutation } from '../mutations.ts';

/** Each name starts with the number of the rule that the mutation breaks (docs/internals/state-machine.md, "Scripts"). */
export const scriptMutations: readonly Mutation[] = [
  {
    name: '2: a round is committed although the value has changed',
    replace: [['IF round[c].guess = p.total', 'IF TRUE']],
    model: 'scripts/timeouts',
    caughtBy: 'NoLostUpdate',
  },
  {
    name: '2: a retry is committed without a check',
    replace: [['IF round[c].guess = p.total', 'IF round[c].guess = p.total \\/ round[c].runs > 1']],
    model: 'scripts/timeouts',
    caughtBy: 'NoLostUpdate',
  },
  {
    name: '5: a conflict reserves nothing',
    replace: [[', !.reserved = c]', ']']],
    model: 'scripts/contention',
    caughtBy: 'RunsAtMostTwice',
  },
  {
    name: '5: a retry joins the end of the queue',
    replace: [['<<n>> \\o queue', 'Append(queue, n)']],
    model: 'scripts/contention',
    caughtBy: 'RunsAtMostTwice',
  },
  {
    name: '5: a retry ignores the commands that followed the conflict in its vote',
    replace: [['!.guess = result.total', '!.guess = total']],
    model: 'scripts/contention',
    caughtBy: 'RunsAtMostTwice',
  },
  {
    name: '6: a vote rejects all conflicting rounds',
    replace: [['!.deferred = Append(@, c)', '!.rejected = @ \\cup {c}']],
    model: 'scripts/contention',
    caughtBy: 'RunsAtMostTwice',
  },
  {
    name: '6: a new round overtakes the deferred ones',
    replace: [["  /\\ queue' = Append(queue, n)\n", "  /\\ queue' = <<n>> \\o queue\n"]],
    model: 'scripts/contention',
    caughtBy: 'RunsAtMostTwice',
  },
  {
    name: '6: the round that was deferred last is served first',
    replace: [['!.deferred = Append(@, c)', '!.deferred = <<c>> \\o @']],
    model: 'scripts/four-nodes',
    caughtBy: 'WaitIsBounded',
  },
];
