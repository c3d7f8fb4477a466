import type { Mutation } from '../mutations.ts';

export const policyMutations: readonly Mutation[] = [
  {
    name: 'the proposer does not check the assignment',
    replace: [['b.assumed # assigned', 'FALSE']],
    model: 'policies/plans',
    caughtBy: 'CurrentPlan',
  },
  {
    name: 'a batch that assumed no assignment is not checked',
    replace: [['b.assumed # assigned', 'b.assumed \\notin {None, assigned}']],
    model: 'policies/plans',
    caughtBy: 'CurrentPlan',
  },
  {
    name: 'the proposer does not check the time',
    replace: [['PlanOf(assigned, b.late) # PlanOf(assigned, late)', 'FALSE']],
    model: 'policies/plans',
    caughtBy: 'CurrentPlan',
  },
  {
    name: "a retry goes by the origin's time again",
    replace: [['late = {records[n].late}', 'late = {TRUE, FALSE}']],
    model: 'policies/plans',
    caughtBy: 'RetriesAreBounded',
  },
  {
    name: 'a skipped batch can be applied later',
    replace: [
      [
        'b.number > records[b.origin].number',
        '(b.number > records[b.origin].number \\/ records[b.origin].skipped)',
      ],
    ],
    model: 'policies/plans',
    caughtBy: 'AppliedOnce',
  },
  {
    name: 'a skipped batch is answered',
    replace: [['IF records[n].skipped THEN', 'IF FALSE THEN']],
    model: 'policies/plans',
    caughtBy: 'AppliedOnce',
  },
  {
    name: 'a retry assumes the same assignment',
    replace: [
      ['"answered"]\n  /\\ known\' = [known EXCEPT ![n] = assigned]', '"answered"]\n  /\\ known\' = known'],
    ],
    model: 'policies/plans',
    caughtBy: 'RetriesAreBounded',
  },
  {
    name: 'no-plan is answered from a stale state',
    replace: [['known[n] = None /\\ assigned = None', 'known[n] = None']],
    model: 'policies/plans',
    caughtBy: 'CurrentPlan',
  },
  {
    name: 'a counter with an assignment is purged',
    replace: [['IsDead == assigned = None', 'IsDead == write[1].phase = "idle"']],
    model: 'policies/plans',
    caughtBy: 'CurrentPlan',
  },
  {
    name: 'a period is dropped when it ends',
    replace: [
      [
        '[chosen EXCEPT !.ended',
        '[chosen EXCEPT !.first = (IF now >= chosen.end THEN 0 ELSE chosen.first), !.ended',
      ],
    ],
    model: 'policies/periods',
    caughtBy: 'AddsUp',
  },
  {
    name: 'a clock that is behind reopens a period',
    replace: [['chosen.ended \\/ now >= chosen.end', 'now >= chosen.end']],
    model: 'policies/periods',
    caughtBy: 'StaysClosed',
  },
  {
    name: 'a hold reserves nothing',
    replace: [['THEN 1 ELSE 0', 'THEN 0 ELSE 0']],
    model: 'policies/periods',
    caughtBy: 'WithinLimit',
  },
  {
    name: 'a commit is charged to the open period',
    replace: [
      [
        'IF s.hold = "live" THEN [s',
        'IF s.hold = "live" /\\ s.ended THEN Add([s EXCEPT !.hold = "over", !.owed = @ + 1]) ELSE IF s.hold = "live" THEN [s',
      ],
    ],
    model: 'policies/periods',
    caughtBy: 'AddsUp',
  },
  {
    name: 'a period is final as soon as it ends',
    replace: [
      ['e + Grace <= c', 'e <= c'],
      ['chosen.end + Grace <= job.at', 'chosen.end <= job.at'],
    ],
    model: 'policies/periods',
    caughtBy: 'BillIsFinal',
  },
  {
    name: 'a period is final as soon as its hold expires',
    replace: [['Expiry + Grace <= job.at', 'Expiry <= job.at']],
    model: 'policies/periods',
    caughtBy: 'BillIsFinal',
  },
  {
    name: 'the job reads its clock after finalizing',
    replace: [['Expiry + Grace <= job.at', 'Expiry + Grace <= time + Skew']],
    model: 'policies/periods',
    caughtBy: 'BillIsFinal',
  },
  {
    name: 'the job does not finalize',
    replace: [['"begun" /\\ open = {}', '"begun"']],
    model: 'policies/periods',
    caughtBy: 'BillIsFinal',
  },
  {
    name: 'the end of a period moves into the past',
    replace: [['~s.ended /\\ now < e', '~s.ended']],
    model: 'policies/moves',
    caughtBy: 'NeverSkipped',
  },
  {
    name: 'a move renews the allowance',
    replace: [['!.end = e]', '!.end = e, !.first = 0]']],
    model: 'policies/moves',
    caughtBy: 'AddsUp',
  },
];
