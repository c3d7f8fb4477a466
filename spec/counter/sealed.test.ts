/** Sealing is only an encoding, so a run with it must agree with a run without it. */

import { isDeepStrictEqual } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { evicted, rowsAbove } from '../../src/consensus/register/recent-entries.ts';
import { NO_EXPIRY } from '../../src/counter/accounts/credits.ts';
import { ANY_REQUEST } from '../../src/counter/entries/digest.ts';
import { boundsAt, UNBOUNDED, withTerms } from '../../src/counter/limits/bounds.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import type { Policy } from '../../src/counter/limits/policy.ts';
import { usageOf } from '../../src/counter/limits/usage.ts';
import { counterVote, decodeState } from '../../src/counter/machine.ts';
import { type BatchedOperation, resolved } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { ERASE } from '../../src/counter/ops/erase.ts';
import { unsealed } from '../../src/counter/state/sealed.ts';
import {
  apply,
  applyUnsealed,
  type Command,
  type CounterState,
  deadAt,
  valueIn,
  withEntries,
  zero,
} from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { summaryOf, type Value } from '../../src/counter/value.ts';
import { grantKey, withKey } from '../../src/service/api/keys.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { seeds } from '../extent.ts';
import { at, FakeRows, keyed, loaded, opsBatch, resultsIn, runOn, sumBatch } from './batches.ts';
import { add, commit, extend, hold, resize, voidHold } from './operations.ts';

const [HOUR, DAY] = [3_600_000, 86_400_000];
const BALLOT = { epoch: 1, term: 1, round: 0, node: 'a' };
const SEEDS = seeds(25, 150);
const STEPS = 250;

/** One replica of a customer, whose every state goes through the encoding. */
class Replica {
  readonly rows = new FakeRows();
  readonly #apply: typeof apply;
  state = zero;

  constructor(applyWith: typeof apply) {
    this.#apply = applyWith;
  }

  /** Returns everything that a client could learn. */
  run(command: Command, now: number) {
    const { rows } = this;
    const before = withEntries(this.state, evicted(this.state.entries, rows.commitPoint));
    const vote = counterVote(BALLOT, command.number.sequence, this.#apply(before, command, at(now, rows)));
    for (const row of rowsAbove(vote.state.entries, 'apples', rows.commitPoint)) rows.rows.set(row.id, row);
    rows.commitPoint = { ballot: BALLOT, slot: vote.slot };
    const state = decodeState(encodeState(vote.state));
    this.state = state;
    const whole = loaded(state, rows);
    const results = command.type === 'ops' ? resultsIn(state, command) : [];
    return {
      results: results?.map((one) => ('value' in one ? { ...one, value: shown(one.value, now) } : one)),
      value: sorted(valueIn(unsealed(whole))),
      read: shown(valueIn(state), now),
      usage: usageOf(whole, now)
        .map((row) => Object.values(row).join())
        .sort(),
      deadAt: deadAt(state),
    };
  }
}

function sorted(value: Value): Value {
  const text = (one: object) => JSON.stringify(one, (_, x) => (typeof x === 'bigint' ? `${x}` : x));
  return { ...value, meters: value.meters.toSorted((a, b) => text(a).localeCompare(text(b))) };
}

/** A response keeps one of the closed periods, but shows none. */
function shown(value: Value, now: number): Value {
  const summary = summaryOf(value, now, true);
  return sorted({
    ...summary,
    meters: summary.meters.filter(({ history }) => history?.status === 'open' || !history),
  });
}

function randomPolicy(random: SeededRandom): Policy {
  const history = random.pick([3, 3, 3, 8, 36]);
  const zone = random.pick(['UTC', 'UTC', 'UTC', 'Etc/GMT-14', 'Etc/GMT+12']);
  const week = random.pick([`week/1/${zone}`, `week/1/${zone}`, `week/3/${zone}`, `week/@${HOUR}/UTC`]);
  const calendars = [`day/1/${zone}`, week, ...(random.chance(0.3) ? [`hour/1/${zone}`] : [])];
  const limits = calendars.map(
    (calendar): Limit => ({ type: 'calendar', max: 60n, calendar, ends: [0, 0], history }),
  );
  const expiry = random.pick([{ type: 'never' }, { type: 'idle', time: 1_000 }] as const);
  const unit = random.pick(['day', 'week'] as const);
  const billing = { plan: random.pick(['free', 'pro']), unit, history, overage: 20n, lowBalance: 10n };
  const terms = { isBlocked: false, hasMax: false, billing };
  const resolve = (_: string, now: number) => ({
    policy: 'api',
    name: billing.plan,
    bounds: withTerms(boundsAt({ ...UNBOUNDED, limits, expiry }, now), terms),
    since: 0,
    until: Infinity,
    later: () => [],
  });
  return { name: 'api', mode: 'enforce', expiry, billingUnit: unit, resolve };
}

function randomOperation(random: SeededRandom, step: number, { state }: Replica): BatchedOperation {
  const [id, recent] = [`${step}`, `${step - random.below(6)}`];
  const amount = BigInt(1 + random.below(30));
  const dice = random.below(400);
  if (dice < 90) return add(dice < 10 ? -amount : amount);
  if (dice < 130) return keyed(add(amount), `key ${recent}`);
  if (dice < 220) return hold(id, dice < 140 ? -amount : amount, { ttl: HOUR * (1 + random.below(24)) });
  if (dice < 226)
    return hold(id, amount, { scope: 'internal', request: { others: ['b'], digest: ANY_REQUEST } });
  if (dice < 290)
    return commit(`${step - random.below(dice < 280 ? 6 : 60)}`, dice % 2 ? null : amount, true);
  if (dice < 305) return voidHold(recent);
  if (dice < 345) return extend(recent, DAY);
  if (dice < 360) return resize(recent, amount, step);
  if (dice < 380)
    return withKey({ type: 'grant', id, amount, expires: dice % 2 ? NO_EXPIRY : 'period-end' }, grantKey(id));
  if (dice < 388) return DELETE;
  if (dice < 396) return { type: 'expire', expiry: { type: 'in', time: HOUR, keepsFirst: false }, only: [] };
  const value = { ...valueIn(unsealed(state)), meters: [], holds: null };
  return dice < 398 ? ERASE : { type: 'restore', value, overwrite: true };
}

/** Returns in how many steps the state had sealed periods, and in how many of those they stayed sealed. */
function compareRuns(t: ExecutionContext, seed: number): [sealed: number, untouched: number] {
  const random = new SeededRandom(seed);
  const [actual, expected] = [new Replica(apply), new Replica(applyUnsealed)];
  const counts: [number, number] = [0, 0];
  let [now, policy] = [500_000 * HOUR, randomPolicy(random)];
  // Every third run begins with its sealed periods inline.
  for (let step = 1; step <= STEPS; step += 1) {
    now += random.pick([0, 0, 1_000, HOUR, HOUR, 7 * HOUR, DAY]);
    if (random.chance(0.02)) now += random.pick([-4 * DAY, -DAY, -HOUR, 9 * DAY]);
    if (random.chance(0.02)) policy = randomPolicy(random);
    if (random.chance(0.02))
      for (const { rows } of [actual, expected]) rows.closed = [{ era: 0, time: now + (step % 3) * DAY }];
    // The origin's clock may be behind the proposer's.
    const originTime = now - (random.chance(0.05) ? random.below(2 * DAY) : 0);
    const operations = Array.from({ length: 1 + random.below(3) }, () =>
      resolved({ ...randomOperation(random, step, expected), policy }, '', originTime),
    );
    const command = random.chance(0.05)
      ? sumBatch('b', step, 1n)
      : { ...opsBatch('a', step, ...operations), time: now };
    const before = actual.state.sealed;
    const [one, other] = [actual.run(command, now), expected.run(command, now)];
    // Ava's comparison is slow.
    if (!isDeepStrictEqual(one, other)) t.deepEqual(one, other, `seed ${seed}, step ${step}`);
    if (before !== undefined) counts[0] += 1;
    if (before !== undefined && isDeepStrictEqual(before, actual.state.sealed)) counts[1] += 1;
  }
  return counts;
}

test('runs with and without sealed periods agree', (t) => {
  let [sealed, untouched] = [0, 0];
  for (const seed of SEEDS) {
    t.notThrows(() => {
      const counts = compareRuns(t, seed);
      [sealed, untouched] = [sealed + counts[0], untouched + counts[1]];
    }, `seed ${seed}`);
  }
  t.true(sealed > (SEEDS.baseline * STEPS) / 2 && untouched > sealed / 3, `${untouched} of ${sealed}`);
});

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
