import type { Mutation } from '../mutations.ts';

export const shortcutMutations: readonly Mutation[] = [
  {
    name: 'an early purge leaves no room for clock skew',
    replace: [['Expiry + Skew <=', 'Expiry <=']],
    model: 'shortcuts/term',
    caughtBy: 'PurgeIsFinal',
  },
  {
    name: 'the closed time is when the vote was learned',
    replace: [['Min(c, slots[w].time)', 'c']],
    model: 'shortcuts/term',
    caughtBy: 'PurgeIsFinal',
  },
  {
    name: 'a node closes a time that only its peers have passed',
    replace: [['HasPassed(Self)', 'TRUE']],
    model: 'shortcuts/term',
    caughtBy: 'PurgeIsFinal',
  },
  {
    name: 'a node closes a time without a majority',
    replace: [['IsMajority({v \\in own.voters : HasPassed(v)}, own.voters)', 'TRUE']],
    model: 'shortcuts/ballots',
    caughtBy: 'PurgeIsFinal',
  },
  {
    name: "the closed time ignores the node's own promise",
    replace: [[' \\/ n = Self', '']],
    model: 'shortcuts/ballots',
    caughtBy: 'PurgeIsFinal',
  },
  {
    name: "a heartbeat's commit point counts without its ballot",
    replace: [[' \\/ n \\in promised', '']],
    model: 'shortcuts/ballots',
    caughtBy: 'PurgeIsFinal',
  },
  {
    name: 'a majority of another epoch closes a time',
    replace: [['own.voters = Nodes', 'TRUE']],
    model: 'shortcuts/shrink',
    caughtBy: 'PurgeIsFinal',
  },
  {
    name: 'a predicted rejection is not checked against the read',
    replace: [['ChangesNothing(request.op, chain[found], request.began)', 'TRUE']],
    model: 'shortcuts/rejections',
    caughtBy: 'RejectionIsLinearizable',
  },
  {
    name: 'a rejection is confirmed by a stale read',
    replace: [['found \\in request.since..chosen', 'found \\in 1..chosen']],
    model: 'shortcuts/rejections',
    caughtBy: 'RejectionIsLinearizable',
  },
  {
    name: 'a rejection is confirmed by a vote in flight',
    replace: [['found \\in request.since..chosen', 'found \\in request.since..Len(chain)']],
    model: 'shortcuts/rejections',
    caughtBy: 'RejectionIsLinearizable',
  },
  {
    name: 'a read serves a rejection that starts a window',
    replace: [['~StartsWindow(op, s)', 'TRUE']],
    model: 'shortcuts/rejections',
    caughtBy: 'RejectedClientGetsAWindow',
  },
  {
    name: 'a rejection reveals an expiry that is not committed',
    replace: [['~IsExpiring(s, t)', 'TRUE']],
    model: 'shortcuts/rejections',
    caughtBy: 'ExpiryIsFinal',
  },
];
