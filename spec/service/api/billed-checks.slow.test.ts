/** A request that a gateway rejects is never billed (docs/connect/envoy.md, "Several descriptors"). */
import test, { type ExecutionContext } from 'ava';
import { MAX_ALL_OR_NOTHING } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { NOTHING } from '../../../src/counter/value.ts';
import { OVERLOADED } from '../../../src/service/api/reasons.ts';
import { NO_TOKENS } from '../../../src/service/auth/access.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import {
  delayedWrites,
  responding,
  TestService,
  type TestServiceOptions,
} from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { descriptor, rateLimitClient } from '../../protocols/grpc/rate-limit-client.ts';
import { serveGrpc } from '../../protocols/grpc/serve.ts';
import { ask, serve } from '../../protocols/http/harness.ts';
import { tokensOf } from '../auth/access.ts';

const PLANS =
  'expire: never, history: 2, default: free, plans: { free: { limit: 10/month }, pro: { limit: 100/month } }';
const POLICIES = `policies:
  address: { prefix: "edge/address=", expire: 1m, limit: 20/1h }
  loose: { prefix: "edge/loose=", expire: 1m, mode: soft, limit: 1/1h }
  plan: { prefix: "edge/plan=", ${PLANS} }
  soft: { prefix: "edge/soft=", mode: soft, ${PLANS} }
  shadow: { prefix: "edge/shadow=", mode: shadow, ${PLANS} }
`;

/** Serves both gateways from one node. The month ends in an hour. */
async function start(t: ExecutionContext, options: TestServiceOptions = {}, access = NO_TOKENS) {
  const clock = { now: Date.parse('2027-11-30T23:00:00Z') };
  const cluster = new TestCluster(['10.0.0.1'], { clock });
  const metrics = new Metrics();
  const events: string[] = [];
  const service = new TestService({ cluster, ...options });
  const execute = service.metered(metrics.grpc);
  const grpc = await serveGrpc(t, {}, { service, execute, access, log: (_, event) => events.push(event) });
  const http = await serve(t, { cluster });
  const usePolicies = (yaml: string) => {
    for (const one of [service, http.service]) one.policies = parsePolicies(yaml);
  };
  usePolicies(POLICIES);
  const call = rateLimitClient(t, `127.0.0.1:${grpc.port}`);
  const name = (entry: string) => encodeURIComponent(`edge/${entry}`);
  const send = async (method: string, path: string, json?: object) => {
    const headers = { Accept: 'application/json', 'Content-Type': 'application/json' };
    const { status, text } = await ask(http.port, method, path, { headers, body: JSON.stringify(json) });
    if (status >= 300) throw new Error(text);
    return JSON.parse(text);
  };
  const billedTo = async (entry: string) => {
    const { periods } = await send('GET', `/counter/${name(entry)}/usage`);
    return periods.reduce((sum: number, { used }: { used: string }) => sum + Number(used), 0);
  };
  return {
    service,
    metrics,
    events,
    call,
    usePolicies,
    gateway: (entry: string, limit = 'status=429') =>
      ask(http.port, 'GET', `/gateway/${name(entry)}`, { headers: { 'Quorate-Limit': limit } }),
    assign: (entry: string, fields: object) =>
      send('PUT', `/counter/${name(entry)}/plan`, { plan: 'free', ...fields }),
    grant: (entry: string, amount: number) => send('PUT', `/counter/${name(entry)}/credits/a`, { amount }),
    billed: (...entries: string[]) => Promise.all(entries.map(billedTo)),
  };
}

const left = (remaining: number, code = 'OK') => `${code} ${remaining} of 10/MONTH (month) 3600s`;
const TOO_MUCH = descriptor('address=a', 21);

test('with 20 per address beside the plan, 120 calls bill 20', async (t) => {
  const { call, assign, billed } = await start(t);
  await assign('plan=a', { plan: 'pro' });
  let served = 0;
  for (let at = 0; at < 120; at += 1)
    if ((await call([descriptor('plan=a'), descriptor('address=a')])).code === 'OK') served += 1;
  t.deepEqual([served, await billed('plan=a')], [20, [20]]);
  t.is((await call([descriptor('plan=a'), descriptor('address=b')])).code, 'OK');
});

test('/gateway in soft mode rejects 20 of 30, and bills 10', async (t) => {
  const { gateway, billed } = await start(t);
  const responses = [];
  for (let at = 0; at < 30; at += 1)
    responses.push(await gateway('soft=a', at % 2 === 0 ? `request=r${at}` : 'status=429'));
  t.is(responses.filter(({ status }) => status === 429).length, 20);
  t.like(responses.at(-1)?.headers, { 'retry-after': '3600', 'counter-over-limit': undefined });
  t.is((await gateway('soft=a', 'request=r0')).status, 200, 'a retry gets its first verdict');
  t.is((await gateway('soft=a', 'request=r28')).status, 429);
  t.deepEqual(await billed('soft=a'), [10]);
});

test('a descriptor that was not charged reports what it has left, and counts as no decision', async (t) => {
  const { call, events, metrics } = await start(t);
  await call([descriptor('plan=a', 4)]);
  t.like(await call([descriptor('plan=a', 6), TOO_MUCH, descriptor('plan=b', 11)]), {
    code: 'OVER_LIMIT',
    statuses: [left(6), 'OVER_LIMIT 20 of 20/HOUR (1h)', left(10, 'OVER_LIMIT')],
  });
  t.like(metrics.policies.decisions.get('plan')?.get('free'), { admitted: 1, rejected: 0 });
  t.deepEqual(events, []);
});

test('several descriptors with history are charged all or nothing, also by concurrent calls', async (t) => {
  const { call, assign, billed } = await start(t);
  await assign('plan=org', { plan: 'pro' });
  const both = [descriptor('plan=org', 3), descriptor('plan=a', 3)];
  t.deepEqual((await call(both)).statuses, ['OK 97 of 100/MONTH (month) 3600s', left(7)]);
  const replies = await Promise.all(Array.from({ length: 8 }, () => call(both)));
  t.is(replies.filter(({ code }) => code === 'OK').length, 2);
  t.like(await call(both), {
    code: 'OVER_LIMIT',
    statuses: ['OK 91 of 100/MONTH (month) 3600s', left(1, 'OVER_LIMIT')],
    headers: { 'Retry-After': '3600' },
  });
  t.deepEqual(await billed('plan=org', 'plan=a'), [9, 9]);
});

test('a counter with history that is named twice is charged the sum or nothing', async (t) => {
  const { call, billed } = await start(t);
  const twice = [descriptor('plan=a', 3), descriptor('plan=a', 4)];
  t.deepEqual((await call(twice)).statuses, [left(3), left(3)]);
  t.deepEqual((await call(twice)).statuses, [left(3, 'OVER_LIMIT'), left(3, 'OVER_LIMIT')]);
  t.deepEqual(await billed('plan=a'), [7]);
});

test('an amount of 0 can reject a call, and a refund applies even to a rejected one', async (t) => {
  const { call, billed } = await start(t);
  await call([descriptor('plan=full', 10)]);
  t.is((await call([descriptor('plan=a'), descriptor('plan=full', 0)])).code, 'OVER_LIMIT');
  t.is((await call([descriptor('plan=full', -3), TOO_MUCH])).code, 'OVER_LIMIT');
  t.deepEqual(await billed('plan=a', 'plan=full'), [0, 7]);
});

test('a shadow limit keeps nothing from being billed', async (t) => {
  const { call, billed } = await start(t);
  t.is((await call([descriptor('shadow=a', 11), descriptor('plan=a')])).code, 'OK');
  t.deepEqual(await billed('plan=a'), [1]);
});

test('a soft call is charged beyond any soft limit, but not if an enforced limit rejects it', async (t) => {
  const { call, billed } = await start(t);
  for (const others of [
    [],
    [descriptor('loose=a', 2)],
    [descriptor('soft=b', 1)],
    [descriptor('loose=a', 0)],
  ])
    t.is((await call([descriptor('soft=a', 11), ...others])).code, 'OVER_LIMIT');
  t.deepEqual(await billed('soft=a', 'soft=b'), [44, 1]);
  for (const other of [TOO_MUCH, descriptor('plan=a', 11)])
    t.is((await call([descriptor('soft=b'), other])).code, 'OVER_LIMIT');
  t.deepEqual(await billed('soft=b'), [1]);
});

test('an enforced plan is not billed for a call that a soft limit rejects', async (t) => {
  const { call, billed } = await start(t);
  for (const other of [descriptor('loose=a', 2), descriptor('soft=a', 11)])
    t.is((await call([descriptor('plan=a'), other])).code, 'OVER_LIMIT');
  t.deepEqual(await billed('plan=a', 'soft=a'), [0, 0]);
});

for (const bad of ['address=bad', 'plan=bad'])
  test(`a failure of ${bad} bills nothing, and hides no rejection`, async (t) => {
    const intercept = responding(({ counter }) => (counter.endsWith('bad') ? OVERLOADED : null));
    const { call, assign, billed } = await start(t, { intercept });
    await assign('plan=blocked', { blocked: true });
    t.is((await call([descriptor('plan=a'), descriptor(bad)])).code, 'UNAVAILABLE');
    for (const rejected of [descriptor('plan=a', 11), descriptor('plan=blocked')])
      t.like(await call([rejected, descriptor(bad)]), { code: 'OVER_LIMIT', statuses: { 1: 'UNKNOWN' } });
    t.deepEqual(await billed('plan=a', 'plan=blocked'), [0, 0]);
  });

test('a rejection stands even if its abort is not confirmed', async (t) => {
  const intercept = responding(({ request }) =>
    request.type === 'operations' && request.operations[0]?.type === 'void-hold' ? { type: 'unknown' } : null,
  );
  // This node's copies look empty, as if they were stale.
  const peek = () => ({ value: NOTHING, time: 0 });
  const { call, assign } = await start(t, { intercept, peek });
  await assign('plan=blocked', { blocked: true });
  t.is((await call([descriptor('plan=a'), descriptor('plan=blocked')])).code, 'OVER_LIMIT');
});

test('an unknown plan bills no other descriptor', async (t) => {
  const { call, assign, billed, usePolicies } = await start(t);
  await assign('plan=b', { plan: 'pro' });
  usePolicies(POLICIES.replaceAll('pro', 'gold'));
  t.is((await call([descriptor('plan=a'), descriptor('plan=b')])).code, 'UNAVAILABLE');
  t.deepEqual(await billed('plan=a'), [0]);
});

test("using up the token's new keys rejects a call, so that it can't make Envoy fail open", async (t) => {
  const { call, billed, events } = await start(t, {}, tokensOf({ envoy: { add: ['*'], newKeys: 2 } }));
  for (const code of ['OK', 'OVER_LIMIT'])
    t.is((await call([descriptor('plan=a'), descriptor('plan=b')], { token: 'envoy' })).code, code);
  t.deepEqual(await billed('plan=a', 'plan=b'), [1, 1]);
  t.true(events.includes('gateway request rejected'));
});

test('a call with more counters with history than can be charged together is invalid', async (t) => {
  const { call, service } = await start(t);
  const all = Array.from({ length: MAX_ALL_OR_NOTHING }, (_, at) => descriptor(`plan=${at}`));
  t.is((await call([...all, descriptor('plan=more'), descriptor('address=a')])).code, 'INVALID_ARGUMENT');
  t.deepEqual(service.calls, []);
  t.is((await call([...all, ...all])).code, 'OK');
});

test('one descriptor with history takes one write, without a key', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { call, service } = await start(t, { intercept });
  const reply = call([descriptor('plan=a'), descriptor('unlimited=a')]);
  await arrived(1);
  release();
  t.is((await reply).code, 'OK');
  t.is(service.calls.length, 1);
});

test('both gateways reject a blocked customer in every mode but shadow', async (t) => {
  const { call, gateway, assign, billed, metrics } = await start(t);
  for (const entry of ['plan=a', 'soft=a', 'shadow=a']) {
    await assign(entry, { blocked: true });
    const isShadow = entry === 'shadow=a';
    for (const cost of [0, 1]) {
      t.like(await gateway(entry, `cost=${cost}`), {
        status: isShadow ? 200 : 429,
        headers: { 'retry-after': undefined },
      });
      t.like(await call([descriptor(entry, cost)]), {
        statuses: [isShadow ? 'OK' : left(0, 'OVER_LIMIT')],
        headers: { 'Retry-After': undefined },
      });
    }
  }
  t.deepEqual(await billed('plan=a', 'soft=a'), [0, 1], 'a soft gRPC call may be reporting a cost');
  t.is(metrics.policies.decisions.get('plan')?.get('free')?.rejected, 1);
});

test('a blocked customer does not fail open on an unknown plan', async (t) => {
  const { call, gateway, assign, usePolicies } = await start(t);
  await assign('plan=a', { plan: 'pro', blocked: true });
  usePolicies(POLICIES.replaceAll('pro', 'gold'));
  for (const cost of [0, 1]) {
    t.is((await gateway('plan=a', `cost=${cost}`)).status, 429);
    t.is((await call([descriptor('plan=a', cost)])).code, 'OVER_LIMIT');
  }
  t.is((await call([descriptor('plan=a', -1)])).code, 'UNAVAILABLE', 'another node may apply the refund');
});

test('both gateways report credits and overage as remaining', async (t) => {
  const { call, gateway, assign, grant } = await start(t);
  await assign('plan=a', { overage: 5 });
  await grant('plan=a', 100);
  t.is((await gateway('plan=a', 'cost=12')).headers.ratelimit, '"month";r=103;t=3600;a=103;w=3600');
  t.deepEqual((await call([descriptor('plan=a', 0)])).statuses, [left(103)]);
  t.deepEqual((await call([descriptor('plan=a', 100), descriptor('plan=b')])).statuses, [left(3), left(9)]);
  t.like(await call([descriptor('plan=a', 4)]), {
    statuses: [left(3, 'OVER_LIMIT')],
    headers: { RateLimit: '"month";r=3;t=3600;a=3;w=3600' },
  });
});
