import type { Mutation } from '../mutations.ts';

/** Each name starts with the number of the rule that the mutation breaks (docs/internals/state-machine.md, "Recovery"). */
export const recoveryMutations: readonly Mutation[] = [
  {
    name: '1: a fence or a rejection is not stored',
    replace: [
      [
        "entry' = [entry EXCEPT ![c] = e]\n       /\\ attempt' = [",
        'entry\' = IF s = "rejected" THEN entry ELSE [entry EXCEPT ![c] = e]\n       /\\ attempt\' = [',
      ],
    ],
    model: 'recovery/race',
    caughtBy: 'AllOrNone',
  },
  {
    name: '1: a missing reply aborts',
    replace: [['ELSE seen\n', 'ELSE IF dc = 2 THEN NextRound(seen, "abort") ELSE seen\n']],
    model: 'recovery/race',
    caughtBy: 'AllOrNone',
  },
  {
    name: '1: a rejection is reported before the abort round',
    replace: [[' /\\ ra.replied = Parts', '']],
    model: 'recovery/race',
    caughtBy: 'RejectionIsTrue',
  },
  {
    name: '2: a hold on a deleted counter cannot commit',
    replace: [['IF ce.status # "held"', 'IF ce.status # "held" \\/ ce.isDeleted']],
    model: 'recovery/late',
    caughtBy: 'RecoveryFinishes',
  },
  {
    name: '3: an unfinished hold expires by the clock',
    replace: [
      ['IF fe.status = "absent"', 'IF fe.status = "absent" \\/ (fe.status = "held" /\\ fe.expiresAt <= ft)'],
    ],
    model: 'recovery/expiry',
    caughtBy: 'AllOrNone',
  },
  {
    name: '3: a deleted hold expires once the horizon reaches its placement',
    replace: [
      ['IF pe.expiresAt <= ph', 'IF pe.expiresAt <= ph \\/ (pe.isDeleted /\\ ph > 0 /\\ pe.placedAt <= ph)'],
    ],
    model: 'recovery/late',
    caughtBy: 'AllOrNone',
  },
  {
    name: '4: a decision expires by the clock',
    replace: [
      [
        'IF fe.status = "absent"',
        'IF fe.status = "absent" \\/ (fe.status = "committed" /\\ fe.expiresAt <= ft)',
      ],
    ],
    model: 'recovery/expiry',
    caughtBy: 'AllOrNone',
  },
  {
    name: '4: the horizon passes an unfinished hold',
    replace: [['wt <= entry[wc].placedAt', 'TRUE']],
    model: 'recovery/expiry',
    caughtBy: 'AllOrNone',
  },
  {
    name: '4: the horizon passes a hold on a deleted counter',
    replace: [['wt <= entry[wc].placedAt', '(entry[wc].isDeleted \\/ wt <= entry[wc].placedAt)']],
    model: 'recovery/late',
    caughtBy: 'AllOrNone',
  },
  {
    name: '4: the horizon passes the time of its barrier',
    replace: [['wt <= clock /\\ ', '']],
    model: 'recovery/late',
    caughtBy: 'AllOrNone',
  },
  {
    name: '4: a clock lags by more than the retention during a barrier',
    replace: [['pc + MaxLag', 'pc + Retention + 1']],
    model: 'recovery/late',
    caughtBy: 'AllOrNone',
  },
  {
    name: '5: an attempt has no deadline',
    replace: [['EntryTime(it) < ia.start + Timeout', 'TRUE']],
    model: 'recovery/expiry',
    caughtBy: 'AllOrNone',
  },
  {
    name: '5: an attempt starts at its latest reply',
    replace: [['Min(@, EntryTime(dt))', 'EntryTime(dt)']],
    model: 'recovery/expiry',
    caughtBy: 'AllOrNone',
  },
  {
    name: '5: the deadline check ignores the horizon',
    replace: [['EntryTime(it) <', 'it <']],
    model: 'recovery/clocks',
    caughtBy: 'AllOrNone',
  },
  {
    name: '6: the first round renews nothing',
    replace: [['ELSE Renewed(fe, ft)', 'ELSE fe']],
    model: 'recovery/expiry',
    caughtBy: 'AllOrNone',
  },
  {
    name: '7: a half-expired key is not detected',
    replace: [['seen.lastHeld > seen.firstCommit', 'FALSE']],
    model: 'recovery/expiry',
    caughtBy: 'AllOrNone',
  },
  {
    name: '7: a placement ignores the horizon',
    replace: [['ELSE EntryTime(nt)', 'ELSE nt']],
    model: 'recovery/clocks',
    caughtBy: 'AllOrNone',
  },
  {
    name: '7: the retention of a commit ignores its timestamp',
    replace: [['Max(ct, ca.timestamp)', 'ct']],
    model: 'recovery/clocks',
    caughtBy: 'AllOrNone',
  },
  {
    name: '7: an abort that finds a committed part reports a rejection',
    replace: [[' /\\ e.status = "rejected"', '']],
    model: 'recovery/expiry',
    caughtBy: 'RejectionIsTrue',
  },
  {
    name: '8: the digest omits the other counters',
    replace: [['IF ir = 3 THEN 3 ELSE 1', '1']],
    model: 'recovery/overlap',
    caughtBy: 'AllOrNone',
  },
];
