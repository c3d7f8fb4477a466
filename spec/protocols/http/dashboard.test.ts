import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import { QUERY_ROUND_TRIPS } from '../../../src/base/limits.ts';
import { peerTimeouts } from '../../../src/consensus/index.ts';
import { MAX_CONCURRENT_DASHBOARD_QUERIES } from '../../../src/protocols/http/routes/dashboard.ts';
import { ask, PATIENT, serve } from './harness.ts';

const HTML = { Accept: 'text/html,application/xhtml+xml,*/*;q=0.8' };

test('/ serves the dashboard to browsers and returns 404 to other clients', async (t) => {
  const { port, errors } = await serve(t);
  const page = await ask(port, 'GET', '/', { headers: HTML });
  t.like(page, { status: 200 });
  t.is(page.headers['content-type'], 'text/html; charset=utf-8');
  for (const headers of [{}, { Accept: '*/*' }, { Accept: 'application/json' }]) {
    t.is((await ask(port, 'GET', '/', { headers })).status, 404);
    t.is((await ask(port, 'POST', '/', { headers: { ...headers, ...HTML } })).status, 404);
  }
  t.deepEqual(errors, []);
});

test('the node serves all dashboard assets itself, under a strict Content-Security-Policy', async (t) => {
  const { port } = await serve(t);
  const page = await ask(port, 'GET', '/', { headers: HTML });
  t.regex(
    `${page.headers['content-security-policy']}`,
    /^default-src 'none'; script-src 'self'; style-src 'self'/,
  );
  const left = [...page.text.matchAll(/(?:src|href)="(.*?)"/g)].map(([, path = '']) => path);
  const files = new Set<string>();
  for (let path = left.pop(); path !== undefined; path = left.pop()) {
    if (files.has(path)) continue;
    files.add(path);
    const { status, text, headers } = await ask(port, 'GET', path);
    t.is(status, 200, path);
    if (!path.endsWith('.ts')) continue;
    t.is(headers['content-type'], 'text/javascript; charset=utf-8');
    t.notRegex(text, /^(?:interface|export interface|import type) /m, 'types are stripped');
    left.push(...[...text.matchAll(/from '\.\/(.*?)'/g)].map(([, name]) => `/dashboard/${name}`));
  }
  t.true(files.has('/dashboard/plot.ts'));
  t.is((await ask(port, 'GET', '/dashboard/none.ts')).status, 404);
});

test('dashboard queries go only to peers whose link is up', async (t) => {
  const asked = new Set<string>();
  const peer = createServer(PATIENT, ({ url = '' }, response) => {
    asked.add(url);
    response.end(url === '/status' ? '{"node": "a"}' : '{');
  }).listen(0, '127.0.0.1');
  t.teardown(() => peer.close());
  await once(peer, 'listening');
  const address = peer.address();
  if (typeof address === 'string' || address === null) throw new TypeError('not listening on TCP');
  const reached = `127.0.0.1:${address.port}`;
  const node = { id: 'a', carriedOver: 1 };
  const { port } = await serve(t, {
    configuration: () => ({
      actors: [],
      epoch: 1,
      nodes: [
        { ...node, address: '10.0.0.1', reachableSince: '' },
        { ...node, address: reached, reachableSince: '' },
        { ...node, address: '10.0.0.3', unreachableSince: '' },
      ],
      leavers: [],
    }),
  });
  const nodes = JSON.parse((await ask(port, 'GET', '/dashboard/nodes')).text);
  t.is(nodes.own.node, '10.0.0.1');
  t.deepEqual(nodes.others, { [reached]: { node: 'a' }, '10.0.0.3': null });
  const counters = JSON.parse((await ask(port, 'GET', '/dashboard/counters?prefix=a&limit=2')).text);
  t.deepEqual(counters, { own: { counters: [], next: null }, others: { [reached]: null, '10.0.0.3': null } });
  t.deepEqual([...asked], ['/status', '/counters?prefix=a&limit=2&stale']);
  t.is((await ask(port, 'GET', '/dashboard/counters?limit=0')).status, 400);
});

test("the dashboard asks the peers for a counter's details with the browser's token", async (t) => {
  const peer = createServer(PATIENT, ({ url, headers }, response) => {
    response.end(JSON.stringify([url, headers.authorization]));
  }).listen(0, '127.0.0.1');
  t.teardown(() => peer.close());
  await once(peer, 'listening');
  const address = `127.0.0.1:${(peer.address() as AddressInfo).port}`;
  const nodes = [{ id: 'a', carriedOver: 1, address, reachableSince: '' }];
  const { port } = await serve(t, { configuration: () => ({ actors: [], epoch: 1, nodes, leavers: [] }) });
  const headers = { Authorization: 'Bearer shop' };
  const { text } = await ask(port, 'GET', '/dashboard/details/a%2F..%2Fb%3F', { headers });
  t.deepEqual(JSON.parse(text)[address], ['/counter/a%2F..%2Fb%3F/details', 'Bearer shop']);
});

test('the dashboard reports a link that drops while the node waits for its peers', async (t) => {
  let link: object = { reachableSince: '' };
  const peer = createServer(PATIENT, ({ socket }) => {
    link = { unreachableSince: '' };
    socket.destroy();
  }).listen(0, '127.0.0.1');
  t.teardown(() => peer.close());
  await once(peer, 'listening');
  const node = { id: 'a', carriedOver: 1, address: `127.0.0.1:${(peer.address() as AddressInfo).port}` };
  const { port } = await serve(t, {
    configuration: () => ({ actors: [], epoch: 1, nodes: [{ ...node, ...link }], leavers: [] }),
  });
  const { own } = JSON.parse((await ask(port, 'GET', '/dashboard/nodes')).text);
  t.like(own.nodes[0], { unreachableSince: '' });
});

for (const [options, limitMs] of [
  [{}, peerTimeouts().status],
  [{ peerTimeoutMs: 900 }, 900],
  [{ farthest: 40 }, peerTimeouts().status + QUERY_ROUND_TRIPS * 40],
] as const)
  test(`a dashboard query waits ${limitMs} ms for a peer, given ${JSON.stringify(options)}`, async (t) => {
    const peer = createServer(PATIENT).listen(0, '127.0.0.1');
    t.teardown(() => peer.close());
    await once(peer, 'listening');
    const address = `127.0.0.1:${(peer.address() as AddressInfo).port}`;
    const nodes = [{ id: 'a', carriedOver: 1, address, reachableSince: '' }];
    const configuration = () => ({ actors: [], epoch: 1, nodes, leavers: [] });
    const { port, service } = await serve(t, { ...options, configuration });
    const responseAfter = async (ms: number) => {
      const reply = ask(port, 'GET', '/dashboard/nodes');
      const [, response] = await once(peer, 'request');
      service.clock.advance(ms);
      response.end('{}');
      return JSON.parse((await reply).text).others[address];
    };
    t.deepEqual(await responseAfter(limitMs - 1), {});
    t.is(await responseAfter(limitMs), null);
  });

test('a node forwards a limited number of dashboard queries to its peers at once', async (t) => {
  const peer = createServer(PATIENT).listen(0, '127.0.0.1');
  t.teardown(() => peer.close());
  await once(peer, 'listening');
  const address = `127.0.0.1:${(peer.address() as AddressInfo).port}`;
  const nodes = [{ id: 'a', carriedOver: 1, address, reachableSince: '' }];
  const { port } = await serve(t, { configuration: () => ({ actors: [], epoch: 1, nodes, leavers: [] }) });
  const queries: Promise<unknown>[] = [];
  while (queries.length < MAX_CONCURRENT_DASHBOARD_QUERIES) {
    queries.push(ask(port, 'GET', '/dashboard/nodes'));
    await once(peer, 'request');
  }
  t.is((await ask(port, 'GET', '/dashboard/nodes')).status, 503);
  peer.on('request', (_, response) => response.end('{}')).closeAllConnections();
  await Promise.all(queries);
  t.is((await ask(port, 'GET', '/dashboard/nodes')).status, 200);
});

test('a relayed peer is queried through its relay, which forwards nothing but dashboard queries to members', async (t) => {
  const peer = createServer(PATIENT, ({ url, headers: { authorization } }, response) => {
    response.end(JSON.stringify({ url, authorization }));
  }).listen(0, '127.0.0.1');
  t.teardown(() => peer.close());
  await once(peer, 'listening');
  const address = `127.0.0.1:${(peer.address() as AddressInfo).port}`;
  const node = { id: 'a', carriedOver: 1, address, reachableSince: '' };
  const report = { actors: [], epoch: 1, nodes: [node], leavers: [] };
  const relay = await serve(t, { configuration: () => report });
  const nodes = [{ ...node, via: `127.0.0.1:${relay.port}` }];
  const { port } = await serve(t, { configuration: () => ({ ...report, nodes }) });
  for (const [name, url] of [
    ['nodes', '/status'],
    ['counters?prefix=a%26', '/counters?prefix=a%26&stale'],
    ['details/a%2Fb', '/counter/a%2Fb/details'],
  ]) {
    const headers = { Authorization: 'Bearer shop' };
    const json = JSON.parse((await ask(port, 'GET', `/dashboard/${name}`, { headers })).text);
    t.deepEqual((json.others ?? json)[address], { url, authorization: 'Bearer shop' });
  }
  t.true(relay.sockets.length > 0, 'the relay was asked');
  for (const query of [
    { to: `127.0.0.1:${port}`, path: '/status' },
    { to: address, path: '/peer/id' },
    { to: address, path: '/counter/..\\peer\\id#/details' },
  ])
    t.is((await ask(relay.port, 'GET', `/dashboard/relay?${new URLSearchParams(query)}`)).status, 404);
});
