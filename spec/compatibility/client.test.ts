/** Runs every method of the 1.1.0 client, from the git history, against three current nodes. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type * as Client from '../../client/src/quorate.ts';
import { checkOut, hasCommit } from '../check-out.ts';
import { eventually, ProcessCluster, toleratePauses } from '../cluster/processes.ts';

const V1_1_0 = '795c081e';

const POLICIES = `policies:
  api:
    prefix: "api:"
    expire: never
    history: 3
    plans: { free: { limit: 10/year, warn: 80% }, pro: { limit: 100/year } }
`;

interface Context {
  /** The old client's exports. The current types include them, as interfaces.test.ts checks. */
  readonly old: typeof Client;
  readonly load: (module: string) => ReturnType<typeof importFrom>;
  readonly quorate: Client.Quorate;
  /** Makes the names of each round unique. */
  readonly prefix: string;
  readonly url: string;
}

const importFrom = (root: string, module: string) => import(join(root, 'client/src', `${module}.ts`));

async function counters(t: ExecutionContext, { old, quorate, prefix }: Context): Promise<void> {
  const name = `${prefix}café`;
  const added = await Promise.all([1, 1, 1].map((amount) => quorate.add(name, amount)));
  t.deepEqual(added.map(({ value }) => value).sort(), [1n, 2n, 3n]);
  t.like(await quorate.add(name, 9, { max: 5, saturate: true }), { value: 5n, applied: 2n, remaining: 0n });
  const full = await t.throwsAsync(quorate.add(name, 1, { max: 5 }), { instanceOf: old.OutOfBounds });
  t.like(full, { code: 'out-of-bounds', counter: name, value: 5n });
  const keyed = { key: 'order', retention: '1h' };
  t.like(await quorate.add(name, 2, keyed), { value: 7n });
  t.like(await quorate.add(name, 2, keyed), { value: 7n, replayed: true });
  await t.throwsAsync(quorate.add(name, 3, keyed), { instanceOf: old.Mismatch, code: 'key-reused' });
  t.like(await quorate.add(name, -1, { min: 0, key: null }), { value: 6n });
  t.like(await quorate.set(name, 10n ** 25n, { ttl: '1h' }), { value: 10n ** 25n });
  t.true(Number((await quorate.get(name))?.ttlMs) > 0);
  await eventually('a local read is current', async () => (await quorate.value(name)) === 10n ** 25n || null);
  t.is(await quorate.reset(name), 10n ** 25n);
  t.deepEqual([await quorate.delete(name), await quorate.get(name)], [false, null]);
  t.is(await quorate.consistentValue(name), 0n);
}

async function limits(t: ExecutionContext, { old, quorate, prefix }: Context): Promise<void> {
  const [user, org] = [`${prefix}user`, `${prefix}org`];
  const bounds = {
    limits: [{ max: 10, window: '1d' }],
    rate: { count: 1, period: '1h', burst: 20 },
  } as const;
  t.like(await quorate.add(user, 4, bounds), { remaining: 6n, limits: [{ max: 10n }, { remaining: 16n }] });
  const both = (amount: number) =>
    quorate.addAll([
      { name: user, amount, ...bounds },
      { name: org, amount },
    ]);
  t.like(await both(2), [{ value: 6n }, { name: org, value: 2n }]);
  const rejected = await t.throwsAsync(both(5), { instanceOf: old.OutOfBounds, code: 'quota-exceeded' });
  t.true(Number(rejected.retryAfter) > 0);
  t.like(await quorate.quota(user, bounds), { value: 6n, remaining: 4n, limits: [{ used: 6n }] });
  t.is(await quorate.consistentValue(org), 2n);
}

async function holds(t: ExecutionContext, { old, quorate, prefix }: Context): Promise<void> {
  const [name, other] = [`${prefix}stock`, `${prefix}budget`];
  await quorate.set(name, 10);
  const hold = await quorate.hold(name, -2, { min: 0, id: 'cart', ttl: '1h' });
  t.like(await quorate.resize(hold, -3), { status: 'held', amount: -3n, revision: 1 });
  t.true(Number((await quorate.extend(hold, '2h')).expiresAt) > Number(hold.expiresAt));
  t.like(await quorate.available(name), { value: 10n, held: -3n, available: 7n });
  t.like(await Array.fromAsync(quorate.listHolds(name)), [{ id: 'cart', amount: -3n }]);
  t.like(await quorate.commit(hold, -1), { status: 'committed', value: 9n });
  await t.throwsAsync(quorate.void(hold), { instanceOf: old.HoldEnded });
  t.like(await quorate.getHold(hold), { status: 'committed' });
  t.is(await quorate.getHold({ name, id: 'missing' }), null);

  const charges = [
    { name, amount: 1 },
    { name: other, amount: 50 },
  ];
  for (const one of await quorate.holdAll(charges)) t.like(await quorate.void(one), { status: 'voided' });
  await quorate.withHold(other, 50, { max: 99 }, ({ report }) => report(20));
  await quorate.withHolds(charges, {}, ({ report }) => report(5, other));
  t.deepEqual([await quorate.consistentValue(name), await quorate.consistentValue(other)], [10n, 25n]);
}

async function streams(t: ExecutionContext, { quorate, prefix }: Context): Promise<void> {
  const name = `${prefix}list/a`;
  const [values, stock] = [quorate.watch(name), quorate.watchAvailable(name)];
  t.like([(await values.next()).value, (await stock.next()).value], [{ value: 0n }, { available: 0n }]);
  await quorate.add(name, 5);
  t.like((await values.next()).value, { value: 5n });
  await quorate.hold(name, -2, { min: 0, ttl: '1h' });
  for await (const { available } of stock) if (available === 3n) break;
  await values.return(undefined);

  await quorate.add(`${prefix}list/b`);
  const options = { prefix: `${prefix}list/` };
  const lists: [() => AsyncIterable<{ value: bigint; available?: bigint }>, string][] = [
    [() => quorate.list(options), '5,1'],
    [() => quorate.listAvailable(options), '3,1'],
  ];
  for (const [list, expected] of lists)
    await eventually(`a local list has ${expected}`, async () => {
      const amounts = await Array.fromAsync(list(), ({ value, available }) => available ?? value);
      return amounts.join() === expected || null;
    });
}

async function plans(t: ExecutionContext, { old, quorate, prefix, url }: Context): Promise<void> {
  const name = `api:${prefix}acme`;
  await t.throwsAsync(quorate.add(name), { instanceOf: old.NoPlan });
  await t.throwsAsync(quorate.setPlan(name, { plan: 'gold' }), { instanceOf: old.NotCounted });
  await quorate.setPlan(name, { plan: 'pro', limit: '500/year', until: new Date(Date.now() + 86_400_000) });
  t.deepEqual((await quorate.setPlan(name, { plan: 'free' })).assignment, { plan: 'free' }, 'it replaces');
  t.like(await quorate.add(name, 8), { plan: 'free', remaining: 2n, thresholds: [{ percent: 80 }] });
  t.like(await quorate.getPlan(name), { policy: 'api', mode: 'enforce', bounds: { limit: ['10/year'] } });
  t.like(await quorate.usage(name), { plan: 'free', periods: [{ unit: 'year', used: 8n, open: true }] });

  // A newer client sells credits, changes the plan and blocks the customer.
  const change = (method: string, path: string, body: string) =>
    fetch(`${url}/counter/${encodeURIComponent(name)}/${path}`, { method, body });
  await change('PUT', 'credits/paid', '{"amount": 5}');
  t.like(await quorate.add(name, 4), { value: 12n, remaining: 3n });
  await change('PATCH', 'plan', '{"plan": "pro"}');
  await quorate.add(name, 1);
  await change('PATCH', 'plan', '{"blocked": true}');
  await t.throwsAsync(quorate.add(name), { instanceOf: old.OutOfBounds, code: 'blocked' });
  await t.throwsAsync(quorate.hold(name, 1), { instanceOf: old.OutOfBounds, code: 'blocked' });
  const rows = await Array.fromAsync(
    quorate.usageReport({ prefix: name }),
    (row) => `${row.plan} ${row.used}`,
  );
  t.deepEqual(rows, ['free 12', 'pro 1']);
  t.like(await quorate.clearPlan(name), { plan: null, assignment: null });
}

async function adapters(t: ExecutionContext, { load, quorate, prefix }: Context): Promise<void> {
  const store = new (await load('express-rate-limit')).QuorateStore(quorate, { prefix });
  store.init({ windowMs: 3_600_000 });
  await store.increment('ann');
  t.like(await store.increment('ann'), { totalHits: 2 });
  await store.decrement('ann');
  t.like(await store.get('ann'), { totalHits: 1 });
  await store.resetKey('ann');
  t.is(await store.get('ann'), undefined);

  const { RateLimiterQuorate } = await load('rate-limiter-flexible');
  const limiter = new RateLimiterQuorate({
    storeClient: quorate,
    keyPrefix: prefix,
    points: 5,
    duration: 3_600,
  });
  t.like(await limiter.consume('bob', 2), { remainingPoints: 3, isFirstInDuration: true });
  t.like(await limiter.penalty('bob', 2), { remainingPoints: 1 });
  t.like(await limiter.reward('bob', 1), { remainingPoints: 2 });
  await limiter.block('bob', 3_600);
  t.like(await limiter.consume('bob').catch((rejection: unknown) => rejection), { consumedPoints: 7 });
  t.true(await limiter.delete('bob'));
  t.is(await limiter.get('bob'), null);
}

/** Adds the name of each method that is called to `called`. */
function spy(quorate: Client.Quorate, called: Set<string | symbol>): Client.Quorate {
  return new Proxy(quorate, {
    get(target, method) {
      called.add(method);
      return Reflect.get(target, method)?.bind(target);
    },
  });
}

const withRelease = hasCommit(V1_1_0) ? test : test.skip;

withRelease('the whole 1.1.0 client works, even with a dead node (needs the git history)', async (t) => {
  toleratePauses();
  const directory = await mkdtemp(join(tmpdir(), 'quorate-client-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const policies = join(directory, 'policies.yaml');
  await writeFile(policies, POLICIES);
  const cluster = await ProcessCluster.start(3, ['--policies', policies]);
  t.teardown(() => cluster.dispose());
  for (const node of cluster.nodes)
    await eventually('the cluster version allows credits', async () =>
      /"clusterVersion": ?"(?!1\.1")/.exec((await node.request('GET', '/status')).body),
    );

  const root = checkOut(V1_1_0, directory);
  const load = (module: string) => importFrom(root, module);
  const old: typeof Client = await load('quorate');
  const nodes = cluster.nodes.map(({ url }) => url);
  const called = new Set<string | symbol>(['constructor']);
  const quorate = spy(new old.Quorate({ nodes, timeout: 60_000, attemptTimeout: 30_000 }), called);
  for (const prefix of ['healthy/', 'degraded/']) {
    if (prefix === 'degraded/') await cluster.nodes[0]?.stop('SIGKILL');
    for (const check of [counters, limits, holds, streams, plans, adapters])
      await check(t, { old, load, quorate, prefix, url: `${nodes[1]}` });
  }
  const untested = Object.getOwnPropertyNames(old.Quorate.prototype).filter((method) => !called.has(method));
  t.deepEqual(untested, []);
});
