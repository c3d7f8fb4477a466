import test from 'ava';
import type { Hold, Resize } from '../../src/counter/entries/entry.ts';
import { rejectedHold } from '../../src/counter/holds/holds.ts';
import { checkResize } from './rules/holds.ts';
import { RuleViolation } from './violation.ts';

function holdOf(held: bigint, revision: number, amount: bigint, result: Resize['result']): Hold {
  return {
    ...rejectedHold(null),
    status: 'held',
    amount: held,
    resize: { revision, amount, result, retryAt: null },
  };
}

// No forged trace can break these rules. That takes a bug in the state machine, which the checker shares.
for (const [title, after, guard] of [
  ['applies a delayed resize', holdOf(1n, 1, 1n, 'counted'), /higher revision/],
  ['applies a resize that it had rejected', holdOf(3n, 2, 3n, 'counted'), /higher revision/],
  ['changes the amount in a rejection', holdOf(4n, 3, 4n, 'out of bounds'), /last successful/],
] as const) {
  test(`rejected: the state machine ${title}`, (t) => {
    const apply = () => checkResize(holdOf(2n, 2, 3n, 'out of bounds'), [], after);
    t.regex(t.throws(apply, { instanceOf: RuleViolation }).guard, guard);
  });
}
