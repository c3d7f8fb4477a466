/** What each recipe of docs/connect/gateways.md and its variants do with a request. A gateway that is not installed is skipped. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { parsePolicies } from '../../src/counter/policy/file.ts';
import { Authenticator } from '../../src/service/auth/authenticator.ts';
import { needsOf } from '../../testbed/gateways/proxies.ts';
import {
  GATEWAYS,
  type Gateway,
  HOSTILE,
  LIMIT,
  offers,
  type Setup,
  startGateway,
  type Variant,
} from '../../testbed/gateways/recipes.ts';
import { needing } from '../needs.ts';
import { ask, serve } from '../protocols/http/harness.ts';
import { tokensOf } from '../service/auth/access.ts';

const UNAVAILABLE =
  'HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n';

/** An address of the node at `port`. When it is "forgetful", the node counts a check, but the gateway gets a 503. */
async function startRelay(t: ExecutionContext, port: number) {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    const node = connect(port, '127.0.0.1');
    let isCheck = false;
    socket.on('data', (chunk) => (isCheck = chunk.includes('/gateway/')));
    socket
      .on('error', () => {})
      .on('close', () => node.destroy())
      .pipe(node);
    node.on('data', (chunk) => {
      if (isCheck && relay.isForgetful) socket.end(relay.hangsUp ? '' : UNAVAILABLE);
      else if (isCheck && relay.delay) void relay.delay().then(() => socket.write(chunk));
      else socket.write(chunk);
    });
    node.on('error', () => {}).on('close', () => socket.end());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const stop = () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  t.teardown(stop);
  const relay = {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    isForgetful: false,
    /** A forgetful relay sends no 503 either. */
    hangsUp: false,
    /** The response to a check waits for this. */
    delay: null as (() => Promise<void>) | null,
    sockets,
    stop,
  };
  return relay;
}

/** Starts the gateway with three addresses of one node, which requires a token. */
async function start(t: ExecutionContext, gateway: Gateway, setup: Setup = {}) {
  const tokens = tokensOf({ YOUR_TOKEN: { add: ['api/'] }, ops: { admin: true, read: ['*'] } });
  const clock = { now: Date.now() };
  const { port } = await serve(t, { clock, authenticator: new Authenticator(tokens) });
  const relays = await Promise.all([1, 2, 3].map(() => startRelay(t, port)));
  const read = async (path: string) =>
    (await ask(port, 'GET', path, { headers: { Authorization: 'Bearer ops' } })).text;
  const counted = async () => Number(await read('/counter/api%2F127.0.0.1/consistent_value'));
  const running = await startGateway(
    t,
    gateway,
    relays.map(({ address }) => address),
    setup,
  );
  return { ...running, tokens, relays, read, counted, clock };
}

for (const gateway of GATEWAYS) {
  const { name } = gateway;
  const check = needing(needsOf(gateway), test);
  const checkVariant = (
    variant: Variant,
    title: string,
    run: (t: ExecutionContext, setup: Setup) => Promise<void>,
  ) => {
    if (offers(gateway, variant))
      check(`${name} ${variant} ${title}`, (t) => run(t, { variants: [variant] }));
  };

  check(`${name} admits exactly the limit, whatever the end user sends`, async (t) => {
    const { send, received, read, counted, relays, clock } = await start(t, gateway);
    const order = (headers = {}) =>
      send({ path: '/orders?limit=999/1m', headers: { ...HOSTILE, ...headers }, body: 'pears' });

    // The application responds to this header with a 1xx.
    const first = await order({ Expect: '100-continue' });
    t.like(first, { status: 200, text: 'app pears' });
    // Traefik passes the headers of an admitted request to the application instead.
    const reported = name === 'Traefik' ? received[0] : first.headers;
    t.is(reported?.['ratelimit-policy'], '"1h";q=100;w=3600');
    t.regex(`${reported?.ratelimit}`, /^"1h";r=99;t=\d+;a=99;w=\d+$/);
    for (let sent = 0; sent < LIMIT; sent += 10) await Promise.all(Array.from({ length: 10 }, () => order()));
    const rejected = await order();
    t.deepEqual([rejected.status, rejected.text.trim()], [429, 'rate limit exceeded']);
    t.regex(
      `${rejected.headers.ratelimit} ${rejected.headers['retry-after']}`,
      /^"1h";r=0;t=(\d+);a=0;w=\1 \1$/,
    );
    t.deepEqual([first.headers['x-should-retry'], rejected.headers['x-should-retry']], [undefined, 'false']);
    const connections = relays.reduce((sum, { sockets }) => sum + sockets.size, 0);
    t.true(connections < LIMIT, `${connections} connections were opened`);
    t.deepEqual([received.length, await counted()], [LIMIT, LIMIT]);

    clock.now += 3_590_000;
    t.like(await order(), { status: 429, headers: { 'retry-after': '10', 'x-should-retry': undefined } });

    t.is((await order({ 'X-Api-Key': 'secret' })).status, 200);
    t.notRegex(await read('/counters'), /secret/);
  });

  check(`${name} presents its token to Quorate, and not to the application`, async (t) => {
    const { send, received, tokens } = await start(t, gateway);
    t.is((await send({ headers: HOSTILE })).status, 200);
    t.is(received[0]?.authorization, HOSTILE.Authorization);
    t.notRegex(JSON.stringify(received), /YOUR_TOKEN/);
    tokens.replace([]);
    t.is((await send()).status, 403);
  });

  check(`${name} forwards a large upload after a failover, and fails closed if all nodes fail`, async (t) => {
    const edit = (recipe: string) => recipe.replace('location / {', '$& client_max_body_size 10m;');
    const { send, received, relays } = await start(t, gateway, { edit });
    const body = 'x'.repeat(3_000_000);
    for (const relay of relays.slice(0, 2)) relay.isForgetful = true;
    const { status, text } = await send({ body });
    t.deepEqual([status, text.length], [200, `app ${body}`.length]);
    for (const relay of relays) relay.isForgetful = true;
    t.is((await send()).status, 503);
    for (const relay of relays) relay.stop();
    t.is((await send()).status, 503);
    t.is(received.length, 1);
  });

  if (name !== 'Traefik')
    check(`${name} counts a request once, however many nodes it tries`, async (t) => {
      const { send, relays, counted } = await start(t, gateway);
      for (const relay of relays.slice(0, 2)) relay.isForgetful = true;
      for (const _ of relays) t.is((await send({ headers: HOSTILE })).status, 200);
      t.is(await counted(), relays.length);
    });

  if (name === 'nginx')
    check('nginx counts a request once across an internal redirect', async (t) => {
      const edit = (recipe: string) =>
        recipe.replace('location / {', 'location /files { auth_request /_quorate; try_files /none /; }\n$&');
      const { send, counted } = await start(t, gateway, { edit });
      t.is((await send({ path: '/files' })).status, 200);
      t.is(await counted(), 1);
    });

  checkVariant('with plans', 'bills a request once if responses are lost', async (t, setup) => {
    const node = await serve(t);
    node.service.policies = parsePolicies(
      'policies: { api: { prefix: "api:", expire: never, history: 1, limit: 99/month } }',
    );
    const relays = await Promise.all([1, 2, 3].map(() => startRelay(t, node.port)));
    const addresses = relays.map(({ address }) => address);
    const { send } = await startGateway(t, gateway, addresses, setup);
    const order = () => send({ headers: { ...HOSTILE, 'X-Customer': 'acme' } });
    for (const _ of relays) t.is((await order()).status, 200);
    for (const relay of relays) relay.isForgetful = relay.hangsUp = true;
    t.is((await order()).status, 503);
    for (const relay of relays) relay.hangsUp = false;
    t.is((await order()).status, 503);
    t.is(Number((await ask(node.port, 'GET', '/counter/api:acme/consistent_value')).text), 5);
  });

  checkVariant('across continents', 'waits for a busy counter instead of asking again', async (t, setup) => {
    const { send, relays, counted } = await start(t, gateway, setup);
    for (const relay of relays) relay.delay = () => pause(name === 'Caddy' ? 5_200 : 2_200);
    t.is((await send()).status, 200);
    t.is(await counted(), 1);
  });

  // Caddy 2.6.2 keeps 32 by default (`keepalive_idle_conns_per_host` in its manual for `reverse_proxy`).
  if (name === 'Caddy')
    checkVariant('across continents', 'keeps its connections between batches of checks', async (t, setup) => {
      const { send, relays } = await start(t, gateway, setup);
      const size = 150;
      const batch = async () => {
        const { promise, resolve } = Promise.withResolvers<void>();
        let arrived = 0;
        for (const relay of relays)
          relay.delay = () => {
            if (++arrived === size) resolve();
            return promise;
          };
        await Promise.all(Array.from({ length: size }, () => send()));
        return relays.reduce((sum, { sockets }) => sum + sockets.size, 0);
      };
      const before = await batch();
      const opened = (await batch()) - before;
      t.true(opened < size / 2, `${opened} more connections were opened`);
    });

  checkVariant('with a cost', 'charges 5 for a POST', async (t, setup) => {
    const { send, counted } = await start(t, gateway, setup);
    t.is((await send({ headers: HOSTILE, body: 'pears' })).status, 200);
    t.is(await counted(), 5);
    await send({ headers: HOSTILE });
    t.is(await counted(), 6);
  });

  checkVariant('failing open', 'forwards a request unchecked only if all nodes fail', async (t, setup) => {
    const { send, received, relays, tokens } = await start(t, gateway, setup);
    t.is((await send({ path: '/crash', body: 'pears' })).status, 502);
    t.like(await send({ path: '/busy' }), { status: 503, text: 'app ' });
    t.is((await send({ headers: { 'X-Api-Key': 'a,b' } })).status, 400);
    tokens.replace([]);
    for (const headers of [
      { Cookie: 'x'.repeat(20_000) },
      { 'X-Api-Key': 'x'.repeat(900_000) },
      { Connection: 'Upgrade, Quorate-Limit', Upgrade: 'websocket' },
      { Expect: 'nothing' },
    ])
      await send({ headers }).catch(() => null);
    for (const relay of relays.slice(0, 2)) relay.isForgetful = true;
    t.is((await send()).status, 403);
    t.is(received.length, 2);

    const unchecked = {
      status: 200,
      text: 'app pears',
      headers: { ratelimit: undefined, 'retry-after': undefined },
    };
    for (const relay of relays) relay.isForgetful = true;
    t.like(await send({ body: 'pears' }), unchecked);
    for (const relay of relays) relay.stop();
    t.like(await send({ body: 'pears' }), unchecked);
    t.regex(`${(await send({ path: '/crash', body: 'pears' })).status}`, /^50[23]$/);
    t.is(received.length, 5);
    t.notRegex(JSON.stringify(received), /YOUR_TOKEN/);
  });

  checkVariant('with plans', "enforces each customer's plan", async (t, setup) => {
    const node = await serve(t);
    node.service.policies = parsePolicies(
      'policies: { api: { prefix: "api:", expire: never, plans: { free: { limit: 1/1h }, pro: { limit: 9/1h } } } }',
    );
    const { send, received } = await startGateway(t, gateway, Array(3).fill(`127.0.0.1:${node.port}`), setup);
    const order = () => send({ headers: { ...HOSTILE, 'X-Customer': 'acme' } });
    const assign = (plan: string) =>
      ask(node.port, 'PUT', '/counter/api:acme/plan', { body: JSON.stringify({ plan }) });
    t.is((await order()).status, 429);
    await assign('free');
    t.is((await order()).status, 200);
    t.like(await order(), { status: 429, headers: { 'retry-after': '3600', 'x-should-retry': 'false' } });
    await assign('pro');
    const upgraded = await order();
    const reported = name === 'Traefik' ? received[1] : upgraded.headers;
    t.deepEqual([upgraded.status, reported?.['ratelimit-policy']], [200, '"1h";q=9;w=3600']);
    t.deepEqual(
      received.map((headers) => headers['x-customer']),
      ['acme', 'acme'],
    );
  });
}
