/** The rate limiters from npm on a real cluster. main.ts checks those in other languages. */
import test, { type ExecutionContext } from 'ava';
import type { Options } from 'express-rate-limit';
import type { FastifyRequest } from 'fastify';
import { RedisCluster } from '../nodes.ts';
import {
  BURST_LIMIT,
  burst,
  CONCURRENCY,
  exhaust,
  isWithinLimit,
  KILL_LIMIT,
  WINDOW_SECONDS,
  withApps,
  withVictim,
} from './checks.ts';
import {
  CLIENTS,
  type ClientName,
  type Connection,
  expressStore,
  fastifyApp,
  flexible,
  honoStore,
  ioredis,
  NPM_LIMITERS,
  WINDOW_MS,
} from './npm.ts';

const DAY_MS = 86_400_000;

let cluster: RedisCluster;
let ports: [number, number, number];
test.before(async () => {
  cluster = await RedisCluster.start();
  ports = cluster.nodes.map(({ failoverPort }) => failoverPort) as typeof ports;
});
test.after.always(() => cluster?.dispose());

async function closing<T extends { close(): unknown }>(t: ExecutionContext, opening: Promise<T>): Promise<T> {
  const opened = await opening;
  t.teardown(async () => void (await opened.close()));
  return opened;
}

/** Whether `ms` is what remains of a TTL of `full` that started during this test. */
function isRestOf(full: number, ms: number | undefined): boolean {
  return ms !== undefined && ms > full - WINDOW_MS / 2 && ms <= full + 1_000;
}

// This test comes first, so that no other has loaded the scripts.
test('hono-rate-limiter reads, decrements and resets at nodes where it loaded no scripts', async (t) => {
  const loader = await closing(t, ioredis(ports[0]));
  const writer = honoStore(await closing(t, ioredis(ports[1])), loader.send);
  const reader = honoStore(await closing(t, ioredis(ports[2])), loader.send);
  writer.init({ windowMs: WINDOW_MS } as Parameters<typeof writer.init>[0]);
  for (const totalHits of [1, 2]) t.like(await writer.increment('calls'), { totalHits });
  const found = await reader.get('calls');
  t.is(found?.totalHits, 2);
  t.true(isRestOf(WINDOW_MS, Number(found?.resetTime) - Date.now()));
  for (const totalHits of [1, 0, 0]) {
    await writer.decrement('calls');
    t.like(await reader.get('calls'), { totalHits });
  }
  await reader.resetKey('calls');
  t.is(await loader.send('EXISTS', 'hrl:calls'), 0);
});

for (const [index, [name, start]] of Object.entries(NPM_LIMITERS).entries())
  test(`${name} admits exactly the limit across three nodes`, async (t) => {
    const tally = await withApps(start, ports, BURST_LIMIT, (apps) => burst(apps, `burst-${index}`));
    t.deepEqual(tally, { admitted: BURST_LIMIT, rejected: CONCURRENCY - BURST_LIMIT, errors: [] });
  });

for (const name of Object.keys(CLIENTS) as ClientName[]) {
  test(`rate-limit-redis with ${name} reads, decrements and resets`, async (t) => {
    const connect: (port: number) => Promise<Connection> = CLIENTS[name];
    const one = expressStore(await closing(t, connect(ports[0])));
    const other = expressStore(await closing(t, connect(ports[1])));
    for (const store of [one, other]) await store.init({ windowMs: WINDOW_MS } as Options);
    t.like(await one.increment(name), { totalHits: 1 });
    t.like(await other.increment(name), { totalHits: 2 });
    await one.decrement(name);
    const found = await other.get(name);
    t.is(found?.totalHits, 1);
    t.true(isRestOf(WINDOW_MS, Number(found?.resetTime) - Date.now()));
    await other.resetKey(name);
    t.like(await one.increment(name), { totalHits: 1 });
  });

  test(`rate-limiter-flexible with ${name} penalizes, rewards, blocks, sets and deletes`, async (t) => {
    const { limiter: one } = await closing(t, flexible(name, ports[0], 10));
    const { limiter: other } = await closing(t, flexible(name, ports[1], 10));
    t.is(await one.get(name), null);
    t.like(await one.consume(name, 2), { consumedPoints: 2, isFirstInDuration: true });
    t.like(await other.penalty(name, 5), { consumedPoints: 7, isFirstInDuration: false });
    t.like(await one.reward(name, 3), { consumedPoints: 4 });
    t.true(isRestOf(WINDOW_MS, (await other.get(name))?.msBeforeNext));
    await one.block(name, 2 * WINDOW_SECONDS);
    const blocked = await other.consume(name).catch((rejection) => rejection);
    t.like(blocked, { consumedPoints: 12, remainingPoints: 0 });
    t.true(isRestOf(2 * WINDOW_MS, blocked.msBeforeNext));
    await one.set(name, 3, 0);
    t.like(await other.get(name), { consumedPoints: 3, msBeforeNext: -1 });
    t.true(
      isRestOf(WINDOW_MS, (await other.consume(name)).msBeforeNext),
      'the script restores a missing TTL',
    );
    t.deepEqual([await one.delete(name), await other.delete(name)], [true, false]);
    const { limiter: endless } = await closing(t, flexible(name, ports[2], 10, 0));
    t.like(await endless.consume(name), { consumedPoints: 1, msBeforeNext: -1 });
  });
}

test('@fastify/rate-limit reads and refunds', async (t) => {
  const check = (await closing(t, fastifyApp(ports[1], { max: 5 }))).createRateLimit();
  const request = { url: '/refund', routeOptions: { config: {} } } as FastifyRequest;
  t.like(await check(request, { increment: false }), { remaining: 5 });
  for (const remaining of [4, 3]) t.like(await check(request), { remaining });
  t.like(await check(request, { refund: true }), { remaining: 4 });
  const found = await check(request, { increment: false });
  t.like(found, { remaining: 4 });
  t.true(!found.isAllowed && isRestOf(WINDOW_MS, found.ttl));
});

test('@fastify/rate-limit keeps rejecting when its backoff grows beyond ten years', async (t) => {
  const options = { max: BURST_LIMIT, exponentialBackoff: true };
  const apps = await Promise.all(ports.map((port) => closing(t, fastifyApp(port, options))));
  const responses = await Promise.all(
    apps.flatMap((app) => Array.from({ length: CONCURRENCY / 3 }, () => app.inject('/backoff'))),
  );
  const count = (status: number) => responses.filter(({ statusCode }) => statusCode === status).length;
  t.deepEqual([count(200), count(429)], [BURST_LIMIT, CONCURRENCY - BURST_LIMIT]);
  const { client } = await closing(t, ioredis(ports[0]));
  t.true((await client.pttl('fastify-rate-limit-/backoff')) > 3_650 * DAY_MS);
});

// With ioredis, rate-limiter-flexible 11.6.2 doesn't look for errors inside the reply to EXEC (lib/RateLimiterRedis.js).
test('rate-limiter-flexible reports an error when its node has no majority', async (t) => {
  const [node, ...others] = cluster.nodes;
  const calls = await Promise.all(
    (Object.keys(CLIENTS) as ClientName[]).flatMap((name) =>
      (['consume', 'get', 'block'] as const).map(async (method) => {
        const { limiter } = await closing(t, flexible(name, node?.redisPort as number, 10, 0));
        await limiter.get('cut off');
        return () => limiter[method]('cut off', 1 as never);
      }),
    ),
  );
  for (const { process } of others) process.signal('SIGSTOP');
  try {
    const message = /^CLUSTERDOWN|once or not at all$/;
    await Promise.all(calls.map((call) => t.throwsAsync(call(), { message })));
  } finally {
    for (const { process } of others) process.signal('SIGCONT');
    await Promise.all(cluster.nodes.map(({ process }) => process.ready()));
  }
});

for (const role of ['leader', 'follower'] as const)
  test(`no limiter admits more than the limit when the ${role} is killed`, async (t) => {
    const starting = Object.entries(NPM_LIMITERS).map(async ([name, start]) => {
      const apps = await Promise.all(ports.map((port) => closing(t, start(port, KILL_LIMIT))));
      // The first request waits until the library has connected and loaded its scripts.
      await Promise.all(apps.map((app) => app.request('first')));
      return { name, apps };
    });
    const libraries = await Promise.all(starting);
    // The libraries share one kill, because restarting a node takes longer than everything else.
    await withVictim(cluster, role, async (kill) => {
      const checks = libraries.map(async ({ name, apps }, index) => {
        const tally = await exhaust(apps, `${role}-${index}`, kill);
        t.true(isWithinLimit(tally), `${name}: ${JSON.stringify(tally)}`);
      });
      await Promise.all(checks);
    });
  });
