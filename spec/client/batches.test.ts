import test, { type ExecutionContext } from 'ava';
import { MAX_ATTEMPTS_IN_FLIGHT, MAX_BATCH } from '../../clients/js/src/limits.ts';
import { Quorate, type QuorateOptions } from '../../clients/js/src/quorate.ts';
import { Authenticator } from '../../src/service/auth/authenticator.ts';
import { tokensOf } from '../service/auth/access.ts';
import { FakeCluster } from './fake-cluster.ts';
import { clientOf, networkClock } from './idle-clock.ts';

/** A client that lists the paths of its HTTP requests. `send` stands for a proxy. */
function spying(t: ExecutionContext, nodes: string[], options: Partial<QuorateOptions> = {}, send = fetch) {
  const paths: string[] = [];
  const spy: typeof fetch = (url, request) => {
    paths.push(new URL(String(url)).pathname);
    return send(url, request);
  };
  const clock = networkClock(t);
  return { quorate: new Quorate({ nodes, ...options, fetch: spy }, clock), paths, clock };
}

const outcomeOf = (call: Promise<{ readonly value: bigint }>) =>
  call.then(
    ({ value }) => value,
    ({ code }) => code,
  );

test('concurrent calls share one request, in which each has its own result', async (t) => {
  const rights = { shop: { read: ['shop'], add: ['shop'] } };
  const { urls } = await FakeCluster.start(t, 1, new Authenticator(tokensOf(rights)));
  const { quorate, paths } = spying(t, urls, { token: 'shop' });
  const limits = [{ max: 5, window: '1h' }];
  const calls = [
    quorate.add('shop', 3, { limits, key: 'ä' }),
    quorate.add('shop', 3, { limits }),
    quorate.add('shop', 2, { limits }),
    quorate.add('shop', 1, { window: 'soon' as string, max: 9 }),
    quorate.add('other', 1, { limits }),
    quorate.hold('shop-b', 1, { id: 'h' }),
    quorate.quota('shop-c', { limits }),
  ];
  t.deepEqual(await Promise.all(calls.map(outcomeOf)), [
    3n,
    'quota-exceeded',
    5n,
    'bad-request',
    'not-allowed',
    0n,
    0n,
  ]);
  t.like(await calls[0], { remaining: 2n, limits: [{ policy: '1h', max: 5n, remaining: 2n }] });
  t.like(await quorate.add('shop', 3, { limits, key: 'ä' }), { value: 3n, replayed: true });
  t.deepEqual(paths, ['/counters/batch', '/counter/shop']);
});

test('with an invalid token, the calls of a batch fail as they would alone, without being resent', async (t) => {
  const { urls } = await FakeCluster.start(t, 1, new Authenticator(tokensOf({ shop: {} })));
  const { quorate, paths } = spying(t, urls, { token: 'revoked' });
  const calls = [
    () => quorate.add('a', 1, { max: 9 }),
    () => quorate.add('a', 1, { max: 9, key: null }),
    () => quorate.add('a', 1, { key: 'k' }),
    () => quorate.hold('a', 1),
    () => quorate.hold('a', 1, { id: 'h' }),
    () => quorate.value('a'),
  ];
  const errorOf = (call: () => Promise<unknown>) => call().catch(({ name, code }) => `${name} ${code}`);
  const batched = await Promise.all(calls.map(errorOf));
  t.deepEqual(paths, ['/counters/batch']);
  t.deepEqual(batched, await Array.fromAsync(calls, errorOf));
  t.is(batched[2], 'Unknown outcome-unknown');
});

test('a counter that makes no progress does not hold up the other calls', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const { promise, resolve } = Promise.withResolvers<void>();
  cluster.arrived = ({ name }) => (name === 'stuck' ? promise : undefined);
  const quorate = clientOf(t, cluster.urls);
  const stuck = Array.from({ length: 600 }, () => quorate.add('stuck', 1, { max: 600 }));
  const other = async () => (await quorate.add('other', 1, { max: 9 })).value;
  const [first] = await Promise.all([other(), cluster.flushBatch()]);
  t.deepEqual([first, await other(), await other()], [1n, 2n, 3n]);
  resolve();
  await Promise.all(stuck);
  t.is(cluster.value('stuck'), 600n);
});

test('behind a proxy that buffers responses, calls leave a batch that a slow one holds up', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const { promise, resolve } = Promise.withResolvers<void>();
  cluster.arrived = ({ name }) => (name === 'stuck' ? promise : undefined);
  const { quorate, clock } = spying(t, cluster.urls, {}, async (url, request) => {
    const response = await fetch(url, request);
    return new Response(await response.text(), response);
  });
  const [stuck, other] = [quorate.add('stuck'), quorate.add('other')];
  await cluster.flushBatch();
  await clock.timeOutAttempts(2);
  t.like(await other, { value: 1n, replayed: true });
  resolve();
  t.is((await stuck).value, 1n);
});

test('only the calls whose lines are missing from a response are in doubt', async (t) => {
  const cluster = await FakeCluster.start(t, 1);
  const { quorate, paths } = spying(t, cluster.urls, {}, async (url, request) => {
    const response = await fetch(url, request);
    return new Response((await response.text()).replace(/^\{"index":[12],.*\n/gm, ''), response);
  });
  const add = (name: string, key?: null) => outcomeOf(quorate.add(name, 1, { max: 9, key }));
  t.deepEqual(await Promise.all([add('a', null), add('b', null), add('c')]), [1n, 'outcome-unknown', 1n]);
  t.deepEqual(paths, ['/counters/batch', '/counter/c']);
  t.deepEqual([cluster.value('b'), cluster.value('c')], [1n, 1n]);
});

test('an oversized call is sent alone, and batches are bounded in size', async (t) => {
  const { urls } = await FakeCluster.start(t, 1);
  const { quorate, paths } = spying(t, urls);
  const calls = Array.from({ length: 200 }, (_, at) => quorate.add(`${'ä'.repeat(250)}${at}`, 1, { max: 1 }));
  await t.throwsAsync(quorate.add('huge', 1, { zone: 'z'.repeat(5_000) }), { code: 'uri-too-long' });
  await Promise.all(calls);
  t.deepEqual(
    paths.filter((path) => path !== '/counters/batch'),
    ['/counter/huge'],
  );
});

test('a call that travels alone does not wait for a backlog of batches', async (t) => {
  const { urls } = await FakeCluster.start(t, 1);
  const { promise: isBusy, resolve } = Promise.withResolvers<void>();
  const { quorate, paths } = spying(t, urls, {}, (url, request) => {
    resolve();
    return fetch(url, request);
  });
  const backlog = Array.from({ length: MAX_ATTEMPTS_IN_FLIGHT + 2 * MAX_BATCH }, (_, at) =>
    quorate.value(`c${at}`),
  );
  await isBusy;
  await Promise.all([quorate.list({ prefix: 'x' }).next(), ...backlog]);
  t.is(paths.indexOf('/counters'), MAX_ATTEMPTS_IN_FLIGHT / MAX_BATCH);
});

test('a batch is aborted once it waits only for attempts that have timed out', async (t) => {
  const line = (index: number) =>
    `${JSON.stringify({ index, status: 200, outcome: 'counted', headers: {}, body: { value: '1' } })}\n`;
  const { readable, writable } = new TransformStream<string, string>();
  let signal: AbortSignal | null | undefined;
  // The node answers the second call late, and the first one never.
  // No request reaches the network, so time passes whenever the client waits.
  const { quorate } = spying(t, ['http://node'], {}, async (url, request) => {
    if (!String(url).endsWith('/batch')) {
      void writable.getWriter().write(line(1));
      return new Response('{"value": "1"}', { headers: { 'Counter-Outcome': 'counted' } });
    }
    signal = request?.signal;
    const headers = { 'Content-Type': 'application/x-ndjson' };
    return new Response(readable.pipeThrough(new TextEncoderStream()), { headers });
  });
  const add = (key: string | null) => outcomeOf(quorate.add('c', 1, { max: 9, key }));
  t.deepEqual(await Promise.all([add('k'), add(null)]), [1n, 1n]);
  t.true(signal?.aborted, 'its connection would keep the process alive');
});
