import type { OutgoingHttpHeaders } from 'node:http';
import test from 'ava';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { parseHosts } from '../../../src/service/settings.ts';
import { ask, connectRaw, echo, get, post, serve } from './harness.ts';

const SHOP = 'https://shop.example';
const EVIL = 'http://evil.example:7777';
const JSON_PLEASE = { Accept: 'application/json' };
const CHROME = { 'User-Agent': 'Mozilla/5.0 (X11; Linux x86_64) Chrome/140.0.0.0' };

/** The problem type, or the status if the request was served. */
async function resultOf(port: number, line: string, headers: OutgoingHttpHeaders): Promise<string | number> {
  const [method = '', path = ''] = line.split(' ');
  const body = method === 'POST' || method === 'PUT' ? '1' : '';
  const { status, text } = await ask(port, method, path, { body, headers: { ...JSON_PLEASE, ...headers } });
  return status === 403 ? JSON.parse(text).type : status;
}

test('cross-origin writes are rejected on every route', async (t) => {
  const { port, service } = await serve(t, {
    origins: [SHOP],
    peerRoutes: (router) => router.post('/peer/invitation', () => t.fail()),
  });
  const writes = ['POST /counter/a', 'PUT /counter/a', 'DELETE /counter/a', 'POST /counters'];
  for (const line of [...writes, 'POST /config', 'POST /import', 'POST /peer/invitation', 'PATCH /x']) {
    for (const headers of [
      { Origin: EVIL },
      { Origin: 'null' },
      { Origin: 'null', 'Quorate-Dashboard': '1' },
      { Origin: 'http://127.0.0.1:1' },
      { Origin: `${SHOP}.evil.example` },
      { 'Sec-Fetch-Site': 'cross-site' },
      { 'Sec-Fetch-Site': 'same-site', Origin: `http://127.0.0.1:${port}` },
    ])
      t.is(await resultOf(port, line, headers), '/problems/cross-origin', JSON.stringify([line, headers]));
  }
  t.deepEqual(service.calls, []);
});

test('an allowed origin may write to counters under any host name, but may not use admin routes', async (t) => {
  const { port } = await serve(t, { origins: [SHOP] });
  const headers = { Origin: SHOP, 'Sec-Fetch-Site': 'cross-site', Host: 'counters.example' };
  t.is(await resultOf(port, 'POST /counter/a', headers), 200);
  for (const line of ['POST /config', 'POST /import', 'POST /peer/invitation'])
    t.is(await resultOf(port, line, headers), '/problems/cross-origin');
});

test('a rejected write is reported as not counted, even in the middle of a pipeline', async (t) => {
  const { port, service } = await serve(t);
  const client = await connectRaw(t, port);
  client.write(post('a', '1') + post('a', '2', 'sec-fetch-site: cross-site') + post('a', '3'));
  t.regex(await client.received(/\r\n\r\n4$/), /HTTP\/1\.1 403 .*Counter-Outcome: not-counted/s);
  t.deepEqual(service.calls, ['increment a 1', 'increment a 3']);
});

test('a page cannot upgrade a connection', async (t) => {
  const { port } = await serve(t, { upgrades: echo });
  const client = await connectRaw(t, port);
  client.write(get('/echo', 'Connection: Upgrade', 'Upgrade: echo', `Origin: ${EVIL}`));
  t.regex(await client.received('\r\n\r\n'), /^HTTP\/1\.1 403 /);
});

test('the dashboard may write directly and through proxies', async (t) => {
  const { port } = await serve(t, { hosts: ['*.corp.example'] });
  for (const headers of [
    { Origin: `http://127.0.0.1:${port}`, 'Sec-Fetch-Site': 'same-origin' },
    { Origin: 'http://10.0.0.1:7777', Host: '10.0.0.1:7777' },
    { Origin: 'http://q.corp.example', Host: 'q.corp.example' },
    { Origin: 'http://10.0.0.9:8080', Host: 'upstream', 'Quorate-Dashboard': '1' },
    { Origin: 'https://q.example', Host: 'q.example', 'Sec-Fetch-Site': 'same-origin' },
  ])
    t.is(await resultOf(port, 'POST /counter/a', headers), 200, JSON.stringify(headers));
  const viaTls = { Host: 'q.example', 'Sec-Fetch-Site': 'none', 'X-Forwarded-Proto': 'https' };
  t.is(await resultOf(port, 'GET /status', viaTls), 200);
});

test('a page whose name was rebound to the node can neither read nor write', async (t) => {
  const { port, service } = await serve(t);
  for (const headers of [
    CHROME,
    { Origin: EVIL },
    { Referer: `${EVIL}/` },
    { ...CHROME, 'X-Forwarded-Proto': 'https', 'X-Forwarded-Host': 'localhost' },
    // A page in Firefox that imitates Node.js.
    { 'User-Agent': 'node', 'Accept-Language': '*', 'Accept-Encoding': 'gzip, deflate', Priority: 'u=4' },
    { 'User-Agent': 'PowerShell/7', 'Accept-Language': '', 'Accept-Encoding': 'identity' },
  ]) {
    for (const line of [
      'GET /counter/a',
      'GET /counters',
      'GET /export',
      'GET /peer/id',
      'POST /counter/a',
    ]) {
      const result = await resultOf(port, line, { ...headers, Host: 'evil.example:7777' });
      t.is(result, '/problems/host-not-allowed', JSON.stringify([line, headers]));
    }
  }
  const viaProxy = { Origin: EVIL, Host: 'upstream', 'Quorate-Dashboard': '1' };
  t.is(await resultOf(port, 'POST /counter/a', viaProxy), '/problems/host-not-allowed');
  t.deepEqual(service.calls, []);
});

test('browsers may use addresses, private names, the names of nodes and allowed names', async (t) => {
  const { port } = await serve(t, {
    hosts: parseHosts('A.example,*.b.example'),
    configuration: () => ({ actors: ['node1.example:7000'], epoch: 1, nodes: [], leavers: [] }),
  });
  const resultFor = (Host: string) => resultOf(port, 'GET /counter/a', { ...CHROME, Host });
  const builtIn = ['10.0.0.1:7777', '[::1]:7777', 'localhost', 'quorate', 'q.default.svc.cluster.local'];
  for (const host of [...builtIn, 'node1.example:7000', 'a.EXAMPLE.:80', 'x.b.example'])
    t.is(await resultFor(host), 200, host);
  for (const host of ['10.0.0.1.evil.example', 'localhost.evil.example', 'xa.example', 'xb.example', 'a.b c'])
    t.is(await resultFor(host), '/problems/host-not-allowed', host);
  t.is(await resultOf(port, 'GET /readyz', { ...CHROME, Host: 'evil.example' }), 200);
});

test('clients that are not browsers may use any host name', async (t) => {
  const { port } = await serve(t);
  for (const headers of [
    { 'User-Agent': 'curl/8.5.0' },
    { 'User-Agent': 'python-requests/2.32', 'Accept-Encoding': 'gzip, deflate' },
    { 'Sec-Fetch-Mode': 'cors', 'Accept-Language': '*', 'Accept-Encoding': 'gzip, deflate' },
    // Node.js 26 omits Sec-Fetch-Mode over plain HTTP, except to loopback addresses.
    { 'User-Agent': 'node', 'Accept-Language': '*', 'Accept-Encoding': 'gzip, deflate' },
    { 'User-Agent': 'Deno/2.5', 'Accept-Language': '*', 'Accept-Encoding': 'gzip,br' },
    {
      'User-Agent': 'Mozilla/5.0 (Windows NT 10.0) PowerShell/7.5.0',
      'Accept-Encoding': 'gzip, deflate, br',
    },
  ])
    for (const line of ['POST /counter/a', 'GET /status'])
      t.is(await resultOf(port, line, { ...headers, Host: 'counters.example' }), 200);
});

test('with tokens enabled, a browser gets 401 under any host name', async (t) => {
  const { port } = await serve(t, {
    authenticator: new Authenticator({ anonymous: null, reportFailure() {}, authenticate: () => null }),
  });
  t.is(await resultOf(port, 'GET /status', { ...CHROME, Host: 'counters.example' }), 401);
});

test('--allow-hosts takes names without a scheme or a port', (t) => {
  t.deepEqual(parseHosts('*'), ['*']);
  for (const text of ['', 'http://a.example', 'a.example:7777', 'a.*.example', '*a.example', 'a.example,'])
    t.throws(() => parseHosts(text));
});
