/** When a state may be purged (docs/internals/state-machine.md, "Purging"). */

import test from 'ava';
import { PURGE_DELAY_MS } from '../../src/base/limits.ts';
import type { Acknowledged } from '../../src/consensus/paxos/environment.ts';
import { EMPTY_REGISTER } from '../../src/consensus/paxos/message.ts';
import { dueAt } from '../../src/consensus/register/vote.ts';
import { COUNTER_MACHINE, counterVote } from '../../src/counter/machine.ts';
import type { BatchedOperation } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { apply, type CounterState, deadAt, isDead, zero } from '../../src/counter/state/state.ts';
import { ballot, id } from '../consensus/paxos/notes.ts';
import { at, keyed, run, sumBatch } from './batches.ts';
import { add, hold, limit, rate, resetAfter } from './operations.ts';

const NOW = 1_798_000_000_000;
const NEVER = Number.MAX_SAFE_INTEGER;
const ALL: Acknowledged = { isAcknowledged: () => true };
const NONE: Acknowledged = { isAcknowledged: () => false };
/** The stamp of the entries that `after` writes. */
const STORED = id('t1.a/1');

const after = (...operations: BatchedOperation[]) => run(zero, NOW, ...operations).state;

const LIMITED = { ...add(1n), limits: [limit(5n, 5_000)] };

/** Each state, and the first time at which it is dead. */
const CASES: Record<string, { state: CounterState; dead: number | null }> = {
  'the zero state': { state: zero, dead: 0 },
  'a deleted counter': { state: after(add(5n), DELETE), dead: 0 },
  'a counter without a TTL': { state: after(add(5n)), dead: null },
  'a counter whose total is back to 0': { state: after(add(5n), add(-5n)), dead: null },
  'a counter that has a rate limit but no TTL': { state: after(LIMITED), dead: null },
  'a counter with a TTL': {
    state: after({ ...add(5n), expiry: resetAfter(1_000) }),
    dead: NOW + 1_000 + PURGE_DELAY_MS,
  },
  'an idle counter whose rate limit outlasts its TTL': {
    state: after({ ...LIMITED, expiry: { type: 'idle', time: 1_000 } }),
    dead: NOW + 5_000 + PURGE_DELAY_MS,
  },
  'a pure token bucket': {
    state: after({ ...add(3n), limits: [rate(10n, 1_000)] }),
    dead: NOW + 300 + PURGE_DELAY_MS,
  },
  'a counter that was deleted with a key': { state: after(keyed(DELETE, 'key')), dead: 0 },
  'a missing counter with a hold': {
    state: after(hold('h', 1n, { ttl: 3_000 })),
    dead: NOW + 3_000 + PURGE_DELAY_MS,
  },
  'a missing counter whose hold has started a longer rate limit': {
    state: after(hold('h', 1n, { ttl: 3_000, limits: LIMITED.limits })),
    dead: NOW + 5_000 + PURGE_DELAY_MS,
  },
  'a counter whose hold outlasts its window': {
    state: after(hold('h', 1n, { ttl: 3_000, expiry: resetAfter(1_000) })),
    dead: NOW + 3_000 + PURGE_DELAY_MS,
  },
};

for (const [title, { state, dead }] of Object.entries(CASES)) {
  test(`${title} is ${dead === null ? 'never dead' : dead === 0 ? 'dead at any time' : `dead after ${dead - NOW} ms`}`, (t) => {
    t.is(isDead(state, dead ?? NEVER, ALL, STORED), dead !== null);
    if (dead !== 0) t.false(isDead(state, (dead ?? NEVER) - 1, ALL, STORED));
    t.is(deadAt(state), dead);
    const chosen = counterVote(ballot('t1.a'), 1, state);
    t.is(
      dueAt(COUNTER_MACHINE, { ...EMPTY_REGISTER, chosen }),
      dead,
      'the store reads the same time from the encoded state',
    );
  });
}

test('a state is not dead while the origin of a sum or of an operation may still wait for its record', (t) => {
  const state = run(apply(zero, sumBatch('b', 1, 5n), at(NOW)), NOW, DELETE).state;
  t.false(isDead(state, NEVER, NONE, STORED));
  for (const waiting of ['a', 'b'])
    t.false(isDead(state, NEVER, { isAcknowledged: (origin) => origin !== waiting }, STORED), waiting);
  t.true(isDead(state, NEVER, ALL, STORED));
});

test('a state is not dead until a majority has the rows of its recent entries', (t) => {
  const { state } = run(after(keyed(DELETE, 'first')), NOW, keyed(DELETE, 'second'));
  const isDeadAt = (point: string | null) => isDead(state, NEVER, ALL, point === null ? null : id(point));
  t.deepEqual([null, 't1.a/1', 't1.a/2'].map(isDeadAt), [false, false, true]);
});
