/** What support does to customers during two months, and what that leaves on their invoices. */
import test from 'ava';
import type { NodeProcess } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { descriptor, rateLimitClient } from '../protocols/grpc/rate-limit-client.ts';
import { CalendarCluster } from './calendar-cluster.ts';

const POLICIES = `policies:
  api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 100/month },
    basic: { limit: 1000/month }, trial: { limit: 10000/month }, pro: { limit: 10000/month }, enterprise: { limit: unlimited/month } } }
  soft: { prefix: "soft:", expire: never, history: 3, mode: soft, limit: 10/month }
  daily: { prefix: "daily:", expire: never, history: 1, limit: 1000/day }
  key: { name: "edge/key=*", expire: never, history: 3, limit: 100/month }
  address: { name: "edge/address=*", expire: 1h, limit: 20/1h }`;

let cluster: CalendarCluster;
const first = () => cluster.nodes[0] as NodeProcess;
const add = (name: string, amount: number) => cluster.succeed(`POST /counter/${name}`, amount);
const subscribe = (name: string, json: object) => cluster.succeed(`PUT /counter/${name}/plan`, json);
const left = (name: string) => cluster.succeed(`GET /counter/${name}/quota`);

async function run(...command: string[]): Promise<void> {
  const result = await quorate(...command, '--node', first().node);
  if (result.code !== 0) throw new Error(`${command.join(' ')}: ${JSON.stringify(result)}`);
}

/** Each line as `plan used`, oldest first. */
async function lines(name: string): Promise<string[]> {
  const { periods } = JSON.parse(await cluster.succeed(`GET /counter/${encodeURIComponent(name)}/usage`));
  return periods.map(({ plan, used }: { plan: string; used: string }) => `${plan} ${used}`);
}

test.before(async (t) => {
  t.timeout(900_000);
  cluster = await CalendarCluster.create(POLICIES, '2030-01-15T00:00:00Z');
  await cluster.start();
});

test.after.always(() => cluster.dispose());

test('a contract keeps the billing day', async (t) => {
  await subscribe('api:anchored', { plan: 'free', anchor: 10 });
  await add('api:anchored', 100);
  await run('plan', 'set', 'api:anchored', 'free', '--limit', '150/month');
  t.is(await left('api:anchored'), '50');
});

test('changes of zone grant no fresh quota', async (t) => {
  for (const zone of ['Asia/Tokyo', 'Europe/Berlin', 'America/New_York', 'Asia/Kolkata', 'UTC']) {
    await subscribe('api:nomad', { plan: 'free', zone });
    await cluster.send('POST /counter/api:nomad', 100);
  }
  t.deepEqual(await lines('api:nomad'), ['free 100']);
});

test('a gateway bills only what it serves', async (t) => {
  const call = rateLimitClient(t, first().grpcAddress);
  for (let calls = 0; calls < 120; calls += 1) await call([descriptor('key=acme'), descriptor('address=a')]);
  for (let calls = 0; calls < 30; calls += 1)
    await fetch(`${first().url}/gateway/soft:acme`, { headers: { 'Quorate-Limit': 'status=429' } });
  t.deepEqual([await lines('edge/key=acme'), await lines('soft:acme')], [['default 20'], ['default 10']]);
});

test("a throttle's Retry-After is no later than its end", async (t) => {
  await add('api:throttled', 50);
  await subscribe('api:throttled', {
    plan: 'free',
    limit: '10/month',
    until: '2030-01-15T01:00:00Z',
    then: {},
  });
  const wait = Number((await cluster.send('POST /counter/api:throttled', 1)).headers.get('Retry-After'));
  t.true(wait > 0 && wait <= 3_600, `${wait}`);
});

test('an older webhook is rejected', async (t) => {
  await cluster.succeed('PUT /counter/api:webhook/plan', { plan: 'pro', revision: 2 });
  t.like(await cluster.send('PUT /counter/api:webhook/plan', { plan: 'free', revision: 1 }), { status: 409 });
  t.is(await left('api:webhook'), '10000');
});

test('a top-up extends the allowance', async (t) => {
  await subscribe('api:buyer', { plan: 'basic' });
  await add('api:buyer', 900);
  await run('credits', 'grant', 'api:buyer', 'pi_1', '5000');
  t.deepEqual([await left('api:buyer'), await lines('api:buyer')], ['5100', ['basic 900']]);
});

test('a trial and a hold end', async (t) => {
  await subscribe('api:trial', { plan: 'trial', until: '2030-01-16T00:00:00Z', then: { plan: 'pro' } });
  await add('api:trial', 9_000);
  await subscribe('api:suspended', { plan: 'enterprise' });
  await cluster.travelTo('2030-01-16T12:00:00Z');
  await cluster.succeed('PUT /counter/api:suspended/holds/small?ttl=1h', 1);
  await cluster.travelTo('2030-01-16T23:58:00Z');
  await add('api:trial', 100);
  t.deepEqual(await lines('api:trial'), ['trial 9000', 'pro 100']);
  await run('override', 'set', 'api:suspended', 'abuse', '--blocked');
  t.like(await cluster.send('POST /counter/api:suspended/holds/small/commit', 1_000_000), { status: 409 });
});

test('a day that a hold has kept open is still there when it is final', async (t) => {
  await add('daily:acme', 900);
  await cluster.succeed('PUT /counter/daily:acme/holds/long?ttl=24h', 1);
  await cluster.travelTo('2030-01-18T12:00:00Z');
  t.like(await cluster.report('daily:', '2030-01-18'), [{ used: '900', final: true }]);
});

test('nothing that happens on February 1 changes January', async (t) => {
  for (const [name, plan, amount] of [
    ['reset', 'pro', 9_000],
    ['downgraded', 'enterprise', 250_000],
    ['refunded', 'basic', 1_000],
  ] as const) {
    await subscribe(`api:${name}`, { plan });
    await add(`api:${name}`, amount);
  }
  await cluster.travelTo('2030-02-01T12:00:00Z');
  await run('reset', 'api:reset');
  await run('plan', 'set', 'api:downgraded', 'free');
  await cluster.succeed('POST /counter/api:refunded?min=0', -400);
  await add('api:refunded', 500);
  t.deepEqual(await lines('api:reset'), ['pro 9000']);
  t.deepEqual(await lines('api:downgraded'), ['enterprise 250000']);
  t.deepEqual(await lines('api:refunded'), ['basic 1000', 'basic 100']);
});
