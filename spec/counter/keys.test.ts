/** Idempotency keys, sequences, and the rules for recent entries (docs/internals/state-machine.md, "Entries"). */

import test from 'ava';
import { MAX_RETENTION_MS, SEQUENCE_RETENTION_MS } from '../../src/base/limits.ts';
import { registerMachine } from '../../src/consensus/register/machine.ts';
import { bytesOf, recentEntry, rowsAbove } from '../../src/consensus/register/recent-entries.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import type { BatchedOperation, KeyedOperation } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { BUDGETS } from '../../src/counter/state/budgets.ts';
import {
  apply,
  type CounterState,
  KEYED_COMMAND_TIMEOUT_MS,
  needsTime,
  zero,
} from '../../src/counter/state/state.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { uuidAt } from '../../testbed/uuids.ts';
import { ballot, id } from '../consensus/paxos/notes.ts';
import { idWords } from '../consensus/paxos/words.ts';
import { at, FakeRows, keyed, opsBatch, type Replayed, resultsIn, run, runOn } from './batches.ts';
import { add, commit, hold, limit, resetAfter } from './operations.ts';

const NOW = 1_798_000_000_000;

/** The key of a sequence that was created at NOW. */
const sequence = (number: number, seed = 0) => `${uuidAt(NOW, seed)}/${number}`;
const typesOf = (results: readonly Replayed[] | null) => results?.map(({ type }) => type);
const stampsOf = ({ entries }: CounterState) =>
  rowsAbove(entries, 'apples', null).map(({ stamp }) => idWords(stamp));
const batchAt = (time: number, origin: string, ...operations: BatchedOperation[]) => ({
  ...opsBatch(origin, 1, ...operations),
  time,
});

/** A proposer that has applied `operations` at NOW, and has evicted their entries. */
function evicted(...operations: BatchedOperation[]) {
  const stored = new FakeRows();
  const { state } = runOn(stored, runOn(stored, zero, NOW, ...operations).state, NOW, add(0n));
  return { stored, state };
}

test('a retry gets the whole original result and its time, even if it was a rejection, from the state or from a row', (t) => {
  const limited = { ...add(8n), limits: [limit(10n, 60_000)], expiry: resetAfter(90_000) };
  const operations = [keyed(limited, 'first'), keyed(limited, 'second')];
  const first = run(zero, NOW, ...operations);
  const value = { total: 8n, meters: [{ used: 8n }] };
  t.like(first.results, [
    { type: 'counted', time: NOW, value },
    { type: 'out of bounds', time: NOW, value },
  ]);
  const { stored, state } = evicted(...operations);
  t.deepEqual(stampsOf(state), []);
  // By now the limit has room again.
  const retries = [
    run(first.state, NOW + 70_000, ...operations),
    runOn(stored, state, NOW + 70_000, ...operations),
  ];
  for (const retry of retries) t.deepEqual([retry.results, retry.state.total], [first.results, 8n]);
  t.deepEqual(
    retries.map((retry) => retry.state.entries),
    [first.state.entries, state.entries],
    'no entry is written',
  );
});

test('reusing a key for a different operation, or a sequence with a lower number, is rejected', (t) => {
  const { state } = run(zero, NOW, keyed(add(8n), 'key'), keyed(add(8n), sequence(2)));
  const reused = [
    keyed(add(9n), 'key'),
    keyed(add(8n), sequence(1)),
    keyed(add(9n), sequence(2)),
    keyed(add(9n), sequence(3)),
  ];
  const next = run(state, NOW, ...reused);
  t.deepEqual(typesOf(next.results), ['reused', 'superseded', 'reused', 'counted']);
  t.deepEqual(
    [next.state.total, stampsOf(next.state)],
    [25n, ['t1.a/1', 't1.a/2']],
    'a sequence has one entry',
  );
});

test('a batch applies its operations without a key first, and a key that it contains twice only once', (t) => {
  const [old, fresh] = [keyed(add(100n), 'old'), keyed(add(10n), 'fresh')];
  const { state, results } = run(run(zero, NOW, old).state, NOW, add(1n), old, fresh, fresh, add(1n));
  t.is(state.total, 112n);
  t.like(
    results,
    [101n, 100n, 112n, 112n, 102n].map((total) => ({ value: { total } })),
  );
});

test('a key that two nodes send at the same time is applied once, and both get its result', (t) => {
  const batches = ['a', 'b'].map((origin) => batchAt(NOW, origin, add(1n), keyed(add(5n), 'key')));
  const state = batches.reduce((before, batch) => apply(before, batch, at(NOW)), zero);
  t.like(
    batches.map((batch) => resultsIn(state, batch)),
    [1n, 7n].map((total) => [{ value: { total } }, { value: { total: 6n } }]),
  );
});

test('bytes inside a stored result are not mistaken for a key', (t) => {
  const other = keyed(add(1n), 'other').key.id;
  const total = BigInt(`0x${Buffer.from(other).toString('hex')}`);
  const { entries } = run(zero, NOW, keyed({ type: 'set', total, expiry: null, only: [] }, 'key')).state;
  t.true(entries.runs[0]?.packed.includes(other));
  t.is(recentEntry(entries, other), null);
});

test('a key outlives its counter, and is a new request once its retention has passed', (t) => {
  const operation = keyed(add(5n), 'key');
  const { state } = run(run(zero, NOW, operation).state, NOW, DELETE);
  t.is(run(state, NOW + MAX_RETENTION_MS - 1, operation).state.total, 0n);
  t.is(run(state, NOW + MAX_RETENTION_MS, operation).state.total, 5n);
});

test('a sequence is too old an hour after its creation, unless it is still in use', (t) => {
  const end = NOW + SEQUENCE_RETENTION_MS;
  const typeAt = (state: CounterState, time: number, number: number) =>
    run(state, time, keyed(add(1n), sequence(number))).results[0]?.type;
  t.deepEqual([typeAt(zero, end - 1, 1), typeAt(zero, end, 1)], ['counted', 'too old']);
  const used = run(zero, NOW + 5, keyed(add(1n), sequence(1))).state;
  t.deepEqual([typeAt(used, end + 4, 2), typeAt(used, end + 5, 2)], ['counted', 'too old']);
  const early = run(zero, NOW - 5_000, keyed(add(1n), sequence(1))).state;
  t.is(
    run(early, end - 1, keyed(add(1n), sequence(1))).state.total,
    1n,
    'a proposer whose clock is behind keeps it as long',
  );
});

test("an entry is expired up to the horizon, whatever the proposer's clock says, and its replacement outlasts the horizon", (t) => {
  const operation = keyed(add(1n), 'key');
  const { stored, state } = evicted(operation);
  stored.horizon = NOW + MAX_RETENTION_MS;
  const again = runOn(stored, state, NOW, operation, operation).state;
  t.is(again.total, 2n);
  t.is(stored.rows.get(operation.key.id)?.expiresAt, stored.horizon + MAX_RETENTION_MS);
});

test("an entry's expiry never decreases", (t) => {
  const [placed, committed] = [hold('h', 1n, { ttl: 4_000 }), commit('h')];
  const { entries } = run(run(zero, NOW, placed).state, NOW - 500, {
    ...committed,
    key: { ...committed.key, retention: 1 },
  }).state;
  t.is(recentEntry(entries, placed.key.id)?.expiresAt, NOW + 4_000 + MAX_RETENTION_MS);
});

/** A state with the stamps t1.a/1, t1.a/2 and t1.a/3. */
const THREE = ['a', 'b', 'c'].reduce((state, key) => run(state, NOW, keyed(add(1n), key)).state, zero);

test('a proposer restamps all recent entries unless it knows that its base is chosen, and then evicts none', (t) => {
  const machine = registerMachine(
    COUNTER_MACHINE,
    Object.assign(new FakeRows(), { commitPoint: id('t1.a/9'), evictionPoint: id('t1.a/9') }),
  );
  const { state } = machine.vote(ballot('t2.b'), 7, machine.rebased(THREE, false));
  t.deepEqual([stampsOf(state), state.entries.floor], [['t2.b/7', 't2.b/7', 't2.b/7'], null]);
});

test("a proposer evicts the entries that both a majority and its own commit point cover, and raises the state's floor", (t) => {
  const after = (evictionPoint: string, commitPoint: string) => {
    const stored = Object.assign(new FakeRows(), {
      commitPoint: id(commitPoint),
      evictionPoint: id(evictionPoint),
    });
    const state = registerMachine(COUNTER_MACHINE, stored).rebased(THREE, true);
    return [idWords(state.entries.floor), ...stampsOf(state)];
  };
  t.deepEqual(after('t1.a/0', 't1.a/9'), ['none', 't1.a/1', 't1.a/2', 't1.a/3']);
  t.deepEqual(after('t1.a/2', 't1.a/9'), ['t1.a/2', 't1.a/3']);
  t.deepEqual(after('t1.a/9', 't1.a/1'), ['t1.a/1', 't1.a/2', 't1.a/3']);
  t.deepEqual(after('t2.b/0', 't2.b/0'), ['t1.a/3']);
});

test("a key that isn't recent waits for the commit point to reach the state's floor and the node's, and nothing else does", (t) => {
  const [old, recent] = [keyed(add(1n), 'old'), keyed(add(1n), 'recent')];
  const { stored, state: before } = evicted(old);
  const { state } = runOn(stored, before, NOW, recent);
  const batch = batchAt(NOW, 'b', add(1n), recent, old, recent);
  const typesAt = (base: CounterState, commitPoint: string, floor: string | null = null) => {
    const lagging = Object.assign(new FakeRows(), {
      commitPoint: id(commitPoint),
      floor: floor && id(floor),
      rows: stored.rows,
    });
    return typesOf(resultsIn(apply(base, batch, at(NOW, lagging)), batch));
  };
  t.deepEqual(typesAt(state, 't1.a/0'), ['counted', 'counted', 'deferred', 'deferred']);
  t.deepEqual(typesAt(state, 't1.a/1'), ['counted', 'counted', 'counted', 'counted']);
  t.deepEqual(typesAt(zero, 't1.a/2', 't1.a/3'), ['counted', 'deferred', 'deferred', 'deferred']);
});

test('a new key waits for space among the recent entries, but a retry does not', (t) => {
  const operations = Array.from({ length: 1_024 }, (_, key) => keyed(add(1n), `${key}`));
  // Nothing is evicted, because the node has no commit point.
  const send = (before: CounterState, ...batch: KeyedOperation[]) =>
    runOn(new FakeRows(), before, NOW, ...batch);
  let state = zero;
  for (let at = 0; at < operations.length; at += 128)
    ({ state } = send(state, ...operations.slice(at, at + 128)));
  t.is(state.total, BigInt(stampsOf(state).length));
  t.true(state.total > 760n && state.total < 880n, `${state.total}`);
  const { results } = send(state, ...operations.slice(0, 1), ...operations.slice(-1));
  t.deepEqual(typesOf(results), ['counted', 'deferred']);
});

test('recent entries that are replaced by longer ones stay within their limit', (t) => {
  const long = { type: 'set', total: 10n ** 999n, expiry: null, only: [] } as const;
  let state = zero;
  for (const [number, operation] of [add(1n), long].entries())
    for (let seed = 0; seed < 400; seed += 1)
      ({ state } = run(state, NOW, keyed(operation, sequence(number + 1, seed))));
  t.true(bytesOf(state.entries) < BUDGETS.recentEntries + 1_000, `${bytesOf(state.entries)}`);
});

test('a proposer ignores a key a minute after its origin received it, but not a sequence, which needs no clock', (t) => {
  const [plain, numbered] = [keyed(add(1n), 'key'), keyed(add(1n), sequence(1))];
  const batch = batchAt(NOW, 'a', add(1n), numbered, plain);
  const totalAt = (now: number) => apply(zero, batch, at(now)).total;
  t.deepEqual(
    [totalAt(NOW + KEYED_COMMAND_TIMEOUT_MS - 1), totalAt(NOW + KEYED_COMMAND_TIMEOUT_MS)],
    [3n, 2n],
  );
  t.deepEqual(
    [plain, numbered].map((one) => needsTime(zero, opsBatch('a', 1, one))),
    [true, false],
  );
});

test('a full node rejects new keys and holds without changing anything, and still serves the ones it has', (t) => {
  const { stored, state } = evicted(keyed(add(1n), 'old'), hold('old', 10n));
  stored.isFull = true;
  const next = runOn(
    stored,
    state,
    NOW,
    keyed(add(100n), 'new'),
    hold('new', 1n),
    keyed(add(1n), 'old'),
    commit('old'),
  );
  t.deepEqual(typesOf(next.results), ['too many keys', 'too many keys', 'counted', 'counted']);
  t.like(next.state, { total: 11n, holds: null });
});

test('the verdicts of the oldest batches are dropped to save space, and their retries get the same results', (t) => {
  const operations = Array.from({ length: 128 }, (_, key) => keyed(add(1n), `${key}`));
  const batches = [...'abcdefghijklmnopqrstuvwxy'].map((origin) =>
    batchAt(NOW, origin, add(0n), ...operations),
  );
  const state = batches.reduce((before, batch) => apply(before, batch, at(NOW)), zero);
  t.true(state.batches.reduce((bytes, { verdicts }) => bytes + verdicts.length, 0) <= BUDGETS.verdicts);
  const [first, last] = [batches.at(0), batches.at(-1)].map((batch) => batch && resultsIn(state, batch));
  t.deepEqual(typesOf(first ?? null), ['counted', ...operations.map(() => 'deferred')]);
  t.like(
    last?.slice(1),
    operations.map((_, position) => ({ value: { total: BigInt(position + 1) } })),
  );
});

test('an entry whose content is malformed counts as the entry of another request', (t) => {
  const operations = [keyed(add(1n), 'key'), hold('h', 1n)];
  const { stored, state } = evicted(...operations);
  for (const [key, row] of stored.rows) stored.rows.set(key, { ...row, content: row.content.slice(0, -1) });
  const next = runOn(stored, state, NOW, ...operations);
  t.deepEqual([typesOf(next.results), next.state.total], [['reused', 'reused'], 1n]);
});

/** Clients send delayed, duplicated and altered retries, while clocks jump by hours and rows are purged. */
function randomRetries(seed: number): string[] {
  const random = new SeededRandom(seed);
  const stored = new FakeRows();
  const sent: { readonly uuid: string; readonly number: number }[] = [];
  const applied: string[] = [];
  let [state, now] = [zero, NOW];
  for (let round = 0; round < 100; round += 1) {
    now += random.pick([0, 0, 0, 1_000, 60_000, 600_000]);
    const last = sent.at(-1 - random.below(3));
    sent.push(
      last === undefined || random.chance(0.2)
        ? { uuid: uuidAt(now, round), number: 1 }
        : { ...last, number: last.number + 1 },
    );
    const { uuid, number } = random.pick(sent.slice(-random.pick([1, 5, 100])));
    const time = now + random.pick([0, 0, 0, 0, 0, -2, -0.5, 0.5]) * SEQUENCE_RETENTION_MS;
    const before = state.total;
    ({ state } = runOn(stored, state, time, keyed(add(random.chance(0.1) ? 2n : 1n), `${uuid}/${number}`)));
    if (state.total !== before) applied.push(`${uuid}/${number}`);
    for (const [key, { expiresAt }] of stored.rows) {
      if (expiresAt > time || random.chance(0.5)) continue;
      stored.rows.delete(key);
      stored.horizon = Math.max(stored.horizon, expiresAt);
    }
  }
  return applied;
}

test('each number of a sequence is applied at most once, regardless of clocks', (t) => {
  for (let seed = 0; seed < 100; seed += 1) {
    const applied = randomRetries(seed);
    t.true(applied.length > 10, `seed ${seed}`);
    t.is(new Set(applied).size, applied.length, `seed ${seed}`);
  }
});
