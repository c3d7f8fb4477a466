/** Until a node has cluster time, `now` is its own wall clock, which must not decide anything for the cluster. */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { COMMIT_TIMEOUT_TICKS } from '../../../src/base/limits.ts';
import { boundsAt } from '../../../src/counter/limits/bounds.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { boundsFrom } from '../../../src/counter/policy/bounds.ts';
import type { Result } from '../../../src/service/api/execute.ts';
import { MAX_AWAITING_TIME } from '../../../src/service/api/period-check.ts';
import { uuidAt } from '../../../testbed/uuids.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { ask, serve } from '../../protocols/http/harness.ts';
import { command, serveResp } from '../../protocols/resp/harness.ts';
import { TestService } from './test-service.ts';

const NOW = Date.UTC(2030, 0, 31);
const DAY = 86_400_000;

/** The node `c` has just started with its wall clock at `wall`, and follows a leader that has cluster time. */
function starting(wall: number) {
  const cluster = new TestCluster(['a', 'b', 'c']);
  cluster.connectAll();
  cluster.setTime(NOW);
  cluster.testNode('a').core.increment('other', 1n, () => {});
  cluster.tick(300);
  const node = cluster.testNode('c');
  node.time = wall;
  Object.assign(node.clock, { isSet: false, isSynchronized: false });
  const synchronize = () => {
    node.time = NOW;
    Object.assign(node.clock, { isSet: true, isSynchronized: true });
  };
  return { options: { cluster, node: 'c' }, synchronize };
}

function monthly(now: number) {
  const bounds = boundsAt(boundsFrom({ limit: [{ max: 5n, period: 'month' }] }), now);
  return { type: 'operations', counter: 'k', operations: [{ ...int64Add(1n), ...bounds }] } as const;
}

async function ticking<T>(service: TestService, reply: Promise<T>): Promise<T> {
  let isSettled = false;
  const settled = reply.finally(() => {
    isSettled = true;
  });
  for (await setImmediate(); !isSettled; await setImmediate()) service.tick();
  return settled;
}

for (const [name, wall] of [
  ['a year ahead', NOW + 365 * DAY],
  ['at 1970', 20_000],
] as const) {
  test(`a starting node whose clock is ${name} doesn't choose the period of a calendar limit`, async (t) => {
    const { options, synchronize } = starting(wall);
    const { port, service } = await serve(t, options);
    const all = JSON.stringify({ counters: [{ name: 'k', amount: 1, limit: '5/month' }] });
    for (const [method, path, body] of [
      ['POST', '/counter/k?limit=5/month', '1'],
      ['PUT', '/counter/k/holds/h?limit=5/month', '1'],
      ['POST', '/counters?all', all],
    ] as const)
      t.is((await ticking(service, ask(port, method, path, { body }))).status, 503, path);
    t.is((await ask(port, 'POST', '/counter/plain?max=5', { body: '1' })).status, 200);
    synchronize();
    const { headers } = await ask(port, 'POST', '/counter/k?limit=5/month', { body: '1' });
    t.regex(String(headers.ratelimit), /^"month";r=4;t=86400;/);
  });
}

for (const [name, wall, expected] of [
  ['right', NOW, 'applied'],
  ['a year ahead', NOW + 365 * DAY, 'unavailable'],
  ['at 1970', 20_000, 'unavailable'],
] as const) {
  test(`a calendar limit waits for cluster time at a starting node whose clock is ${name}`, (t) => {
    const { options, synchronize } = starting(wall);
    const service = new TestService({ ...options, ticksManually: true });
    const results: string[] = [];
    service.execute(monthly(wall), ({ type }) => results.push(type));
    service.tick();
    t.deepEqual(results, []);
    synchronize();
    service.tick();
    options.cluster.quiet();
    t.deepEqual(results, [expected]);
  });
}

test('the writes that wait for cluster time are bounded in number and in time', (t) => {
  const service = new TestService({ ...starting(NOW).options, ticksManually: true });
  let rejected = 0;
  for (let i = 0; i <= MAX_AWAITING_TIME; i += 1)
    service.execute(monthly(NOW), ({ type }) => (rejected += Number(type === 'unavailable')));
  for (let i = 1; i < COMMIT_TIMEOUT_TICKS; i += 1) service.tick();
  t.is(rejected, 1);
  service.tick();
  t.is(rejected, MAX_AWAITING_TIME + 1);
});

test('a request that was parsed before the node got cluster time does not open a future period', async (t) => {
  const { options, synchronize } = starting(NOW + 365 * DAY);
  synchronize();
  const { port } = await serve(t, { ...options, now: NOW + 365 * DAY });
  t.is((await ask(port, 'POST', '/counter/k?limit=5/month', { body: '1' })).status, 503);
});

test("a TTL of twenty years doesn't delete a key at a starting node whose clock is at 1970", async (t) => {
  const { client } = await serveResp(t, starting(20_000).options);
  client.write(command(`PEXPIRE other ${20 * 365 * DAY}`));
  t.regex(await client.received('\r\n'), /^-NOREPLICAS /);
});

test("a node without cluster time doesn't blame a sequence for being ahead of its own clock", async (t) => {
  const { options } = starting(20_000);
  const uuid = uuidAt(NOW, 7);
  const { port } = await serve(t, options);
  const headers = { 'Idempotency-Sequence': `${uuid}/1`, Accept: 'application/json' };
  const answer = await ask(port, 'POST', '/counter/k', { body: '1', headers });
  t.like(answer, { status: 503, headers: { 'counter-outcome': 'unknown', 'retry-after': '1' } });
  t.is(JSON.parse(answer.text).time, undefined, 'a client would adopt it');
  const { client } = await serveResp(t, options);
  client.write(command(`INCREX k IDMP ${uuid} 1`));
  t.regex(await client.received('\r\n'), /^-NOREPLICAS /);
});

test('later writes to a counter do not overtake one that waits for cluster time', (t) => {
  const { options, synchronize } = starting(NOW);
  const service = new TestService({ ...options, ticksManually: true });
  const add = (counter: string, amount: bigint) =>
    service.execute({ type: 'operations', counter, operations: [int64Add(amount)] }, () => {});
  service.execute(monthly(NOW), () => {});
  add('k', 2n);
  add('other', 3n);
  service.tick();
  synchronize();
  add('k', 4n);
  service.tick();
  const amounts = service.calls.map((call) => /^step (\w+) \D*(\d)/.exec(call)?.slice(1).join(' '));
  t.deepEqual(amounts, ['other 3', 'k 1', 'k 2', 'k 4']);
});

test('a write that needs no time goes ahead once the one before it is rejected', (t) => {
  const { options } = starting(NOW);
  const service = new TestService({ ...options, ticksManually: true });
  const results: string[] = [];
  for (const request of [monthly(NOW), { ...monthly(NOW), operations: [int64Add(1n)] }])
    service.execute(request, ({ type }) => results.push(type));
  for (let i = 0; i < COMMIT_TIMEOUT_TICKS; i += 1) service.tick();
  options.cluster.quiet();
  t.deepEqual(results, ['unavailable', 'applied']);
});

test('a starting node without a majority reports that at once, instead of blaming the clocks', (t) => {
  const { options } = starting(NOW);
  const service = new TestService({ ...options, ticksManually: true });
  const results: Result[] = [];
  service.execute(monthly(NOW), (result) => results.push(result));
  options.cluster.isolate('c');
  service.tick();
  service.execute(monthly(NOW), (result) => results.push(result));
  const isolated = { type: 'unavailable', isIsolated: true, reason: service.readiness().reason };
  t.deepEqual(results, [isolated, isolated]);
});

test("a calendar limit doesn't wait for a clock that has failed to synchronize", (t) => {
  const { options } = starting(NOW);
  const service = new TestService({ ...options, ticksManually: true });
  Object.assign(options.cluster.testNode('c').clock, { hasFailed: true });
  const results: string[] = [];
  service.execute(monthly(NOW), ({ type }) => results.push(type));
  t.deepEqual(results, ['unavailable']);
});

test('a request that was parsed just before its period ended counts in the next one', (t) => {
  const service = new TestService({ clock: { now: NOW + DAY } });
  t.like(service.run(monthly(NOW + DAY - 1)), { replies: [{ result: { type: 'counted' } }] });
});

test('a Redis TTL that the node need not convert to a date is accepted while its clock is unconfirmed', async (t) => {
  const clockStatus = () => ({ isSynchronized: false, wallOffset: 0 });
  const { client } = await serveResp(t, { clockStatus });
  client.write(command('SET k 1 EX 60'));
  t.is(await client.received('\r\n'), '+OK\r\n');
});

test("a node with cluster time blames a Redis client's clock for a sequence that is ahead", async (t) => {
  const { client } = await serveResp(t, { clock: { now: NOW } });
  client.write(command(`INCREX k IDMP ${uuidAt(NOW + DAY, 7)} 1`));
  t.regex(await client.received('\r\n'), /^-ERR .* ahead of this node's clock/);
});

test('a request waits for cluster time, unless the clock has failed or the node is isolated', async (t) => {
  const waits = (fault: (cluster: TestCluster) => void) => {
    const { options } = starting(NOW);
    fault(options.cluster);
    return Promise.race([new TestService(options).awaitClock().then(() => false), setImmediate(true)]);
  };
  t.true(await waits(() => {}));
  t.false(await waits((cluster) => Object.assign(cluster.testNode('c').clock, { hasFailed: true })));
  t.false(await waits((cluster) => cluster.isolate('c')));
});
