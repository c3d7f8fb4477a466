/** Requests as people type them, and bodies as editors save them. */
import test, { type ExecutionContext } from 'ava';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { hashOf } from '../../../src/service/auth/tokens.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';

const POLICIES = 'policies:\n  api: { prefix: "api:", expire: never, history: 3, limit: 10,000/Month }';

async function node(t: ExecutionContext) {
  const { port, service } = await serve(t, { clock: { now: Date.UTC(2027, 0, 15) } });
  service.policies = parsePolicies(POLICIES);
  const send = async (method: string, path: string, body: string | Buffer = '') => {
    const { status, text } = await ask(port, method, path, { body });
    return `${status} ${text.trim()}`;
  };
  return { send, service };
}

test('a query and a JSON body take amounts and periods as they are typed', async (t) => {
  const { send } = await node(t);
  const path = '/counter/a?limit=1,000/minute&rate=2_000/s&expire=1+day';
  t.is(await send('POST', path, '1000'), '200 1000');
  t.regex(await send('POST', '/counter/a?limit=1000/60s', '1'), /^409 /);
  t.regex(await send('POST', '/counter/b', '{"amount": "1,000", "max": "1_000"}'), /^200 .*1000/);
  t.regex(await send('GET', '/counters?limit=1,000'), /^200 /);
  for (const amount of ['"1,5"', '"1.000"', '1.000'])
    t.regex(await send('POST', '/counter/b', `{"amount": ${amount}}`), /^400 .*must be an integer/);
});

test("the challenge's increment takes only digits", async (t) => {
  const { send } = await node(t);
  for (const body of ['1,000', '1_000', '\ufeff1']) t.regex(await send('POST', '/counter/a', body), /^400 /);
});

test('a subscription and an override take a date', async (t) => {
  const { send } = await node(t);
  const plan = '{"anchor": "2027-01-10", "until": "2027-02-01", "then": {}}';
  t.regex(
    await send('PUT', '/counter/api:a/plan', plan),
    /^200 .*2027-01-10T00:00:00Z.*2027-02-01T00:00:00Z/s,
  );
  const override = '{"blocked": true, "until": "2027-01-20"}';
  t.regex(await send('PUT', '/counter/api:a/overrides/x', override), /^200 .*2027-01-20T00:00:00Z/s);
});

test('a batch skips blank lines and a byte order mark, and keeps its line numbers', async (t) => {
  const { send } = await node(t);
  const body = '\ufeffa 1,000\r\n\r\n  {"name": "b", "amount": 2}\r\n \r\n\r\n';
  t.is(await send('POST', '/counters', body), '200 a 1000\nb 2');
  t.regex(await send('POST', '/counters', `${'c 1\n'.repeat(1_000)}\n\n`), /^200 /);
  t.regex(await send('POST', '/counters', 'a 1\n\nb 1,5'), /^400 line 3: the amount/);
  t.regex(await send('POST', '/counters', '\n \n'), /^400 .*got 0/);
});

test('a JSON body may have a byte order mark, and one in UTF-16 is told so', async (t) => {
  const { send } = await node(t);
  for (const [method, path, body] of [
    ['POST', '/counter/a', '{"amount": 5}'],
    ['PUT', '/counter/a', '5\r\n'],
    ['POST', '/counters', 'a 5'],
    ['POST', '/counters?all', '{"counters": [{"name": "a", "amount": 5}]}'],
    ['PUT', '/counter/api:a/plan', '{"limit": "5/month"}'],
  ] as const) {
    t.regex(await send(method, path, `\ufeff${body}`), /^200 /, path);
    if (path !== '/counter/a' || method === 'PUT')
      t.regex(await send(method, path, Buffer.from(`\ufeff${body}`, 'utf16le')), /^400 .*UTF-16/, path);
  }
});

test('a line with a name that can hardly be meant rejects the batch, unless it is percent-encoded', async (t) => {
  const { send, service } = await node(t);
  const names = ['"a"', "'b:c'", 'api:*', 'a,', 'a:', 'a;', '/counter/a', '\ufeffa', 'a\u200b', 'a\u00a0'];
  for (const name of names)
    t.regex(await send('POST', '/counters', `b 1\n${name} 5`), /^400 line 2: the name /, name);
  t.deepEqual(service.calls, []);
  for (const name of names.map(encodeURIComponent))
    t.is(await send('POST', '/counters', `${name} 5`), `200 ${name} 5`);
});

test('a name that misses its policy only because of how it was copied is rejected', async (t) => {
  const { send, service } = await node(t);
  const bodyOf = (name: string) => JSON.stringify({ counters: [{ name, amount: 1 }] });
  for (const name of ['api%3Aacme', ' api:acme', '"api:acme"', '\ufeffapi:acme', '/counter/api:acme'])
    for (const path of ['/counters', '/counters?all'])
      t.regex(await send('POST', path, bodyOf(name)), /^400 .*misses the policy api\. Did you mean/, name);
  t.regex(await send('POST', '/counters', 'api%253Aacme 1'), /^400 .*misses the policy api/);
  t.deepEqual(service.calls, []);
  for (const name of [' "50%3A" ', 'api: odd*'])
    t.regex(await send('POST', '/counters', bodyOf(name)), /^200 /);
});

test('a usage report rejects a pasted prefix', async (t) => {
  const { send } = await node(t);
  t.regex(await send('GET', '/usage?prefix=api:*'), /^400 .*wildcard/);
});

test("a bearer token may start with its file's byte order mark", (t) => {
  const authenticator = new Authenticator(tokensOf({ shop: { sha256: hashOf('secret') } }));
  t.is(authenticator.tokenIn('Bearer \xef\xbb\xbfsecret')?.name, 'shop');
});
