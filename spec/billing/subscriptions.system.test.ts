/** Ordinary lives of subscribers on three real nodes. Version 1.2 or 2.0 billed each of them wrongly. */
import { setTimeout as stall } from 'node:timers/promises';
import test from 'ava';
import { NotCounted, Quorate } from '../../clients/js/src/quorate.ts';
import { eventually, type NodeProcess } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { CalendarCluster } from './calendar-cluster.ts';

const POLICIES = `policies:
  api:
    prefix: "api:"
    expire: never
    history: 24
    default: free
    plans:
      free: { limit: 100/month, rate: 1000000/1s }
      pro: { limit: 10000/month, overage: unlimited }
      team: { limit: 30000/month }
      capped: { limit: 1000/month, overage: 5000 }
      daily: { limit: [50/day, 10000/month] }
      prepaid: { limit: 0/month, lowBalance: 100 }
      metered: { limit: 0/month, overage: unlimited }
      legacy: { limit: unlimited/month }
      flat: { limit: [unlimited/day, 10000/month] }
  feature: { prefix: "feature:", expire: never, history: 3, default: free, plans: { free: { limit: 5/day }, pro: { limit: 75/day } } }
  hourly: { prefix: "hourly:", expire: never, history: 3, plans: { free: { limit: 5/hour }, pro: { limit: 75/hour } } }
  weekly: { prefix: "weekly:", expire: never, history: 3, plans: { free: { limit: 5/week }, pro: { limit: 75/week } } }
  pool: { prefix: "pool:", expire: never, history: 2, bill: year, limit: 1000/year }
  seats: { prefix: "seats:", expire: never, default: free, plans: { free: { max: 1 }, team: { max: 10 } } }`;

const ANCHOR = '2030-03-15T18:30:00Z';

let cluster: CalendarCluster;
const add = (name: string, amount: number) => cluster.send(`POST /counter/${name}?min=-1000000`, amount);
const put = (path: string, body: object | number) => cluster.succeed(`PUT /counter/${path}`, body);
const read = async (path: string) => JSON.parse(await cluster.succeed(`GET /counter/${path}`));
const left = (name: string): Promise<number> => read(`${name}/quota`);

/** Each line as `plan included/credited/over`, oldest first. */
async function lines(name: string): Promise<string[]> {
  const { periods }: { periods: Record<string, string>[] } = await read(`${name}/usage`);
  return periods.map(({ plan, included, credited, over }) => `${plan} ${included}/${credited}/${over}`);
}

test.before(async (t) => {
  t.timeout(900_000);
  cluster = await CalendarCluster.create(POLICIES, ANCHOR);
  await cluster.start();
});

test.after.always(() => cluster.dispose());

test("a free customer's gift doesn't cap the plan that they buy", async (t) => {
  await put('api:gift/credits/support', 100);
  await put('api:gift/plan', { plan: 'pro' });
  await add('api:gift', 5_200);
  t.deepEqual(await lines('api:gift'), ['pro 5200/0/0']);
});

test('a contract ends with its subscription', async (t) => {
  await put('api:contract/plan', { plan: 'pro', limit: '60000/month' });
  const node = (cluster.nodes[0] as NodeProcess).node;
  t.like(await quorate('plan', 'set', 'api:contract', 'free', '--node', node), { code: 0 });
  t.is(await left('api:contract'), 100);
});

test("one body fits a customer's calls and seats", async (t) => {
  for (const name of ['api:both', 'seats:both']) await put(`${name}/plan`, { plan: 'team', anchor: ANCHOR });
  t.deepEqual([await left('api:both'), await left('seats:both')], [30_000, 10]);
});

test('revoking a promotion leaves a purchase whole', async (t) => {
  await put('api:promoted/plan', { plan: 'prepaid' });
  await put('api:promoted/credits/promotion', 1_000);
  await add('api:promoted', 999);
  await put('api:promoted/credits/pi_1', 5_000);
  await cluster.succeed('DELETE /counter/api:promoted/credits/promotion');
  t.is(await left('api:promoted'), 5_000);
});

test('a part of a payment is refunded', async (t) => {
  await put('api:partial/plan', { plan: 'prepaid' });
  await put('api:partial/credits/pi_1', 1_000);
  await cluster.succeed('DELETE /counter/api:partial/credits/pi_1?amount=300');
  t.is(await left('api:partial'), 700);
});

test('33 purchases each expire a year later', async (t) => {
  for (let day = 1; day <= 33; day += 1)
    await put(`api:regular/credits/pi_${day}`, { amount: 10, expires: new Date(Date.UTC(2031, 2, day)) });
  t.is((await read('api:regular/credits')).left, '330');
});

test('a metered customer spends what they have prepaid', async (t) => {
  await put('api:metered/plan', { plan: 'metered' });
  await put('api:metered/credits/pi_1', 250_000);
  await add('api:metered', 250_000);
  t.deepEqual(await lines('api:metered'), ['metered 0/250000/0']);
});

const METERED_FORM = /unlimited\/month, so credits are never spent.* 0\/month with overage: unlimited/;

test('a grant warns if an unlimited allowance keeps it from being spent', async (t) => {
  const warningOf = async (name: string, id: string) =>
    JSON.parse(await put(`${name}/credits/${id}`, 250_000)).warning;
  await put('api:legacy/plan', { plan: 'legacy' });
  await put('api:unlimited/plan', { plan: 'pro', limit: 'unlimited/month' });
  // Each request goes to another node, and the last one is a retry.
  for (const name of ['api:legacy', 'api:unlimited'])
    for (const id of ['pi_1', 'pi_2', 'pi_3', 'pi_1']) t.regex(await warningOf(name, id), METERED_FORM);
  for (const subscription of [{ plan: 'metered' }, { plan: 'flat' }, { plan: 'legacy', limit: '5/month' }]) {
    await put('api:unlimited/plan', subscription);
    t.is(await warningOf('api:unlimited', subscription.plan), undefined);
  }
  t.is(JSON.parse(await cluster.succeed('DELETE /counter/api:legacy/credits/pi_3')).warning, undefined);

  const { node, url } = cluster.nodes[0] as NodeProcess;
  const { code, errors } = await quorate('credits', 'grant', 'api:legacy', 'pi_4', '5', '--node', node);
  t.is(code, 0);
  t.regex(errors, METERED_FORM);
  const client = new Quorate({ nodes: [url], timeout: 60_000, attemptTimeout: 30_000 });
  t.regex(`${(await client.grantCredits('api:legacy', 'pi_5', 5)).warning}`, METERED_FORM);
});

test('policies check warns of each plan whose allowance is unlimited', async (t) => {
  const text = await quorate('policies', 'check', cluster.policies);
  const { warnings } = JSON.parse((await quorate('policies', 'check', cluster.policies, '--json')).output);
  t.is(text.code, 0);
  t.regex(text.output, /^Warning: The plan legacy of the policy api has /m);
  t.regex(text.output, METERED_FORM);
  t.deepEqual(text.output.match(/(?<=^Warning: ).*/gm), warnings);
  t.is(warnings.length, 1);
});

test("period-end can't end a subscription whose billing unit is shorter than a month", async (t) => {
  const ending = { plan: 'pro', until: 'period-end', then: { plan: 'free' } };
  const asksForTime = /is billed by the (week|day|hour), .* pass the time/;
  const { node, url } = cluster.nodes[0] as NodeProcess;
  const client = new Quorate({ nodes: [url], timeout: 60_000, attemptTimeout: 30_000 });
  for (const name of ['weekly:acme', 'feature:acme', 'hourly:acme']) {
    const subscription = { plan: 'pro', anchor: '2030-03-10T00:00:00Z' };
    await put(`${name}/plan`, subscription);
    const query = new URLSearchParams({ subscription: JSON.stringify(ending) });
    const expected = new URLSearchParams({ expected: JSON.stringify(subscription) });
    for (const request of [
      `PUT /counter/${name}/plan`,
      `PUT /dashboard/customers/${name}/plan?${expected}`,
      `GET /dashboard/customers/${name}/preview?${query}`,
    ]) {
      const { status, headers, body } = await cluster.send(request, ending);
      t.deepEqual([status, headers.get('Quorate-Error')], [400, 'bad-request'], request);
      t.regex(body, asksForTime);
    }
    await t.throwsAsync(client.setPlan(name, ending), {
      instanceOf: NotCounted,
      code: 'bad-request',
      message: asksForTime,
    });
    const cli = await quorate(
      'plan',
      'set',
      name,
      'pro',
      '--until',
      'period-end',
      '--then',
      'free',
      '--node',
      node,
    );
    t.is(cli.code, 1);
    t.regex(cli.errors, asksForTime);
    t.deepEqual((await read(`${name}/plan`)).assignment, subscription);
  }
  const renewal = '2030-04-10T00:00:00Z';
  t.like(await client.setPlan('feature:acme', { ...ending, until: renewal }), {
    assignment: { until: renewal },
  });
});

test('a grant and an override can still end with the day', async (t) => {
  const grant = await put('feature:acme/credits/today', { amount: 5, expires: 'period-end' });
  t.like(JSON.parse(grant), { expires: '2030-03-16T00:00:00.000Z' });
  const override = await put('feature:acme/overrides/today', { blocked: true, until: 'period-end' });
  t.like(JSON.parse(override), { overrides: [{ until: '2030-03-16T00:00:00Z' }] });
});

test("a reset doesn't free the cap on overage", async (t) => {
  await put('api:capped/plan', { plan: 'capped' });
  await add('api:capped', 6_000);
  await cluster.succeed('POST /dashboard/customers/api:capped/reset');
  await add('api:capped', await left('api:capped'));
  t.deepEqual(await lines('api:capped'), ['capped 2000/0/5000']);
});

test('a prepaid customer who runs low gets one notice', async (t) => {
  await put('api:low/plan', { plan: 'prepaid' });
  await put('api:low/credits/pi_1', 300);
  const notices = [];
  for (let calls = 0; calls < 7; calls += 1)
    notices.push((await add('api:low', 50)).headers.has('Counter-Low-Balance'));
  t.deepEqual(notices, [false, false, false, false, true, false, false]);
});

test('a raise and a block end on their own, whatever webhooks and trials do', async (t) => {
  const [hour, day] = ['2030-03-15T19:30:00Z', '2030-03-16T18:30:00Z'];
  await put('api:raised/plan', { plan: 'daily' });
  await put('api:raised/overrides/launch', { raise: { limit: '500/day' }, until: day });
  await put('api:raised/plan', { plan: 'daily', revision: 2 });
  await put('api:trial/plan', { plan: 'team', until: day, then: { plan: 'free' } });
  for (const name of ['api:trial', 'api:blocked'])
    await put(`${name}/overrides/abuse`, { blocked: true, until: hour });
  await put('api:blocked/plan', { plan: 'team' });
  const all = () => Promise.all(['api:raised', 'api:trial', 'api:blocked'].map(left));
  t.deepEqual(await all(), [500, 0, 0]);
  await cluster.travelTo(hour);
  t.deepEqual(await all(), [500, 30_000, 30_000]);
  await cluster.travelTo(day);
  t.deepEqual(await all(), [50, 100, 30_000]);
});

test('a call in flight at a downgrade at midnight leaves the old plan no line in the new month', async (t) => {
  const [midnight, names] = ['2030-04-01T00:00:00Z', Array.from({ length: 30 }, (_, at) => `api:late${at}`)];
  for (const name of names)
    await put(`${name}/plan`, { plan: 'pro', until: midnight, then: { plan: 'free' } });
  await put('api:refund/plan', { plan: 'prepaid' });
  await put('api:refund/credits/pi_1', 1_000);
  for (const amount of [400, -400]) await add('api:refund', amount);
  t.is(await left('api:refund'), 1_000);

  await cluster.travelTo('2030-03-31T23:59:55Z');
  const leader = await eventually('a leader is known', async () => {
    for (const node of cluster.nodes)
      if (/^quorate_is_leader 1$/m.test((await node.request('GET', '/metrics')).body)) return node;
    return null;
  });
  const { url } = cluster.nodes.find((node) => node !== leader) as NodeProcess;
  const { customer } = JSON.parse(await cluster.succeed('GET /dashboard/customers/api:late0'));
  await stall(Math.max(0, Date.parse(midnight) - customer.time - 150));
  leader.signal('SIGSTOP');
  const calls = names.map((name) => fetch(`${url}/counter/${name}`, { method: 'POST', body: '1' }));
  await stall(300);
  leader.signal('SIGCONT');
  await Promise.all(calls);
  await cluster.travelTo('2030-04-01T00:10:00Z');
  const rows = await Promise.all(names.map(async (name) => (await read(`${name}/usage`)).periods));
  const inApril = rows.flat().filter(({ start }) => start.startsWith('2030-04'));
  t.deepEqual(
    inApril.filter(({ plan }) => plan !== 'free'),
    [],
  );
  t.log(`${inApril.length} of ${names.length} calls were counted in April`);
});

test('a refund has gone back to its grant, and outlasts the month', async (t) => {
  t.is(await left('api:refund'), 1_000);
});

test('one payment buys one allowance, until the same time of day', async (t) => {
  const [anchor, end] = ['2030-04-15T18:30:00Z', '2030-05-15T18:30:00Z'];
  await cluster.travelTo(anchor);
  await put('api:once/plan', { plan: 'team', anchor, until: end, then: { plan: 'prepaid' } });
  for (const time of [anchor, '2030-05-01T00:00:00Z', '2030-05-15T18:00:00Z', end]) {
    if (time !== anchor) await cluster.travelTo(time);
    await add('api:once', 30_000);
  }
  t.deepEqual(await lines('api:once'), ['team 30000/0/0']);
});

test("a year's allowance lasts a year, and credits extend it, in both ways of selling it", async (t) => {
  const [anchor, end] = ['2030-05-15T18:30:00Z', '2031-05-15T18:30:00Z'];
  await put('pool:annual/plan', { anchor });
  await put('api:annual/plan', { plan: 'prepaid', anchor });
  await put('api:annual/credits/in_1', { amount: 1_000, expires: end });
  const names = ['pool:annual', 'api:annual'];
  for (const name of names) await add(name, 900);
  await cluster.travelTo('2031-01-02T00:00:00Z');
  for (const name of names) {
    await put(`${name}/credits/pi_1`, 500);
    t.deepEqual([await left(name), (await add(name, 550)).status], [600, 200], name);
  }
  await cluster.travelTo(end);
  t.deepEqual(await Promise.all(names.map(left)), [1_050, 50]);
});
