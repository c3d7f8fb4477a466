/** What a customer keeps when their subscription changes. */
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { parsePolicies } from '../../src/counter/policy/file.ts';
import { quorate } from '../app/cli/quorate.ts';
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
