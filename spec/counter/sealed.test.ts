import test from 'ava';
import { boundsAt, UNBOUNDED } from '../../src/counter/limits/bounds.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import { usageOf } from '../../src/counter/limits/usage.ts';
import { decodeState } from '../../src/counter/machine.ts';
import type { BatchedOperation } from '../../src/counter/operation.ts';
import { unsealed } from '../../src/counter/state/sealed.ts';
import { apply, type CounterState, zero } from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { FakeRows, loaded, opsBatch, runOn } from './batches.ts';
import { add, extend, hold } from './operations.ts';
import { DAY, HOUR, Replica } from './replica.ts';

test('a hold that reserves nothing still finds its period, for as long as it may be extended', (t) => {
  const limits: Limit[] = [{ type: 'calendar', max: 9n, calendar: 'hour/1/UTC', ends: [0, 0], history: 36 }];
  const replica = new Replica(apply);
  const send = (hour: number, operation: BatchedOperation) => {
    const now = (500_000 + hour) * HOUR;
    const batch = opsBatch('a', 2 * hour, { ...operation, ...boundsAt({ ...UNBOUNDED, limits }, now) });
    return replica.run({ ...batch, time: now }, now).results?.[0]?.type;
  };
  const results = [send(1, hold('h', -1n, { ttl: DAY })), send(2, add(1n)), send(3, add(1n))];
  t.deepEqual([...results, send(3.5, extend('h', DAY))], ['counted', 'counted', 'counted', 'hold too long']);
});

function twoYearsOld(rows = new FakeRows()): CounterState {
  const limits = ['day/1/UTC', 'month/1/UTC'].map(
    (calendar): Limit => ({ type: 'calendar', max: 999n, calendar, ends: [0, 0], history: 31 }),
  );
  let state = zero;
  for (let day = 0, now = Date.UTC(2028, 0, 15); day < 731; day += 1, now += DAY)
    ({ state } = runOn(rows, state, now, { ...add(1n), ...boundsAt({ ...UNBOUNDED, limits }, now) }));
  return state;
}

test('a write to a two-year-old customer sees only the latest periods, and a report sees all', (t) => {
  const rows = new FakeRows();
  const state = decodeState(encodeState(twoYearsOld(rows)));
  t.is(state.meters.length, 4);
  t.is(usageOf(loaded(state, rows), Date.UTC(2030, 0, 14)).length, 25 + 33);
});

test('malformed sealed periods count as none', (t) => {
  const state = twoYearsOld();
  const malformed = { ...state, sealed: { dueAt: 0, encoded: '\xff' } };
  t.deepEqual(unsealed(decodeState(encodeState(malformed))).meters, state.meters);
});
