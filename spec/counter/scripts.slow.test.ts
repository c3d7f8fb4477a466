/** What the state machine does for scripts: their net effect, and the operation that commits it (docs/internals/state-machine.md, "Scripts"). */
import { deepStrictEqual, throws } from 'node:assert/strict';
import test from 'ava';
import * as fc from 'fast-check';
import { boundsAt } from '../../src/counter/limits/bounds.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import { isSupported, NO_EFFECT, withOperation, writesOf } from '../../src/counter/net-effect.ts';
import { applyOperation, isReadOnly, type Operation, setsExpiry } from '../../src/counter/operation.ts';
import { int64Add } from '../../src/counter/ops/add.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { GET } from '../../src/counter/ops/get.ts';
import { isUnchanged, observed, type ScriptWrite } from '../../src/counter/ops/if-unchanged.ts';
import type { OperationResult } from '../../src/counter/result.ts';
import { apply, type CounterState, conflicts, valueIn, zero } from '../../src/counter/state/state.ts';
import {
  COMPARISONS,
  CONDITIONS,
  type Expiry,
  latestValue,
  NOTHING,
  type Value,
  visibleValue,
} from '../../src/counter/value.ts';
import { operations as generators } from '../consensus/codec/arbitraries.ts';
import { at, opsBatch, resultsIn, run, sumBatch } from './batches.ts';
import { add, hold, ifUnchanged, limit, PLAIN, rate, resetAfter } from './operations.ts';

const START = 10_000;
const small = fc.bigInt(-3n, 4n);
const lasting = (time: number): Expiry => ({ type: 'in', time, keepsFirst: false });

/** Operations of the HTTP API, which leave all kinds of TTLs, meters and holds behind. */
const bounds = fc.record({
  limits: fc.subarray([limit(9n, 3_000), rate(1n, 1_000, 9n)]),
  expiry: fc.constantFrom<Expiry | null>(null, null, resetAfter(2_000), lasting(3_000), {
    type: 'idle',
    time: 1_000,
  }),
});
const earlier = fc.record({ amount: small, ttl: fc.constantFrom(0, 0, 1_000, 4_000), bounds });

/** A counter's state, and a time at which some of its parts have ended. */
const situation = fc
  .tuple(fc.array(earlier, { maxLength: 4 }), fc.constantFrom(0, 500, 1_000, 2_500))
  .map(([requests, later]) => {
    const operations = requests.map(({ amount, ttl, bounds: its }, id) =>
      ttl === 0 ? { ...PLAIN, amount, ...its } : hold(`${id}`, amount || 1n, { ttl, ...its }),
    );
    const state = operations.reduce<CounterState>((before, one) => run(before, START, one).state, zero);
    const now = START + later;
    return { state, now, value: visibleValue(valueIn(state), now) };
  });

const expiry: fc.Arbitrary<Expiry> = fc.oneof(
  fc.constant({ type: 'never' }),
  fc.record({ type: fc.constant('in'), time: fc.constantFrom(500, 5_000), keepsFirst: fc.boolean() }),
  fc.record({
    type: fc.constant('at'),
    time: fc.constantFrom(0, START + 1_000, 20_000),
    keepsFirst: fc.boolean(),
  }),
);
const comparison = fc.tuple(fc.record({ type: fc.constantFrom(...COMPARISONS), total: small }));
const only = fc.oneof(fc.constant([]), fc.subarray([...CONDITIONS], { maxLength: 1 }), comparison);
const options = { expiry: fc.option(expiry, { nil: null, freq: 2 }), only };
const bound = fc.option(small, { nil: null, freq: 2 });

/** What Redis commands send. */
const command: fc.Arbitrary<Operation> = fc.oneof(
  small.map((amount) => int64Add(amount)),
  fc
    .record({ amount: small, min: bound, max: bound, saturates: fc.boolean(), ...options })
    .map((fields) => ({ ...PLAIN, ...fields })),
  fc.record({ type: fc.constant('set'), total: small, ...options }),
  fc.record({ type: fc.constant('delete'), only }),
  fc.record({ type: fc.constant('expire'), expiry, only }),
  fc.constantFrom(DELETE, GET),
);
const script = fc.array(command, { maxLength: 6 });

function runScript(initial: Value, operations: readonly Operation[], now: number) {
  let [value, effect] = [initial, NO_EFFECT];
  const results: OperationResult[] = [];
  for (const operation of operations) {
    const result = applyOperation(value, operation, now);
    effect = withOperation(effect, operation, value, result, now);
    results.push(result);
    value = result.value;
  }
  return { value: visibleValue(value, now), results, writes: writesOf(effect) };
}

/** A hold affects the total only if the generation hasn't changed since, so it doesn't matter by how much it has. */
function comparable({ holds, ...rest }: Value, initial: Value) {
  return {
    ...rest,
    holds: holds && { ...holds, generation: holds.generation > (initial.holds?.generation ?? 0) },
  };
}

test('the net effect of any commands leaves the same value as the commands do, in a form that can be sent', async (t) => {
  await fc.assert(
    fc.property(situation, script, ({ value, now }, operations) => {
      t.true(operations.every(isSupported));
      const { value: expected, writes } = runScript(value, operations, now);
      const result = applyOperation(value, ifUnchanged(value, ...writes), now);
      t.is(result.type, 'counted');
      t.true(writes.length <= 3);
      t.deepEqual(comparable(visibleValue(result.value, now), value), comparable(expected, value));
    }),
    { numRuns: 3_000 },
  );
});

// The compiler demands a generator for every kind, so a new kind gets this test too.
for (const [type, generator] of Object.entries<fc.Arbitrary<Operation>>(generators)) {
  test(`${type} leaves the same value from a script as it does directly, unless scripts reject it`, async (t) => {
    const around = fc.array(command, { maxLength: 1 });
    await fc.assert(
      fc.property(situation, around, generator, around, ({ value, now }, first, operation, last) => {
        const inScript = () => runScript(value, [...first, operation, ...last], now);
        if (!isSupported(operation)) return throws(inScript, /scripts cannot run/);
        const { value: direct, writes } = inScript();
        const committed = applyOperation(value, ifUnchanged(value, ...writes), now).value;
        deepStrictEqual(comparable(visibleValue(committed, now), value), comparable(direct, value));
      }),
      { numRuns: 300 },
    );
    t.pass();
  });
}

test('scripts cannot tell two values apart unless the change between them is detected', async (t) => {
  const seen = new Map<string, Value>();
  const text = (data: unknown) =>
    JSON.stringify(data, (_, one) => (typeof one === 'bigint' ? `${one}` : one));
  const replies = (value: Value, operations: readonly Operation[], now: number) =>
    runScript(value, operations, now).results.map(({ type, before, value: { total, ttl } }) => [
      type,
      before,
      total,
      ttl?.ends,
    ]);
  await fc.assert(
    fc.property(situation, script, ({ value, now }, operations) => {
      const key = text([now, observed(value)]);
      const other = seen.get(key) ?? value;
      seen.set(key, value);
      t.true(isUnchanged(other, observed(value)));
      t.deepEqual(replies(other, operations, now), replies(value, operations, now));
    }),
    { numRuns: 3_000 },
  );
});

test('the origin derives the result that the proposer computed, and they agree on whether it is a conflict', async (t) => {
  await fc.assert(
    fc.property(situation, fc.option(situation), script, ({ state, now, value }, stale, operations) => {
      const guess = stale?.value ?? value;
      const batch = opsBatch('b', 1, ifUnchanged(guess, ...runScript(guess, operations, now).writes));
      const after = apply(state, batch, at(now));
      const result = resultsIn(after, batch)?.[0] as OperationResult;
      t.is(result.type, conflicts(state, batch, now) ? 'not met' : 'counted');
      t.deepEqual(observed(result.value), observed(after));
    }),
    { numRuns: 1_000 },
  );
});

const after = (...operations: Parameters<typeof opsBatch>[2][]) =>
  valueIn(run(zero, START, ...operations).state);
const INCREMENT: ScriptWrite = add(1n);
const idle = (time: number) => ({
  ...PLAIN,
  limits: [limit(9n, 1_000)],
  expiry: { type: 'idle', time } as const,
});

for (const [what, guess, actual] of [
  ['the total', after(add(1n)), after(add(2n))],
  ['whether the counter exists', NOTHING, after(add(0n))],
  ['the TTL', after({ ...PLAIN, expiry: lasting(500) }), after({ ...PLAIN, expiry: lasting(501) })],
  [
    'the kind of TTL',
    after({ ...PLAIN, expiry: lasting(1_000) }),
    after({ ...PLAIN, limits: [rate(1n, 1_000)] }),
  ],
  ['the TTL that would remain without meters', after(idle(200)), after(idle(300))],
  ['a positive hold', after(add(1n)), after(add(1n), hold('h', 2n))],
  ['a negative hold', after(add(1n)), after(add(1n), hold('h', -2n))],
] as const) {
  test(`if-unchanged is rejected after a change of ${what}`, (t) => {
    t.is(applyOperation(guess, ifUnchanged(guess, INCREMENT), START).type, 'counted');
    t.like(applyOperation(actual, ifUnchanged(guess, INCREMENT), START), { type: 'not met', value: actual });
  });
}

test('if-unchanged is rejected once the counter has expired', (t) => {
  const value = after({ ...PLAIN, expiry: lasting(500) });
  t.is(applyOperation(value, ifUnchanged(value, INCREMENT), START + 499).type, 'counted');
  t.like(applyOperation(value, ifUnchanged(value, INCREMENT), START + 500), {
    type: 'not met',
    value: NOTHING,
  });
});

test("a duration starts at the proposer's time, and an absolute expiry stays where it is", (t) => {
  const endsOf = (its: Expiry) => {
    const { writes } = runScript(NOTHING, [add(1n), { type: 'expire', expiry: its, only: [] }], START);
    return applyOperation(NOTHING, ifUnchanged(NOTHING, ...writes), START + 7).value.ttl?.ends;
  };
  t.is(endsOf(lasting(500)), START + 507);
  t.is(endsOf({ type: 'at', time: START + 500, keepsFirst: false }), START + 500);
});

test('ENX sets a TTL after an earlier command has made the counter expire', (t) => {
  const expire = { type: 'expire', expiry: { type: 'at', time: 0, keepsFirst: false }, only: [] } as const;
  const enx = { ...PLAIN, expiry: { type: 'in', time: 500, keepsFirst: true } } as const;
  const value = after(add(5n));
  const { writes } = runScript(value, [expire, enx], START);
  t.like(applyOperation(value, ifUnchanged(value, ...writes), START).value, {
    total: 1n,
    ttl: { ends: START + 500 },
  });
});

test('a counter with history that expires and is then deleted has its period cut', (t) => {
  const expire = { type: 'expire', expiry: { type: 'at', time: 0, keepsFirst: false }, only: [] } as const;
  const monthly: Limit = { type: 'calendar', max: 9n, calendar: 'month/1/UTC', ends: [0, 0], history: 3 };
  const { limits } = boundsAt({ ...PLAIN, limits: [monthly] }, START);
  const value = after(add(1n), hold('h', 5n, { limits }));
  const { value: expected, writes } = runScript(value, [expire, DELETE], START);
  const committed = visibleValue(applyOperation(value, ifUnchanged(value, ...writes), START).value, START);
  t.is(committed.meters[0]?.history?.status, 'cut');
  t.deepEqual(committed, expected);
});

test('commands that are rejected or only read have no net effect', (t) => {
  const operations = [GET, add(5n, 3n), { type: 'expire', expiry: lasting(5), only: ['ending'] }] as const;
  t.deepEqual(runScript(after(add(1n)), operations, START).writes, []);
});

test('if-unchanged is a read only without writes and a reservation, and needs a clock only to set a TTL', (t) => {
  t.true(isReadOnly({ ...ifUnchanged(NOTHING), reserves: false }));
  t.false(isReadOnly(ifUnchanged(NOTHING)));
  t.false(isReadOnly({ ...ifUnchanged(NOTHING, INCREMENT), reserves: false }));
  t.false(setsExpiry(ifUnchanged(NOTHING, INCREMENT)));
  t.true(setsExpiry(ifUnchanged(NOTHING, DELETE, { ...PLAIN, expiry: lasting(5) })));
});

test('only a batch that starts with an outdated if-unchanged and asks for a reservation is a conflict', (t) => {
  const { state } = run(zero, START, add(1n));
  const outdated = ifUnchanged(NOTHING, INCREMENT);
  t.true(conflicts(state, opsBatch('b', 1, outdated, GET), START));
  t.false(conflicts(state, opsBatch('b', 1, { ...outdated, reserves: false }), START));
  t.false(conflicts(state, opsBatch('b', 1, GET, outdated), START));
  t.false(conflicts(state, sumBatch('b', 1, 1n), START));
});

test("a node whose clock is behind the proposer's expects the value that the proposer has", (t) => {
  for (const operation of [
    { ...PLAIN, expiry: lasting(500) },
    { ...PLAIN, limits: [rate(1n, 1_000)] },
  ]) {
    // Even a vote that changes nothing moves the start of a token bucket.
    const { state } = run(run(zero, START, operation).state, START + 20, GET);
    for (const now of [START - 5, START + 15])
      t.false(conflicts(state, opsBatch('b', 1, ifUnchanged(latestValue(state, now).value)), START + 25));
  }
});

test('a script fails if an operation changes a total that its kind claims to keep', (t) => {
  const result = applyOperation(NOTHING, int64Add(50n), 0);
  t.throws(() => withOperation(NO_EFFECT, GET, NOTHING, result, 0), { message: /changed the total/ });
});
