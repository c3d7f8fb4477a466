/** Sealing is only an encoding, so a run with it must agree with a run without it. */
import { isDeepStrictEqual } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { NO_EXPIRY } from '../../src/counter/accounts/credits.ts';
import { ANY_REQUEST } from '../../src/counter/entries/digest.ts';
import { boundsAt, UNBOUNDED, withTerms } from '../../src/counter/limits/bounds.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import type { Policy } from '../../src/counter/limits/policy.ts';
import { type BatchedOperation, resolved } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { ERASE } from '../../src/counter/ops/erase.ts';
import { unsealed } from '../../src/counter/state/sealed.ts';
import { apply, applyUnsealed, valueIn } from '../../src/counter/state/state.ts';
import { grantKey, withKey } from '../../src/service/api/keys.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { seeds } from '../extent.ts';
import { keyed, opsBatch, sumBatch } from './batches.ts';
import { add, commit, extend, hold, resize, voidHold } from './operations.ts';
import { DAY, HOUR, Replica } from './replica.ts';

const SEEDS = seeds(25, 150);
const STEPS = 250;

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
