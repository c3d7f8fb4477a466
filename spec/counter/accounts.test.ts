/** Lines, credits and resets, through the state machine, its encoding and the backup format. */

import test from 'ava';
import { MAX_GRANTS, MAX_LINES, REFUNDABLE_RUNS, UNLIMITED } from '../../src/base/limits.ts';
import { NO_EXPIRY } from '../../src/counter/accounts/credits.ts';
import { guarded } from '../../src/counter/limits/guard.ts';
import type { Policy } from '../../src/counter/limits/policy.ts';
import { usageOf } from '../../src/counter/limits/usage.ts';
import { decodeState } from '../../src/counter/machine.ts';
import { type BatchedOperation, resolved } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { ERASE } from '../../src/counter/ops/erase.ts';
import type { GrantCredits } from '../../src/counter/ops/grant.ts';
import { parsePolicies } from '../../src/counter/policy/file.ts';
import type { OperationResult } from '../../src/counter/result.ts';
import { deadAt, valueIn, zero } from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { valueAt } from '../../src/counter/value.ts';
import { grantKey, withKey } from '../../src/service/api/keys.ts';
import { type Quota, quotasOf, remainingIn } from '../../src/service/api/quotas.ts';
import { CounterRecord, recordOf, restoredValue } from '../../src/service/backup/records.ts';
import { FakeRows, keyed, loaded, runOn } from './batches.ts';
import { add, commit, hold, resize } from './operations.ts';

const [HOUR, DAY] = [3_600_000, 86_400_000];
const PLANS = `default: free, plans: {
  free: { limit: 100/month }, pro: { limit: 1000/month, overage: 50 }, basic: { limit: 1000/month }, prepaid: { limit: 0/month } }`;

const WITHOUT_OVERAGE = PLANS.replace(', overage: 50', '');

function policyWith(fields: string): Policy {
  return parsePolicies(`policies: { api: { prefix: "", ${fields} } }`).match('apples') as Policy;
}

class Customer {
  readonly rows = new FakeRows();
  state = zero;
  now = Date.parse('2030-01-15');
  policy: Policy | undefined;

  constructor(fields = `expire: never, history: 3, ${PLANS}`) {
    this.policy = policyWith(fields);
  }

  at(time: string): this {
    this.now = Date.parse(time);
    return this;
  }

  send(operation: BatchedOperation): OperationResult {
    const { state, now, policy, rows } = this;
    const marked = policy ? { ...operation, policy } : { ...operation, guard: 'audit' as const };
    const sealed = guarded(resolved(marked, state.assignment, now), state, true);
    const next = runOn(rows, state, now, sealed);
    this.state = decodeState(encodeState(next.state));
    return next.results[0] as OperationResult;
  }

  add(amount: number): string {
    return this.send(add(BigInt(amount))).type;
  }

  assign(json: object): void {
    this.send({ type: 'assign', assignment: JSON.stringify(json) });
  }

  grant(id: string, amount: number, expires: GrantCredits['expires'] = NO_EXPIRY): OperationResult {
    return this.send(withKey({ type: 'grant', id, amount: BigInt(amount), expires }, grantKey(id)));
  }

  revoke(id: string, total = UNLIMITED) {
    return this.send(withKey({ type: 'revoke', id, total }, grantKey(id))).grant?.taken;
  }

  /** Each line as `plan included/credited/over`. */
  get lines(): string[] {
    return usageOf(loaded(this.state, this.rows), this.now).map(
      (one) => `${one.plan} ${one.included}/${one.credited}/${one.over}`,
    );
  }

  get periods(): string[] {
    const text = (time: number) => new Date(time).toISOString().slice(5, 13);
    return usageOf(loaded(this.state, this.rows), this.now).map(
      ({ start, end }) => `${text(start)}..${text(end)}`,
    );
  }

  get left(): number {
    const { bounds } = (this.policy as Policy).resolve(this.state.assignment, this.now);
    const quotas = quotasOf(bounds, valueAt(this.state, this.now), this.now);
    return Math.min(...quotas.map((one) => Number(remainingIn(one))));
  }
}

test('a plan change starts a line, and the usage so far counts against the new allowance', (t) => {
  const customer = new Customer();
  customer.add(90);
  customer.assign({ plan: 'pro' });
  t.is(customer.left, 960);
  customer.add(930);
  customer.at('2030-02-01T01:00Z').assign({ plan: 'free' });
  t.deepEqual(customer.lines, ['free 90/0/0', 'pro 910/0/20']);
});

for (const reset of [DELETE, { type: 'set', total: 0n, expiry: null, only: [] }] as const)
  for (const where of ['with', 'without'])
    test(`a ${reset.type} ${where} the policy frees the limits, and keeps lines, credits and holds`, (t) => {
      const customer = new Customer();
      const { policy } = customer;
      customer.add(70);
      customer.at('2030-02-02').add(60);
      customer.grant('a', 5);
      customer.send(hold('h', 10n));
      if (where === 'without') customer.policy = undefined;
      customer.send(reset);
      customer.policy = policy;
      t.is(customer.left, 95);
      customer.send(commit('h'));
      t.deepEqual(customer.lines, ['free 70/0/0', 'free 70/0/0']);
    });

test('a reset keeps the total of a shorter period', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: [10/day, 100/month]');
  customer.add(10);
  customer.send(DELETE);
  t.is(customer.add(10), 'counted');
  t.deepEqual(customer.lines, ['null 20/0/0', 'default 20/0/0']);
});

test('an erase removes everything, and a later revocation takes nothing from newer credits', (t) => {
  const customer = new Customer();
  customer.assign({ plan: 'pro' });
  customer.add(5);
  customer.grant('old', 100);
  customer.send(ERASE);
  t.deepEqual([customer.lines, customer.state.assignment, customer.left], [[], '', 100]);
  customer.grant('new', 100);
  t.is(customer.revoke('old'), 0n);
  t.is(customer.left, 200);
});

test('a refund in the next period is on its line', (t) => {
  const customer = new Customer();
  customer.assign({ plan: 'basic' });
  customer.add(1_000);
  customer.at('2030-02-01T01:00Z').add(-400);
  customer.add(500);
  t.deepEqual(customer.lines, ['basic 1000/0/0', 'basic 100/0/0']);
});

test('a negative hold is committed to the open period', (t) => {
  const customer = new Customer().at('2030-01-31T23:59:30Z');
  customer.add(50);
  customer.send(hold('h', -20n));
  customer.at('2030-02-01T00:00:10Z').send(commit('h'));
  t.deepEqual(customer.lines, ['free 50/0/0', 'free -20/0/0']);
});

for (const [steps, line, left] of [
  [[800, 'reset', -300], 'pro 500/0/0', 1_350],
  [[800, -900], 'pro -100/0/0', 1_150],
  [[1_030, -40], 'pro 990/0/0', 60],
  [[1_020, 'reset', 300, -20], 'pro 1280/0/20', 750],
  // A reset doesn't free the overage.
  [[1_050, 'reset'], 'pro 1000/0/50', 1_000],
  [[1_050, 'reset', 'reset', 1_000], 'pro 2000/0/50', 0],
  // Nor does it take away what a refund has freed.
  [[800, 'reset', -300, 'reset', 1_350], 'pro 1800/0/50', 0],
] as const)
  for (const refund of ['an addition', 'a hold'])
    test(`a refund by ${refund} undoes the latest charges: ${steps.join(', ')}`, (t) => {
      const customer = new Customer();
      customer.assign({ plan: 'pro' });
      for (const step of steps)
        if (step === 'reset') customer.send(DELETE);
        else if (step > 0 || refund === 'an addition') t.is(customer.add(step), 'counted');
        else for (const operation of [hold('h', BigInt(step)), commit('h')]) customer.send(operation);
      t.deepEqual([customer.lines, customer.left], [[line], left]);
    });

test('the proposer never saturates an amount into a larger one, or one of the opposite sign', (t) => {
  const customer = new Customer();
  customer.add(80);
  const saturate = (amount: bigint, min: bigint | null, max: bigint | null) =>
    customer.send({ ...add(amount), min, max, saturates: true });
  for (const amount of [-1n, 0n, 1n]) {
    saturate(amount, 0n, 10n);
    saturate(amount, 90n, null);
    t.deepEqual(customer.lines, ['free 80/0/0']);
  }
  saturate(50n, 90n, 95n);
  t.deepEqual(customer.lines, ['free 95/0/0']);
  saturate(-200n, 5n, 10n);
  t.deepEqual(customer.lines, ['free 5/0/0']);
});

test('a refund after a reset puts nothing over on a plan without overage', (t) => {
  const customer = new Customer();
  customer.grant('a', 5);
  customer.add(100);
  customer.send(DELETE);
  customer.add(-60);
  t.deepEqual(customer.lines, ['free 40/0/0']);
  t.is(customer.add(165), 'counted');
  t.deepEqual([customer.lines, customer.left], [['free 200/5/0'], 0]);
});

test('a refund goes back to the plan, the column and the grant that paid', (t) => {
  const customer = new Customer();
  customer.grant('soon', 30, customer.now + DAY);
  customer.grant('late', 30);
  customer.add(110);
  customer.assign({ plan: 'prepaid' });
  customer.add(40);
  customer.add(-55);
  t.deepEqual(customer.lines, ['free 95/0/0', 'prepaid 0/0/0']);
  t.is(customer.at('2030-01-20').left, 30);
});

test('a refund undoes all of the latest charge, however many grants paid for it', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/month');
  const grants = 2 * REFUNDABLE_RUNS;
  for (let at = 0; at < grants; at += 1) customer.grant(`${at}`, 1);
  customer.add(grants);
  customer.add(-grants);
  t.deepEqual([customer.lines, customer.left], [['default 0/0/0'], grants]);
});

for (const history of ['history: 3,', ''])
  test(`changes of zone grant no fresh quota ${history ? 'with' : 'without'} history`, (t) => {
    const customer = new Customer(`expire: never, ${history} ${WITHOUT_OVERAGE}`);
    for (const zone of ['UTC', 'Asia/Tokyo', 'Europe/Berlin', 'America/Los_Angeles']) {
      customer.assign({ zone });
      t.is(customer.add(100), zone === 'UTC' ? 'counted' : 'out of bounds');
    }
    t.is(customer.at('2030-02-01T01:00Z').add(100), 'counted');
    t.is(customer.at('2030-02-01T09:00Z').add(1), 'out of bounds');
    if (history) t.deepEqual(customer.periods, ['01-01T00..02-01T00', '02-01T00..03-01T08']);
  });

test('cycling through anchors resumes their periods', (t) => {
  const customer = new Customer();
  for (const expected of ['counted', 'out of bounds'])
    for (let anchor = 1; anchor <= 12; anchor += 1) {
      customer.assign({ anchor });
      t.is(customer.add(100), expected);
    }
  t.is(customer.lines.length, 12);
});

test('the allowance pays first, then the credits that expire first, then overage', (t) => {
  const customer = new Customer();
  customer.assign({ plan: 'pro' });
  customer.add(900);
  customer.grant('late', 5_000);
  customer.grant('soon', 30, 'period-end');
  t.is(customer.left, 5_180);
  customer.add(120);
  t.is(customer.revoke('soon'), 10n);
  t.is(customer.add(5_051), 'out of bounds');
  t.is(customer.add(5_050), 'counted');
  t.deepEqual(customer.lines, ['pro 1000/5020/50']);
});

test("a grant's ID counts once, and its revocation too", (t) => {
  const customer = new Customer();
  customer.grant('a', 10);
  customer.grant('b', 10);
  t.like(customer.at('2030-12-01').grant('a', 10, customer.now + DAY), { grant: { expires: NO_EXPIRY } });
  t.is(customer.grant('a', 11).type, 'grant mismatch');
  t.deepEqual([customer.revoke('a'), customer.revoke('a'), customer.revoke('c')], [10n, 10n, 0n]);
  t.like(customer.grant('c', 10), { type: 'counted', grant: { taken: 10n } });
  t.is(customer.grant('d', 10, customer.now).type, 'grant expired');
  t.is(customer.left, 110);
});

test('a revocation is a total, and takes only what is left of its own grant', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/month');
  customer.grant('a', 1_000);
  customer.grant('b', 5_000);
  t.deepEqual(
    [300n, 100n, 300n, 400n].map((total) => customer.revoke('a', total)),
    [300n, 300n, 300n, 400n],
  );
  customer.add(599);
  t.deepEqual([customer.revoke('a'), customer.left], [401n, 5_000]);
  customer.add(-599);
  t.is(customer.left, 5_000, 'a refund brings back nothing that was revoked');
  t.is(customer.revoke('a'), 1_000n);
});

test('a revocation can be repeated after an import has undone it', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/month');
  customer.grant('a', 1_000);
  customer.add(100);
  const value = valueIn(customer.state);
  customer.revoke('a');
  customer.send({ type: 'restore', value, overwrite: true });
  t.deepEqual([customer.left, customer.revoke('a'), customer.left], [900, 900n, 0]);
});

test('one grant too many is rejected, until another is spent or has expired', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/month');
  for (let day = 1; day <= MAX_GRANTS; day += 1) customer.grant(`${day}`, 1, customer.now + day * DAY);
  t.is(customer.grant('x', 1).type, 'too many grants');
  t.is(customer.at('2030-01-16').grant('x', 1).type, 'counted');
  t.is(customer.grant('y', 1).type, 'too many grants');
  customer.add(1);
  t.is(customer.grant('y', 1).type, 'counted');
});

test('a hold can use credits that expire while it is live, and nothing else can', (t) => {
  const customer = new Customer();
  customer.assign({ plan: 'prepaid' });
  customer.grant('a', 50, customer.now + HOUR);
  customer.send(hold('h', 30n, { ttl: DAY }));
  customer.now += 2 * HOUR;
  t.is(customer.add(1), 'out of bounds');
  customer.add(0);
  customer.send(commit('h'));
  t.deepEqual(customer.lines, ['prepaid 0/30/0']);
  t.is(customer.left, 0);
});

test('a write in the next period leaves the credits that a hold needs to stay within the overage', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/month, overage: 30').at(
    '2030-01-31T23:00Z',
  );
  customer.grant('a', 20);
  customer.send(hold('h', 45n, { ttl: DAY }));
  t.is(customer.at('2030-02-01T01:00Z').add(20), 'counted');
  customer.send(commit('h'));
  t.deepEqual(customer.lines, ['default 0/15/30', 'default 0/5/15']);
});

test("the reserved part is on the hold's line, and the rest is a write under the current plan", (t) => {
  const customer = new Customer();
  customer.send(hold('h', 10n));
  customer.assign({ plan: 'pro' });
  t.is(customer.send(commit('h', 500n)).type, 'counted');
  t.deepEqual(customer.lines, ['free 10/0/0', 'pro 490/0/0']);
});

for (const mode of ['enforce', 'soft'])
  test(`a block in ${mode} mode rejects new work, and bills what is already done`, (t) => {
    const customer = new Customer(`expire: never, mode: ${mode}, history: 3, ${PLANS}`);
    customer.send(hold('expired', 1n, { ttl: 1_000 }));
    customer.send(hold('live', 5n));
    customer.now += 5_000;
    customer.assign({ blocked: true });
    for (const operation of [hold('new', 1n), resize('live', 6n, 1), commit('expired', 1_000_000n)])
      t.is(customer.send(operation).type, 'blocked');
    t.is(customer.send(commit('live')).type, 'counted');
    t.is(customer.send(commit('expired', 2n, true)).type, 'counted');
    t.like(
      customer.send(add(1n)),
      mode === 'soft' ? { notices: { isOverLimit: true } } : { type: 'blocked' },
    );
    t.deepEqual(customer.lines, [`free ${mode === 'soft' ? 8 : 7}/0/0`]);
  });

test('a period is kept for its retention after a hold has let it become final', (t) => {
  const customer = new Customer('expire: 1s, history: 1, limit: 1000/day').at('2030-01-15T23:59Z');
  customer.add(900);
  customer.send(hold('h', 1n, { ttl: DAY }));
  customer.at('2030-01-17T23:59Z');
  t.like(usageOf(customer.state, customer.now), [{ used: 900n, isFinal: true }]);
  t.true((deadAt(customer.state) as number) > customer.now);
});

test('neither a TTL nor a purge removes credits', (t) => {
  const customer = new Customer('expire: 1s, history: 1, limit: 10/hour');
  customer.add(1);
  customer.grant('a', 7, Date.parse('2031-01-01'));
  t.is(customer.at('2030-06-01').left, 17);
  t.true((deadAt(customer.state) as number) > Date.parse('2031-01-01'));
  customer.grant('b', 1);
  t.is(deadAt(customer.state), null);
});

test('the cap on closed periods drops none with lines', (t) => {
  const customer = new Customer('expire: never, history: 36, limit: [10/hour, 1000/day]');
  for (let hour = 0; hour < 30 * 24; hour += 3, customer.now += 3 * HOUR) {
    customer.send(hold(`${hour}`, 1n));
    customer.send(commit(`${hour}`));
  }
  t.is(customer.lines.filter((line) => line.startsWith('default')).length, 30);
});

test('plans beyond MAX_LINES share the last line, which is reported', (t) => {
  const plans = Array.from({ length: MAX_LINES + 1 }, (_, at) => `p${at}: {}`);
  const customer = new Customer(`expire: never, history: 1, limit: 100/month, plans: { ${plans} }`);
  const reported: string[] = [];
  Object.assign(customer.rows, { report: (_: string, { plan }: { plan: string }) => reported.push(plan) });
  for (const at of plans.keys()) {
    customer.assign({ plan: `p${at}` });
    customer.add(1);
  }
  t.deepEqual(customer.lines.slice(-2), ['p14 1/0/0', 'p15 2/0/0']);
  t.deepEqual(reported, ['p16']);
});

function withoutLedgers(state: Customer['state']): Customer['state'] {
  return { ...state, meters: state.meters.map(({ ledger: _, ...meter }) => meter) };
}

test('usage from before history counts against the allowance, and is on no line', (t) => {
  const customer = new Customer(`expire: 1s, ${WITHOUT_OVERAGE}`);
  customer.add(50);
  customer.send(hold('h', 20n));
  customer.policy = policyWith(`expire: 1s, history: 3, ${PLANS}`);
  customer.add(5);
  customer.send(commit('h'));
  t.is(customer.left, 25);
  t.deepEqual([customer.at('2030-02-02').lines, customer.periods], [['free 5/0/0'], ['01-01T00..02-01T00']]);
});

test('usage after history is turned off is on no line either', (t) => {
  const customer = new Customer();
  customer.add(10);
  customer.policy = policyWith(`expire: never, ${WITHOUT_OVERAGE}`);
  customer.add(30);
  t.deepEqual([customer.lines, customer.left], [['free 10/0/0'], 60]);
});

test('an anchor that gives the same end continues the open period, and any other starts one', (t) => {
  const customer = new Customer().at('2030-01-15T18:30Z');
  for (const [anchor, verdict] of [
    ['2030-01-15T18:30:00Z', 'counted'],
    ['2029-11-15T18:30:00Z', 'out of bounds'],
    ['2031-03-15T18:30:00Z', 'out of bounds'],
    ['2030-01-15T18:00:00Z', 'counted'],
  ]) {
    customer.assign({ anchor });
    t.is(customer.add(100), verdict as string, anchor);
  }
});

test('an anchor that gives the same period continues it, even at a node whose clock is still in the previous one', (t) => {
  const customer = new Customer().at('2030-02-01T00:00:00.100Z');
  customer.assign({ anchor: '2030-01-01T00:00:00Z' });
  t.is(customer.add(100), 'counted');
  customer.assign({});
  t.is(customer.at('2030-01-31T23:59:59.900Z').add(1), 'out of bounds');
});

test('months count from the anchor itself, in UTC', (t) => {
  const customer = new Customer();
  customer.assign({ anchor: '2030-01-31T18:30:00Z', zone: 'Asia/Tokyo' });
  for (const time of ['2030-02-01', '2030-03-01', '2030-04-01']) customer.at(time).add(1);
  t.deepEqual(customer.periods, ['01-31T18..02-28T18', '02-28T18..03-31T18', '03-31T18..04-30T18']);
});

test('a backup has lines and credits', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: [500/day, 100/month], overage: unlimited');
  customer.grant('a', 50);
  customer.grant('b', 5_000, customer.now + DAY);
  customer.add(200);
  customer.send(DELETE);
  customer.add(-3);
  const record = CounterRecord.parse(JSON.parse(JSON.stringify(recordOf('apples', customer.state))));
  t.deepEqual(restoredValue(record), valueIn(customer.state));
});

test('a line costs at most 16 bytes per period, and its label is stored once', (t) => {
  const customer = new Customer(
    'expire: never, history: 36, default: enterprise, plans: { enterprise: { limit: 1000000000/month } }',
  );
  for (let month = 0; month < 30; month += 1, customer.now += 31 * DAY) customer.add(999_999_999);
  const state = { ...customer.state, batches: [] };
  const [before, after] = [encodeState(withoutLedgers(state)).length, encodeState(state).length];
  t.log(`${before} and ${after} bytes`);
  t.true(after - before <= 16 * 30 + 'enterprise'.length);
});

test('a write under a longer history extends the closed periods, and one under a shorter history leaves them', (t) => {
  const withHistory = (periods: number) => policyWith(`expire: never, history: ${periods}, ${PLANS}`);
  const customer = new Customer();
  customer.policy = withHistory(1);
  customer.add(10);
  customer.at('2030-02-10').policy = withHistory(12);
  customer.add(5);
  customer.policy = withHistory(1);
  customer.add(0);
  t.deepEqual(customer.at('2030-12-31').lines, ['free 10/0/0']);
  t.deepEqual(customer.at('2031-04-01').lines, []);
});

test("a final row that overlaps another unit's lines gets no plan later", (t) => {
  const monthly = policyWith('expire: never, history: 36, limit: 1000/month');
  const customer = new Customer('expire: never, history: 36, limit: 100/day');
  customer.add(10);
  customer.policy = undefined;
  customer.send({ ...add(50n), limits: monthly.resolve('', customer.now).bounds.limits });
  const rows = ['default 10/0/0', 'null 50/0/0'];
  t.deepEqual(customer.at('2030-02-02').lines, rows);
  customer.policy = monthly;
  customer.add(1);
  t.deepEqual(customer.lines, [...rows, 'default 1/0/0']);
});

test('a hold that outlives a fixed TTL can still use the credits that it was placed with', (t) => {
  const customer = new Customer();
  const { policy, now } = customer;
  customer.add(0);
  customer.grant('gift', 50, now + HOUR);
  customer.send(hold('job', 130n, { ttl: DAY }));
  customer.policy = undefined;
  customer.send({ type: 'expire', expiry: { type: 'in', time: 1_000, keepsFirst: false }, only: [] });
  Object.assign(customer, { policy, now: now + 2 * HOUR });
  t.like(customer.send(commit('job')), { type: 'counted', value: { total: 130n } });
  t.deepEqual(customer.lines, ['free 100/30/0']);
});

test('a hold that outlives a fixed TTL still reserves its credits', (t) => {
  const customer = new Customer();
  customer.assign({ plan: 'prepaid' });
  customer.add(0);
  customer.grant('gift', 50);
  customer.send(hold('job', 50n, { ttl: DAY }));
  expireWithoutPolicy(customer);
  const verdict = customer.add(50);
  customer.send(commit('job'));
  t.deepEqual([verdict, customer.lines], ['out of bounds', ['prepaid 0/50/0']]);
});

/** Lets the counter expire, by a TTL that only a node without the policy accepts. */
function expireWithoutPolicy(customer: Customer): void {
  const { policy, now } = customer;
  customer.policy = undefined;
  customer.send({ type: 'expire', expiry: { type: 'in', time: 1_000, keepsFirst: false }, only: [] });
  Object.assign(customer, { policy, now: now + HOUR });
}

test('holds from before and after a fixed TTL both reserve credits', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/month');
  const { policy } = customer;
  customer.add(0);
  customer.grant('gift', 80);
  customer.send(hold('before', 50n, { ttl: DAY }));
  expireWithoutPolicy(customer);
  customer.policy = undefined;
  customer.send(hold('after', 30n));
  customer.policy = policy;
  t.is(customer.add(1), 'out of bounds');
});

test('a hold from before the policy reserves its credits after a fixed TTL, although no period has lines', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/month');
  const { policy } = customer;
  customer.policy = undefined;
  customer.add(0);
  t.is(customer.grant('gift', 80).type, 'counted');
  customer.send(hold('job', 50n, { ttl: DAY }));
  expireWithoutPolicy(customer);
  customer.policy = policy;
  t.deepEqual([customer.add(31), customer.add(30)], ['out of bounds', 'counted']);
});

test('after a fixed TTL, a stored response leaves out the credits that a hold reserves', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/day');
  customer.add(0);
  customer.grant('gift', 80);
  customer.send(hold('job', 50n, { ttl: DAY }));
  expireWithoutPolicy(customer);
  const { value } = customer.send(keyed(add(40n), 'key'));
  const { bounds } = (customer.policy as Policy).resolve('', customer.now);
  t.is(remainingIn(quotasOf(bounds, value, customer.now)[0] as Quota), 30n);
});

test('a hold in the periods of two billing units reserves its credits once', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: [1000/day, 0/month]');
  customer.grant('gift', 80);
  customer.send(hold('job', 10n));
  customer.policy = policyWith('expire: never, history: 3, limit: 0/day');
  t.deepEqual([customer.add(71), customer.add(70)], ['out of bounds', 'counted']);
});

test("a higher overage in the next period doesn't cost an earlier hold its credits", (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/month').at('2030-01-31T23:00Z');
  customer.grant('gift', 80);
  customer.send(hold('january', 60n, { ttl: DAY }));
  customer.at('2030-02-01T01:00Z').send(hold('february', 20n));
  customer.policy = policyWith('expire: never, history: 3, limit: 0/month, overage: 50');
  t.is(customer.add(50), 'counted');
  for (const id of ['january', 'february']) customer.send(commit(id));
  t.deepEqual(customer.lines, ['default 0/60/0', 'default 0/20/50']);
});

test('a hold stays within its overage after history is turned off and the limit is raised', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 100/month');
  customer.send(hold('job', 60n));
  customer.policy = policyWith('expire: never, limit: 1000/month');
  customer.add(500);
  customer.send(commit('job'));
  t.deepEqual(customer.lines, ['default 60/0/0']);
});

test('a hold from after a change of the billing unit is never free', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 1000/year');
  customer.add(1);
  customer.policy = policyWith('expire: never, history: 3, limit: 0/month');
  customer.grant('top-up', 100);
  customer.send(hold('job', 100n));
  customer.revoke('top-up');
  customer.send(commit('job'));
  t.deepEqual(customer.lines.toSorted(), ['default 0/0/100', 'default 1/0/0']);
});

test("a negative hold after a downgrade doesn't cost an earlier hold its credits", (t) => {
  const prepaid = 'expire: never, history: 3, limit: 0/month';
  const customer = new Customer(prepaid).at('2030-01-31T23:00Z');
  customer.grant('gift', 80);
  customer.send(hold('january', 60n, { ttl: DAY }));
  customer.policy = policyWith(`${prepaid}, overage: 50`);
  customer.at('2030-02-01T01:00Z').send(hold('february', 70n));
  customer.policy = policyWith(prepaid);
  t.is(customer.send(hold('refund', -1n)).type, 'counted');
  for (const id of ['january', 'february']) customer.send(commit(id));
  t.deepEqual(customer.lines, ['default 0/60/0', 'default 0/20/50']);
});

for (const [when, early] of [
  ['before', 0],
  ['after', 60],
] as const)
  test(`history that is turned on ${when} the first write in a new zone's period continues that period`, (t) => {
    const customer = new Customer(`expire: never, ${WITHOUT_OVERAGE}`);
    customer.assign({ zone: 'Asia/Tokyo' });
    customer.add(10);
    customer.assign({ zone: 'UTC' });
    // January has ended in Tokyo, but not in UTC.
    customer.at('2030-01-31T16:00Z');
    if (early > 0) customer.add(early);
    customer.policy = policyWith(`expire: never, history: 3, ${PLANS}`);
    const verdicts = [customer.add(100 - early), customer.add(1), customer.at('2030-02-02').add(1)];
    t.deepEqual(verdicts, ['counted', 'out of bounds', 'out of bounds']);
    t.deepEqual(customer.lines, [`free ${100 - early}/0/0`]);
    t.deepEqual(customer.periods, [`01-31T${early > 0 ? 16 : 15}..03-01T00`]);
  });

test('a period that is no longer of the billing unit sets no credits aside for new holds', (t) => {
  const customer = new Customer('expire: never, history: 3, limit: 0/day, overage: 10').at(
    '2030-01-31T23:00Z',
  );
  customer.send(hold('first', 10n));
  customer.send(commit('first'));
  customer.policy = policyWith('expire: never, history: 3, limit: [900/day, 0/month], overage: 50');
  customer.grant('gift', 40);
  customer.send(hold('job', 40n, { ttl: DAY }));
  customer.at('2030-02-01T01:00Z').add(30);
  t.is(customer.lines.at(-1), 'default 0/30/0');
});

test('a hold that only soft mode admitted is over, even after history is turned off', (t) => {
  const customer = new Customer('expire: never, mode: soft, history: 3, limit: 100/month');
  customer.send(hold('job', 130n));
  customer.policy = policyWith('expire: never, mode: soft, limit: 100/month');
  customer.send(commit('job'));
  t.deepEqual(customer.lines, ['default 100/0/30']);
});
