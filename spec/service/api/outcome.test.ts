import test from 'ava';
import type { Result } from '../../../src/service/api/execute.ts';
import { outcomeOf, promisedOutcome } from '../../../src/service/api/outcome.ts';

const applied = (reply: object) => ({ type: 'applied', replies: [reply] });
const decided = (type: string) => applied({ type: 'applied', result: { type } });

test('with a key, an attempt that changed nothing has a known outcome only if it was decided', (t) => {
  for (const [partial, ofAttempt, withKey] of [
    [decided('counted'), 'counted', 'counted'],
    [decided('out of bounds'), 'refused', 'refused'],
    [decided('hold mismatch'), 'refused', 'unknown'],
    [applied({ type: 'key error', error: 'reused' }), 'not-counted', 'unknown'],
    [applied({ type: 'key error', error: 'too old' }), 'unknown', 'unknown'],
    [{ type: 'unavailable' }, 'not-counted', 'unknown'],
    [{ type: 'too many keys' }, 'not-counted', 'unknown'],
    [{ type: 'none', cause: { result: { type: 'hold ended' } } }, 'refused', 'refused'],
    [{ type: 'none', cause: { result: { type: 'hold mismatch' } } }, 'refused', 'unknown'],
    [{ type: 'unfinished' }, 'unknown', 'unknown'],
  ] as const) {
    const result = partial as Result;
    const outcomes = [outcomeOf(result), promisedOutcome(result, false), promisedOutcome(result, true)];
    t.deepEqual(outcomes, [ofAttempt, ofAttempt, withKey], JSON.stringify(partial));
  }
});
