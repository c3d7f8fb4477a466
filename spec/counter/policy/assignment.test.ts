import test from 'ava';
import { subscriptionIn } from '../../../src/counter/policy/assignment.ts';
import { boundsJson } from '../../../src/counter/policy/bounds.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { type DefinedPolicy, MAX_CACHED_PLANS } from '../../../src/counter/policy/policies.ts';
import { InvalidBounds } from '../../../src/counter/policy/syntax.ts';
import { assignmentOf } from './assigned.ts';

const policies = parsePolicies(`policies:
  api:
    prefix: api
    expire: never
    plans:
      pro: { limit: [5/day, 100/month], rate: 1/1s }
      steady: { rate: 1/1s }
  soft: { prefix: soft, expire: never, mode: soft, limit: 1/day }`);
const [api, soft] = [policies.match('api') as DefinedPolicy, policies.match('soft') as DefinedPolicy];
const until = '2027-02-01T12:00:00Z';
const UNTIL = Date.parse(until);
const boundsAt = (json: unknown, now: number) =>
  boundsJson(api.resolve(assignmentOf(api, json), now).bounds, api.history);

test('after until, then applies whole, with the same cycle', (t) => {
  const json = {
    plan: 'pro',
    zone: 'Europe/Berlin',
    anchor: 15,
    limit: ['unlimited/month', '3/1m'],
    burst: 9,
    until,
    then: { plan: 'pro' },
  };
  const lasting = { zone: 'Europe/Berlin', anchor: ['15'], rate: '1/1s', expire: 'never' };
  const before = { ...lasting, limit: ['5/day', 'unlimited/month', '3/1m'], burst: '9' };
  t.deepEqual(boundsAt(json, UNTIL - 1), before);
  t.deepEqual(boundsAt(json, UNTIL), { ...lasting, limit: ['5/day', '100/month'] });
  t.deepEqual(boundsAt(json, UNTIL - 1), before);
  t.deepEqual(boundsAt({ ...json, then: { plan: 'steady' } }, UNTIL), { rate: '1/1s', expire: 'never' });
});

test('equal terms have the same assignment, which converts back to JSON', (t) => {
  const json = {
    plan: 'pro',
    max: '7',
    limit: ['1/1d', '2/day'],
    zone: 'Asia/Tokyo',
    anchor: 5,
    warn: '80%',
    until,
    then: { plan: 'steady' },
  };
  const other = {
    until: '2027-02-01T13:00:00.000+01:00',
    then: { plan: 'steady' },
    warn: [80],
    anchor: ['05'],
    zone: 'asia/tokyo',
    limit: ['02/day', '1/24h'],
    max: 7,
    plan: 'pro',
  };
  t.is(assignmentOf(api, other), assignmentOf(api, json));
  t.deepEqual(subscriptionIn(assignmentOf(api, other)), json);
  t.is(subscriptionIn(assignmentOf(soft, {})), null);
});

test('a size in effect is the largest of its own and the raises, and then the smallest of that and the caps', (t) => {
  const daily = (...overrides: object[]) => {
    const assignment = JSON.stringify({
      plan: 'pro',
      overrides: overrides.map((one, id) => ({ id, ...one })),
    });
    return [UNTIL - 1, UNTIL].map((now) => api.resolve(assignment, now).bounds.limits[0]?.max);
  };
  const raise = (size: number) => ({ raise: { limit: `${size}/day` }, until });
  t.deepEqual(daily(raise(9), raise(7)), [9n, 5n]);
  t.deepEqual(daily(raise(2)), [5n, 5n]);
  t.deepEqual(daily({ cap: { limit: '7/day' } }, raise(9), { cap: { limit: '8/day' } }), [7n, 5n]);
  t.deepEqual(daily({ raise: { limit: '9/1d' }, until }), [5n, 5n], 'another period');
});

test('a plan is valid from the previous until to the next', (t) => {
  const overrides = [{ id: 'a', blocked: true, until: new Date(UNTIL + 5).toISOString() }];
  const assignment = JSON.stringify({ plan: 'pro', until, then: { plan: 'steady' }, overrides });
  t.like(api.resolve(assignment, UNTIL - 1), { name: 'pro', since: 0, until: UNTIL });
  t.like(api.resolve(assignment, UNTIL), { name: 'steady', since: UNTIL, until: UNTIL + 5 });
  t.like(api.resolve(assignment, UNTIL + 5), { since: UNTIL + 5, until: Infinity });
});

test('the aliases of UTC share its window, in a file and in an assignment', (t) => {
  const limitsIn = (zone: string) => {
    const file = parsePolicies(`policies: { a: { prefix: a, expire: never, limit: 1/day, zone: ${zone} } }`);
    const plans = [file.match('a')?.resolve('', 0), soft.resolve(assignmentOf(soft, { zone }), 0)];
    return plans.map((plan) => plan?.bounds.limits);
  };
  const { limits } = soft.resolve('', 0).bounds;
  for (const alias of ['utc', 'UCT', 'Universal', 'Zulu', 'Greenwich', 'GMT', 'GMT0', 'GMT+0', 'GMT-0'])
    for (const zone of [alias, `Etc/${alias}`]) t.deepEqual(limitsIn(zone), [limits, limits], zone);
  for (const other of limitsIn('Etc/GMT+10')) t.notDeepEqual(other, limits);
});

test('an invalid assignment is rejected with the reason', (t) => {
  for (const [policy, json, message] of [
    [api, [], /must be a JSON object/],
    [api, {}, /must name its plan/],
    [api, { plan: 'gold' }, /^unknown plan "gold"; the policy api has pro, steady$/],
    [api, { plan: 'pro', limit: ['1/1s', '1/2s'] }, /at most 4 times together/],
    [soft, { limit: ['1/day', '2/day'] }, /different window/],
    [soft, { max: 1 }, /^max requires the mode enforce/],
    [soft, { history: 1 }, /cannot contain history/],
    [soft, { expire: '1s' }, /^unknown field "expire"/],
    [api, { plan: 'pro', until }, /^until requires then/],
    [api, { plan: 'pro', until, then: { max: 1 } }, /^then must name its plan/],
    [soft, { until, then: { zone: 'UTC' } }, /^then cannot contain zone/],
    [soft, { until: 'period-end', then: {} }, /has no history/],
    [soft, { then: {} }, /^then requires until/],
    [soft, { until, then: { until } }, /^then cannot contain until/],
    [soft, { until, then: 'free' }, /^then must be a JSON object/],
    [api, { plan: 'pro', until, then: { plan: 'gold' } }, /^unknown plan "gold"/],
    [soft, { revision: 0 }, /^revision must be/],
    [soft, { revision: '9007199254740992' }, /^revision must be/],
    [soft, { until: '2027-02-30T00:00:00Z', then: {} }, /^until must be/],
    [soft, { until: '2027-02-01T00:00:00', then: {} }, /^until must be/],
    [soft, { until: '9999-12-31T23:00:00-05:00', then: {} }, /^until must be/],
  ] as const)
    t.throws(() => assignmentOf(policy, json), { instanceOf: InvalidBounds, message });
});

test("an assignment that this node can't use never falls back to the default", (t) => {
  for (const assignment of [
    '{"plan":"gold"}',
    '{"limit":["1/1s","2/1s"]}',
    '{"until":"period-end","then":{}}',
    '{"zone":"Mars"}',
    '{"new":1}',
    '{',
    'null',
  ])
    t.is(soft.resolve(assignment, 0).bounds.mode, 'plan unknown', assignment);
  t.is(subscriptionIn('{'), null);
  t.like(api.resolve('', 0), { name: null, bounds: { mode: 'no plan' } });
});

test('a field of a subscription that has nothing to apply to is ignored, and the others stay', (t) => {
  const weekly = { limit: ['250/week'], anchor: ['wed'] };
  for (const [plan, subscription, bounds, ignored] of [
    ['limit: 250/week, anchor: wed', { anchor: 15 }, weekly, []],
    ['limit: 250/week', { anchor: [15, 'wed'], zone: 'Asia/Tokyo' }, { ...weekly, zone: 'Asia/Tokyo' }, []],
    ['limit: 9/1h', { zone: 'Asia/Tokyo', burst: 5 }, { limit: ['9/1h'] }, ['burst']],
    ['rate: 9/1s', { warn: 80, burst: 5 }, { rate: '9/1s', burst: '5' }, ['warn']],
    ['limit: 9/1h, mode: soft', { max: 5 }, { limit: ['9/1h'] }, ['max']],
    ['limit: 9/1h', { overage: 5 }, { limit: ['9/1h'] }, ['overage']],
    [
      'limit: [1/1s, 2/1m, 3/1h]',
      { limit: ['7/1m', '8/week', '9/month'], anchor: 'wed' },
      { limit: ['1/1s', '7/1m', '3/1h', '9/month'] },
      ['limit'],
    ],
    [
      'limit: [1/1s, 2/1m, 3/1h, 4/1d]',
      { rate: '1/1s', burst: 2 },
      { limit: ['1/1s', '2/1m', '3/1h', '4/1d'] },
      ['rate', 'burst'],
    ],
    ['rate: 9/1s', { limit: '5/month', anchor: 2 }, { limit: ['5/month'], anchor: ['2'], rate: '9/1s' }, []],
  ] as const) {
    const policy = parsePolicies(`policies: { a: { prefix: a, expire: never, ${plan} } }`).match('a');
    const resolved = policy?.resolve(JSON.stringify(subscription), 0).bounds;
    t.deepEqual<unknown, unknown>(
      resolved && boundsJson(resolved, policy?.history),
      { ...bounds, expire: 'never' },
      plan,
    );
    t.like(policy?.effectOf({ subscription, overrides: [] }, 0), { ignored }, plan);
  }
});

test('a plan is cached until its period ends, within one budget for all policies', (t) => {
  const day = 86_400_000;
  t.is(soft.resolve('', 0), soft.resolve('', day - 1));
  const next = soft.resolve('', day);
  t.like(next.bounds.limits[0], { ends: [2 * day, 3 * day] });
  for (let max = 0; max <= MAX_CACHED_PLANS; max += 1) api.resolve(`{"plan":"steady","max":${max}}`, 0);
  t.not(soft.resolve('', day), next);
});
