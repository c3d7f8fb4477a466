import type { Mutation } from '../mutations.ts';

export const shortcutMutations: readonly Mutation[] = [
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
