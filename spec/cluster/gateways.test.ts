/** Runs the recipes of docs/gateways.md as written. A gateway that is not installed is skipped. */
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { Authenticator } from '../../src/http/authenticator.ts';
import { parsePolicies } from '../../src/policy/file.ts';
import { tokensOf } from '../auth/access.ts';
import { ask, serve } from '../http/harness.ts';
import { responding } from '../node/test-service.ts';
import { eventually, type NodeProcess, ProcessCluster } from './processes.ts';
import { isInstalled, PROXIES, type ProxyProgram, runProxy, snippetOf } from './proxies.ts';

/** The limit in every recipe. */
const LIMIT = 100;

let cluster: ProcessCluster;

test.before(async () => {
  cluster = await ProcessCluster.start(1);
});
test.after.always(() => cluster.dispose());

/** Starts the gateway in front of an application that echoes the body. All three node addresses lead to `nodePort`. */
async function startGateway(
  t: ExecutionContext,
  proxy: ProxyProgram,
  nodePort: number,
  edit = (s: string) => s,
) {
  const received: IncomingHttpHeaders[] = [];
  const application = createServer(async (request, response) => {
    received.push(request.headers);
    response.end(`app ${await text(request)}`);
  });
  await once(application.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => application.close().closeAllConnections());
  const snippet = edit(snippetOf('gateways.md', proxy))
    .replaceAll(/10\.0\.0\.\d:7777/g, `127.0.0.1:${nodePort}`)
    .replace('10.0.1.1:8080', `127.0.0.1:${(application.address() as AddressInfo).port}`);
  const { port, assertRunning } = await runProxy(t, proxy, snippet, cluster.directory);
  await eventually(`${proxy.name} serves`, async () => {
    assertRunning();
    const reply = await ask(port, 'GET', '/', { headers: { 'X-Api-Key': 'probe' } }).catch(() => null);
    // Traefik responds with 404 until it has loaded its routes.
    return reply?.status === 404 ? null : reply;
  });
  received.length = 0;
  return { port, received };
}

/** What a browser sends, and what an end user could try in order to evade the limit. */
const HOSTILE = {
  Host: 'shop.example',
  Origin: 'http://other.example',
  'User-Agent': 'Mozilla/5.0',
  Authorization: 'Bearer end-user',
  'Idempotency-Key': 'same',
  'Quorate-Limit': 'limit=999/1m',
  'Quorate-Token': 'forged',
  'X-Forwarded-For': '192.0.2.1',
};

for (const proxy of PROXIES.filter(({ name }) => name !== 'HAProxy')) {
  const { name } = proxy;
  const check = isInstalled(proxy) ? test.serial : test.serial.skip;

  check(`${name} admits exactly the limit, whatever the end user sends`, async (t) => {
    const [node] = cluster.nodes as [NodeProcess];
    const { port, received } = await startGateway(t, proxy, Number(new URL(node.url).port));
    await node.request('DELETE', '/counter/api%2F127.0.0.1');
    const order = (headers = {}) =>
      ask(port, 'POST', '/orders?limit=999/1m', { headers: { ...HOSTILE, ...headers }, body: 'pears' });

    const first = await order();
    t.like(first, { status: 200, text: 'app pears' });
    // Traefik passes the headers of an admitted request to the application instead.
    const reported = name === 'Traefik' ? received[0] : first.headers;
    t.is(reported?.['ratelimit-policy'], '"1h";q=100;w=3600');
    t.regex(`${reported?.ratelimit}`, /^"1h";r=99;t=\d+;a=99;w=\d+$/);
    await Promise.all(Array.from({ length: LIMIT + 4 }, () => order()));
    const rejected = await order();
    t.like(rejected, { status: 429, text: 'rate limit exceeded\n' });
    t.regex(
      `${rejected.headers.ratelimit} ${rejected.headers['retry-after']}`,
      /^"1h";r=0;t=(\d+);a=0;w=\1 \1$/,
    );
    t.is(received.length, LIMIT);
    t.is((await node.request('GET', '/counter/api%2F127.0.0.1/consistent_value')).body, `${LIMIT}`);

    t.is((await order({ 'X-Api-Key': `secret-${name}` })).status, 200);
    t.notRegex((await node.request('GET', '/counters')).body, /secret/);
  });

  check(`${name} presents its token to Quorate, and not to the application`, async (t) => {
    const tokens = tokensOf({ YOUR_TOKEN: { add: ['api/'] } });
    const node = await serve(t, { authenticator: new Authenticator(tokens) });
    const { port, received } = await startGateway(t, proxy, node.port);
    t.is((await ask(port, 'GET', '/', { headers: HOSTILE })).status, 200);
    t.is(received[0]?.authorization, HOSTILE.Authorization);
    t.notRegex(JSON.stringify(received), /YOUR_TOKEN/);
    tokens.replace([]);
    t.is((await ask(port, 'GET', '/')).status, 403);
  });

  check(`${name} fails closed without a majority, or open with unavailable=allow`, async (t) => {
    const node = await serve(t, {
      intercept: responding(() => ({ type: 'unavailable', reason: 'no majority' })),
    });
    const closed = await startGateway(t, proxy, node.port);
    t.is((await ask(closed.port, 'GET', '/')).status, 503);
    t.deepEqual(closed.received, []);
    const open = await startGateway(t, proxy, node.port, (recipe) =>
      recipe.replace('limit=100/1h', '$&&unavailable=allow'),
    );
    t.like(await ask(open.port, 'GET', '/'), { status: 200, headers: { ratelimit: undefined } });
  });
}

const NGINX = PROXIES[0] as ProxyProgram;

(isInstalled(NGINX) ? test.serial : test.serial.skip)("nginx enforces each customer's plan", async (t) => {
  const node = await serve(t);
  node.service.policies = parsePolicies(
    'policies: { api: { prefix: "api:", expire: never, plans: { free: { limit: 1/1h }, pro: { limit: 9/1h } } } }',
  );
  const location = snippetOf('gateways.md', { ...NGINX, name: 'nginx with plans' });
  const { port, received } = await startGateway(t, NGINX, node.port, (recipe) =>
    recipe
      .replace(/location = \/_quorate \{.*?\}/s, () => location)
      .replace('X-Api-Key $http_x_api_key', 'X-Customer $http_x_customer'),
  );
  const order = () => ask(port, 'GET', '/', { headers: { ...HOSTILE, 'X-Customer': 'acme' } });
  const assign = (plan: string) =>
    ask(node.port, 'PUT', '/counter/api:acme/plan', { body: JSON.stringify({ plan }) });
  t.is((await order()).status, 429);
  await assign('free');
  t.is((await order()).status, 200);
  t.like(await order(), { status: 429, headers: { 'retry-after': '3600' } });
  await assign('pro');
  t.like(await order(), { status: 200, headers: { 'ratelimit-policy': '"1h";q=9;w=3600' } });
  t.deepEqual(
    received.map((headers) => headers['x-customer']),
    ['acme', 'acme'],
  );
});
