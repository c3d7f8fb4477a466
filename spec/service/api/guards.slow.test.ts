/** Writes at a node whose policy file, state or clock differs from the cluster's. */
import test from 'ava';
import { boundsAt, UNBOUNDED } from '../../../src/counter/limits/bounds.ts';
import type { Limit } from '../../../src/counter/limits/meters.ts';
import type { Policy } from '../../../src/counter/limits/policy.ts';
import type { Operation } from '../../../src/counter/operation.ts';
import { plainAdd } from '../../../src/counter/ops/add.ts';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import { observed, type ScriptWrite } from '../../../src/counter/ops/if-unchanged.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { valueIn, zero } from '../../../src/counter/state/state.ts';
import type { Principal, Request, Result } from '../../../src/service/api/execute.ts';
import { parseSequence } from '../../../src/service/api/keys.ts';
import type { Intercept } from '../../app/node/test-service.ts';
import { assignmentOf } from '../../counter/policy/assigned.ts';
import { ApiCluster, all, COMMIT, keyed, keyOf, onHold, part, place } from './cluster.ts';

const FILE = `policies:
  paid: { prefix: "paid:", expire: never, plans: { free: { max: 9 }, pro: { max: 99 } } }
  billed: { prefix: "billed:", expire: never, limit: 9/month, rate: 9/1d, history: 3 }
`;
const POLICIES = parsePolicies(FILE);
const [ADD_ONLY, ASSIGN] = [false, true].map((may) => ({ name: 'shop', may: () => may }));
const SET = { type: 'set', total: 0n, expiry: null, only: [] } as const;
const EXPIRE = { type: 'expire', expiry: { type: 'in', time: 1, keepsFirst: false }, only: [] } as const;
const WINDOW = { expiry: { type: 'lifetime', time: 1 } } as const;

const write = (counter: string, ...operations: Operation[]) =>
  ({ type: 'operations', counter, operations }) as const;
const assign = (counter: string, plan?: string) =>
  write(counter, {
    type: 'assign',
    assignment: plan ? assignmentOf(POLICIES.match(counter), { plan }) : '',
  });

function textOf(result: Result): string {
  if (result.type === 'unavailable') return result.policyError ?? result.type;
  if (result.type === 'none') return result.cause.result.type;
  if (result.type !== 'applied') return result.type;
  return result.replies.map((reply) => (reply.type === 'applied' ? reply.result.type : reply.error)).join();
}

/** Node a has the policies, and c has none. */
function setUp(intercept?: Intercept) {
  const api = new ApiCluster();
  api.cluster.setTime(Date.UTC(2027, 0, 15));
  const [a, c] = [api.serviceAt('a'), api.serviceAt('c', intercept && { intercept })];
  a.policies = POLICIES;
  const events: string[] = [];
  const logged = api.serviceAt('c', { serviceLog: (_, event) => events.push(event) }).execute;
  const atC = (request: Request, principal?: Principal) =>
    textOf(c.run(request, (one, done) => c.execute(one, done, principal)));
  /** Sends requests that c doesn't hear of. */
  const behindC = (...requests: Request[]) => {
    api.cluster.isLost = (_, to) => to === 'c';
    for (const request of requests) a.run(request);
    api.cluster.isLost = () => false;
  };
  const stateOf = (counter: string) => api.cluster.testNode('a').core.peek(counter) ?? zero;
  const script = (counter: string, ...writes: ScriptWrite[]) =>
    write(counter, { type: 'if-unchanged', expected: observed(stateOf(counter)), writes, reserves: false });
  return { api, a, c, atC, behindC, stateOf, script, events, logged };
}

type Site = ReturnType<typeof setUp>;

const LOWERING: Readonly<Record<string, (name: string, site: Site) => Request>> = {
  delete: (name) => write(name, DELETE),
  'keyed delete': (name) => keyed(name, DELETE, keyOf('k')),
  transaction: (name) => write(name, plainAdd(1n), SET),
  TTL: (name) => write(name, EXPIRE),
  window: (name) => write(name, { ...plainAdd(1n), ...WINDOW }),
  refund: (name) => write(name, plainAdd(-1n)),
  saturation: (name) => write(name, { ...plainAdd(1n), max: 0n, saturates: true }),
  script: (name, { script }) => script(name, DELETE),
  'negative hold': (name) => onHold(name, 'h', place(-1n)),
  'negative commit': (name) => onHold(name, 'refund', { ...COMMIT, amount: -5n }),
  'negative part': (name) => all('k', part('other', 1n), part(name, -1n)),
  'part with a window': (name) => all('k', part('other', 1n), part(name, 1n, WINDOW)),
};

for (const [what, name] of [
  ['an assignment', 'paid:a'],
  ['history', 'billed:a'],
] as const) {
  test(`a node without the policy protects a counter with ${what}, even if it has missed that`, (t) => {
    for (const [kind, requestFor] of Object.entries(LOWERING)) {
      for (const isStale of [true, false]) {
        const site = setUp();
        const { api, atC, behindC, stateOf } = site;
        if (name === 'paid:a') behindC(assign(name, 'free'));
        behindC(write(name, plainAdd(5n)), onHold(name, 'refund', place(-1n)));
        if (!isStale) api.cluster.settle();
        t.is(api.cluster.testNode('c').core.peek(name)?.exists, !isStale);
        const before = valueIn(stateOf(name));
        t.is(atC(requestFor(name, site), ADD_ONLY), 'forbidden', kind);
        t.deepEqual([stateOf(name).total, stateOf(name).ttl], [before.total, before.ttl], kind);
        t.deepEqual(api.counters(name, 'other'), ['5+-1', '0+0'], kind);
        if (!kind.includes('part')) t.regex(atC(requestFor(name, site), ASSIGN), /^counted/, kind);
      }
    }
  });
}

test('a counter is not protected before it is assigned, or once its assignment is cleared', (t) => {
  const { api, a, atC, behindC } = setUp();
  const first = keyed('paid:a', DELETE, keyOf('k'));
  t.is(atC(first, ADD_ONLY), 'counted');
  a.run(assign('paid:a', 'free'));
  a.run(write('paid:a', plainAdd(5n)));
  api.cluster.settle();
  t.is(atC(first, ADD_ONLY), 'counted');
  t.deepEqual(api.counters('paid:a'), ['5+0']);
  behindC(assign('paid:a'));
  t.is(atC(write('paid:a', DELETE), ADD_ONLY), 'counted');
  t.deepEqual(api.counters('paid:a'), ['0+0']);
});

test('a counter is protected from the same turn in which an import or a write protects it', (t) => {
  const { api, c, stateOf } = setUp();
  const value = { ...valueIn(zero), total: 5n, exists: true };
  const { limits } = (POLICIES.match('billed:') as Policy).resolve('', c.now).bounds;
  for (const request of [
    write('paid:a', { type: 'restore', value, overwrite: true, assignment: 'pro' }),
    write('billed:a', { ...plainAdd(5n), limits }),
  ]) {
    c.execute(request, () => {});
    c.execute(keyed(request.counter, DELETE, keyOf('k')), () => {}, ADD_ONLY);
    api.cluster.settle();
    t.is(stateOf(request.counter).total, 5n);
  }
});

test('a node without the policy audits the changes to a protected counter, and to no other', (t) => {
  const { c, behindC, script, events, logged } = setUp();
  behindC(assign('paid:a', 'free'), write('billed:a', plainAdd(1n)));
  c.run(keyed('billed:a', DELETE, keyOf('k')), logged);
  for (const name of ['paid:a', 'other']) {
    c.run(write(name, SET, plainAdd(-1n), { ...EXPIRE, expiry: { type: 'never' } }), logged);
    c.run(script(name, DELETE), logged);
  }
  t.deepEqual(events, ['counter deleted', 'counter set', 'TTL changed', 'counter deleted']);
});

test("without assign, the parameters of a write don't weaken the limits of an assigned counter", (t) => {
  const { a, atC, behindC, stateOf } = setUp();
  const name = 'billed:a';
  behindC(assign(name, 'default'), write(name, plainAdd(5n)));
  const limitsOf = () => stateOf(name).meters.map(({ id, count, history }) => [id, count, history?.periods]);
  const before = limitsOf();
  const add = (...limits: Limit[]) =>
    atC(write(name, { ...plainAdd(0n), limits, expiry: { type: 'idle', time: 1 } }), ADD_ONLY);
  const { limits } = (POLICIES.match(name) as Policy).resolve('', a.now).bounds;
  const weaker = limits.map((one) => (one.type === 'bucket' ? { ...one, count: 999n } : one));
  t.is(add(...weaker), 'counted');
  t.deepEqual([limitsOf(), stateOf(name).ttl], [before, null]);
  const outcomes = [1, 2, 3, 1].map((years) => add({ type: 'window', max: 1n, length: years * 3e10 }));
  t.deepEqual(outcomes, ['counted', 'counted', 'too many windows', 'counted']);
});

test('without assign, new windows push out neither the usage nor the history of a counter on the default plan', (t) => {
  const { a, atC, behindC, stateOf } = setUp();
  const name = 'billed:a';
  behindC(write(name, plainAdd(5n)));
  const add = (...limits: Limit[]) => atC(write(name, { ...plainAdd(0n), limits }), ADD_ONLY);
  const { limits } = (POLICIES.match(name) as Policy).resolve('', a.now).bounds;
  for (let years = 1; years <= 8; years += 1) add({ type: 'window', max: 1n, length: years * 3e10 });
  const month = stateOf(name).meters.find(({ type }) => type === 'calendar');
  t.like(month, { used: 5n, history: { periods: 4, status: 'open' } });
  // Its own callers may be the ones that set its limits.
  add(...limits.map((one) => (one.type === 'bucket' ? { ...one, count: 999n } : one)));
  t.is(stateOf(name).meters.find(({ type }) => type === 'bucket')?.count, 999n);
});

test('a hold that was placed without assign before a counter was protected does not reset it', (t) => {
  const windows = (from: number) =>
    [1, 2, 3, 4].map((at): Limit => ({ type: 'window', max: 9n, length: (from + at) * 3e10 }));
  const cases = [
    ['paid:a', [WINDOW]],
    ['paid:a', [{ expiry: { type: 'idle', time: 1 } }]],
    ['billed:a', [WINDOW]],
    ['billed:a', [{ limits: windows(0) }, { limits: windows(4) }]],
  ] as const;
  for (const [name, holds] of cases) {
    for (const use of [
      { ...COMMIT, amount: 2n, force: true },
      { ...UNBOUNDED, type: 'resize-hold', amount: 2n, revision: 1 },
    ] as const) {
      const { api, a, atC, stateOf } = setUp();
      for (const [id, bounds] of holds.entries())
        t.is(atC(onHold(name, `h${id}`, { ...place(1n), ...bounds }), ADD_ONLY), 'counted');
      if (name === 'paid:a') a.run(assign(name, 'free'));
      a.run(write(name, plainAdd(5n)));
      for (const id of holds.keys()) atC(onHold(name, `h${id}`, use), ADD_ONLY);
      api.cluster.settle();
      const { ttl, meters } = stateOf(name);
      t.deepEqual([ttl, meters.filter(({ history }) => history?.status === 'cut')], [null, []]);
    }
  }
});

test('an all-or-nothing request keeps its key at a node that lacks the plan', (t) => {
  const { api, a, c, atC } = setUp();
  c.policies = parsePolicies(FILE.replace('pro:', 'team:'));
  a.run(assign('paid:a', 'pro'));
  api.cluster.settle();
  const request = all('k', part('other', 1n), part('paid:a', 1n));
  t.deepEqual([atC(request), textOf(a.run(request)), atC(request)], ['plan-unknown', 'all', 'all']);
  t.deepEqual(api.counters('other', 'paid:a'), ['1+0', '1+0']);
});

test('an all-or-nothing request says that it is aborted if its node has also missed the change to that plan', (t) => {
  const { api, a, c, atC, behindC } = setUp();
  c.policies = parsePolicies(FILE.replace('pro:', 'team:'));
  a.run(assign('paid:a', 'free'));
  api.cluster.settle();
  behindC(assign('paid:a', 'pro'));
  const request = (key: string) => all(key, part('other', 1n), part('paid:a', 1n));
  t.like(c.run(request('k')), { type: 'none', isFinal: true, cause: { result: { type: 'plan unknown' } } });
  t.deepEqual([textOf(a.run(request('k'))), atC(request('k'))], ['hold ended', 'hold ended']);
  t.deepEqual(api.counters('other', 'paid:a'), ['0+0', '0+0']);
  t.is(textOf(a.run(request('next'))), 'all');
});

test('an all-or-nothing request under a policy takes two rounds, and no read', (t) => {
  const sent: string[] = [];
  const { api, a, c, atC } = setUp(({ request, proceed }) => {
    if (request.type === 'operations') sent.push(...request.operations.map(({ type }) => type));
    proceed();
  });
  c.policies = POLICIES;
  for (const name of ['paid:a', 'paid:b']) a.run(assign(name, 'free'));
  api.cluster.settle();
  t.is(atC(all('k', part('paid:a', 1n), part('paid:b', 1n))), 'all');
  t.deepEqual(sent, ['hold', 'hold', 'commit-hold', 'commit-hold']);
});

test('period-ended uses up no key, sequence or hold ID', (t) => {
  const { a, atC } = setUp();
  const hourly = { type: 'calendar', max: 9n, calendar: 'hour/1/UTC', ends: [1, 2] } as const;
  const time = a.now.toString(16).padStart(12, '0');
  const sequence = parseSequence(`${time.slice(0, 8)}-${time.slice(8)}-7000-8000-000000000000/1`, a.now);
  if (typeof sequence === 'string') throw new Error(sequence);
  const requests = (bounds: typeof UNBOUNDED) => [
    keyed('key', { ...plainAdd(1n), ...bounds }, keyOf('k')),
    keyed('sequence', { ...plainAdd(1n), ...bounds }, sequence),
    onHold('hold', 'h', { ...bounds, type: 'resize-hold', amount: 2n, revision: 1 }),
    all('k', part('one', 1n, bounds), part('two', 1n, bounds)),
  ];
  atC(onHold('hold', 'h', place(1n)));
  const stale = { ...UNBOUNDED, limits: [hourly], expiry: { type: 'never' } } as const;
  const outcomes = [stale, boundsAt(stale, a.now)].map((bounds) => requests(bounds).map((one) => atC(one)));
  t.deepEqual(outcomes, [new Array(4).fill('unavailable'), ['counted', 'counted', 'counted', 'all']]);
});
