/** What a customer keeps when their subscription changes. */
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { parsePolicies } from '../../src/counter/policy/file.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { ask, serve } from '../protocols/http/harness.ts';

const POLICIES = parsePolicies(`policies:
  api:
    prefix: "api:"
    expire: never
    default: free
    history: 3
    plans:
      free: { limit: 100/month, rate: 5/1s }
      fast: { limit: 100/month, rate: 600/1m }
      trial: { limit: 1000/month }
      pro: { limit: [10000/month, 6000/week] }
      flat: { limit: unlimited/month }
  strict:
    prefix: "strict:"
    expire: never
    history: 3
    plans: { free: { limit: 100/month }, trial: { limit: 1000/month }, pro: { limit: 6000/month } }
  plain: { prefix: "plain:", expire: never, plans: { trial: { limit: 1000/month } } }
`);

const on = (day: string) => `2030-${day}T00:00:00Z`;

async function customer(t: ExecutionContext, today: string, name = 'api:a') {
  const clock = { now: Date.parse(on(today)) };
  const { port, service } = await serve(t, { clock });
  service.policies = POLICIES;
  const send = async (method: string, suffix: string, body: unknown = '', key?: string) => {
    const path = suffix.startsWith('/dashboard') ? suffix : `/counter/${name}${suffix}`;
    const headers = { Accept: 'application/json', ...(key && { 'Idempotency-Key': key }) };
    const { status, text } = await ask(port, method, path, {
      body: body === '' ? '' : JSON.stringify(body),
      headers,
    });
    t.is(status, 200, text);
    return JSON.parse(text);
  };
  return {
    port,
    send,
    use: (amount: number) => send('POST', '', amount),
    left: async () => Number((await send('GET', '/quota')).remaining),
    /** Each is like `02-15..03-18 trial 1000`. */
    async months() {
      const { periods }: { periods: Record<string, string>[] } = await send('GET', '/usage');
      return periods
        .filter(({ unit }) => unit === 'month')
        .map(({ start, end, plan, used }) => `${start?.slice(5, 10)}..${end?.slice(5, 10)} ${plan} ${used}`);
    },
    subscribe: (subscription: object, key?: string) => send('PUT', '/plan', subscription, key),
    travelTo: (day: string) => Object.assign(clock, { now: Date.parse(on(day)) }),
  };
}

test('a burst that was raised with a rate does not apply to a plan with another kind of rate', async (t) => {
  const { send, subscribe } = await customer(t, '03-01');
  await subscribe({ plan: 'fast' });
  const raise = { raise: { rate: '60000/1m', burst: 60_000 }, until: on('04-01') };
  t.like(await send('PUT', '/overrides/launch', raise), { bounds: { rate: '60000/1m' } });
  t.like(await subscribe({ plan: 'free' }), {
    bounds: { rate: '5/1s', burst: undefined },
    overrides: [{ ignored: ['rate 60000/1m', 'burst 60000'] }],
  });
  t.like(await send('PUT', '/overrides/launch', { ...raise, raise: { burst: 50 } }), {
    bounds: { burst: '50' },
  });
});

test('a move to an unlimited allowance says that the credits will wait', async (t) => {
  const { port, send, subscribe } = await customer(t, '03-01');
  const waits = /250000 credits will wait.* The plan flat has an allowance of unlimited\/month/;
  t.is((await subscribe({ plan: 'flat' })).warning, undefined);
  await send('PUT', '/credits/paid', 250_000);
  t.is((await subscribe({ plan: 'pro' })).warning, undefined);
  const query = new URLSearchParams({ subscription: '{"plan":"flat"}' });
  t.regex((await send('GET', `/dashboard/customers/api:a/preview?${query}`)).warning, waits);
  t.regex((await subscribe({ plan: 'flat' })).warning, waits);
  t.regex(
    (await subscribe({ plan: 'pro', until: 'period-end', then: { plan: 'flat' } }, 'key')).warning,
    waits,
  );
  const client = new Quorate({ nodes: [`http://127.0.0.1:${port}`], timeout: 60_000 });
  t.regex(`${(await client.setPlan('api:a', { plan: 'flat' }, { key: 'js' })).warning}`, waits);
  const node = `127.0.0.1:${port}`;
  t.regex((await quorate('plan', 'set', 'api:a', 'flat', '--key', 'cli', '--node', node)).errors, waits);
});

for (const name of ['api:a', 'plain:a'])
  test(`a used-up trial of ${name} gets no second allowance when it is extended`, async (t) => {
    const { subscribe, use, left, travelTo } = await customer(t, '03-01', name);
    await subscribe({ plan: 'trial', anchor: on('03-15') });
    await use(1_000);
    await subscribe({ plan: 'trial', anchor: on('03-18') });
    t.is(await left(), 0);
    travelTo('03-17');
    t.is(await left(), 0);
    travelTo('03-18');
    t.is(await left(), 1_000);
  });

for (const [title, anchor, end, next] of [
  ['earlier', '05-01', '05-01', '06-01'],
  ['by a week, past a boundary of the new cycle', '05-21', '05-21', '06-21'],
  ['by months', '08-21', '05-21', '06-21'],
] as const)
  test(`a period whose end is moved ${title} keeps its usage and its holds`, async (t) => {
    const { send, subscribe, use, months, travelTo } = await customer(t, '04-15');
    await subscribe({ plan: 'trial', anchor: on('04-14') });
    await use(600);
    await send('PUT', '/holds/job?ttl=1h', 50);
    const moved = { plan: 'trial', anchor: on(anchor), until: 'period-end', then: { plan: 'pro' } };
    for (const _ of ['attempt', 'retry'])
      t.like(await subscribe(moved, 'key'), { assignment: { until: on(end) } });
    await send('POST', '/holds/job/commit', 50);
    travelTo('04-30');
    await use(1);
    travelTo(end);
    await use(7);
    t.deepEqual(await months(), [`04-14..${end} trial 651`, `${end}..${next} pro 7`]);
  });

test('a weekly limit keeps its usage too', async (t) => {
  const { subscribe, use, left } = await customer(t, '04-15');
  await subscribe({ plan: 'pro', anchor: on('04-14') });
  await use(5_000);
  await subscribe({ plan: 'pro', anchor: on('05-22') });
  t.is(await left(), 1_000);
});

test('going back to the original anchor undoes a move, and a new subscription starts a period', async (t) => {
  const { subscribe, use, months } = await customer(t, '04-20');
  await subscribe({ plan: 'trial', anchor: on('01-14') });
  await use(600);
  for (const anchor of ['05-21', '01-14']) await subscribe({ plan: 'trial', anchor: on(anchor) });
  await use(1);
  await subscribe({ plan: 'pro', anchor: on('04-20') });
  await use(7);
  t.deepEqual(await months(), ['04-14..05-14 trial 601', '04-20..05-20 pro 7']);
});

for (const [name, then, between] of [
  ['api:a', 'free', 0],
  ['api:a', 'free', 5],
  ['strict:a', null, 0],
] as const)
  test(`a trial that ended in ${then ?? 'no plan'}, with ${between} used since, is extended without a second allowance`, async (t) => {
    const { subscribe, use, left, months, travelTo } = await customer(t, '01-10', name);
    const trialUntil = (day: string) =>
      subscribe({ plan: 'trial', anchor: on(day), until: on(day), then: then ? { plan: then } : {} });
    await trialUntil('01-17');
    await use(600);
    travelTo('01-18');
    if (between > 0) await use(between);
    await trialUntil('01-20');
    await subscribe({ plan: 'free' });
    await trialUntil('01-20');
    t.is(await left(), 400 - between);
    await use(400 - between);
    travelTo('01-21');
    await trialUntil('01-25');
    t.is(await left(), 0);
    t.deepEqual(await months(), [
      '12-17..01-17 trial 600',
      ...(between > 0 ? [`01-17..01-20 free ${between}`] : []),
      `01-17..01-20 trial ${400 - between}`,
      '01-20..01-25 trial 0',
    ]);
    await subscribe({ plan: 'pro', anchor: on('01-21') });
    t.is(await left(), 6_000);
  });

for (const name of ['api:a', 'plain:a'])
  test(`another day as the anchor of ${name} moves the end of the period, unless it is today`, async (t) => {
    const { subscribe, use, left, travelTo } = await customer(t, '01-02', name);
    await subscribe({ plan: 'trial', anchor: 15 });
    await use(1_000);
    await subscribe({ plan: 'trial', anchor: 18 });
    travelTo('01-17');
    t.is(await left(), 0);
    travelTo('01-18');
    await use(1_000);
    travelTo('01-20');
    await subscribe({ plan: 'trial', anchor: 20 });
    t.is(await left(), 1_000);
  });
