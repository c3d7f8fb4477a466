import test from 'ava';
import type { ConfigRequest } from '../../../src/consensus/membership/results.ts';
import { uuidAt } from '../../../testbed/uuids.ts';
import { START_TIME } from '../../fake-clock.ts';
import { ask, serve } from './harness.ts';

test('POST /config normalizes addresses and preserves their order', async (t) => {
  const { port, service } = await serve(t);
  const nodes = ['10.0.0.2:7777', '[::1]:7778', '10.0.0.1', '2001:DB8:0::1', '10.0.0.1:7778'];
  const body = JSON.stringify({ actors: nodes, comment: 'ignored', __proto__: null });
  const reply = await ask(port, 'POST', '/config', { body });
  t.is(reply.status, 200);
  t.is(reply.text, 'configured: this is 10.0.0.1, one of 5\n');
  t.is(reply.headers['counter-node'], '10.0.0.1');
  t.deepEqual(service.calls, ['configure 10.0.0.2 [::1]:7778 10.0.0.1 2001:db8::1 10.0.0.1:7778']);
  const headers = { Accept: 'application/json' };
  const json = await ask(port, 'POST', '/config', { headers, body: '\ufeff {"actors":["10.0.0.1:7777"]}\n' });
  t.deepEqual(JSON.parse(json.text), { self: '10.0.0.1', changed: true, nodes: ['10.0.0.1'] });
});

test('POST /config accepts the maximum number of nodes', async (t) => {
  const { port, service } = await serve(t);
  const nodes = Array.from(
    { length: 128 },
    (_, index) => `[2001:db8:1234:5678:9abc:def0:1234:${index + 1}]:12345`,
  );
  t.is(
    (await ask(port, 'POST', '/config', { body: JSON.stringify({ actors: nodes }, null, 8) })).status,
    200,
  );
  t.is(service.calls[0]?.split(' ').length, 129);
});

test('POST /config passes on the epoch and the nodes to forget', async (t) => {
  const requests: ConfigRequest[] = [];
  const { port } = await serve(t, {
    configure: async (request) => {
      requests.push(request);
      return { type: 'configured', self: '::1', changed: true };
    },
  });
  const actors = ['10.0.0.1:7777'];
  for (const more of [{}, { epoch: 7, forget: ['10.0.0.2:7777', 'a1b2'] }])
    t.is((await ask(port, 'POST', '/config', { body: JSON.stringify({ actors, ...more }) })).status, 200);
  t.deepEqual(requests, [
    { addresses: ['10.0.0.1'], forget: [], epoch: null },
    { addresses: ['10.0.0.1'], forget: ['10.0.0.2', 'a1b2'], epoch: 7 },
  ]);
});

test('GET /config returns the members and the state transfer progress', async (t) => {
  const report = {
    actors: ['10.0.0.1'],
    epoch: 2,
    nodes: [{ address: '10.0.0.1', id: 'a', carriedOver: 0.5 }],
    leavers: [{ address: '10.0.0.2', id: 'b', drained: false }],
  };
  const { port } = await serve(t, { configuration: () => report });
  for (const headers of [{}, { Accept: 'application/json' }])
    t.deepEqual(JSON.parse((await ask(port, 'GET', '/config', { headers })).text), report);
});

test('POST /config maps each outcome to a status code', async (t) => {
  const outcomes = [
    [{ type: 'configured', self: '::1', changed: false }, 200, 'already configured: this is ::1, one of 1\n'],
    [{ type: 'changing', reason: 'counters are being taken over' }, 202, 'counters are being taken over\n'],
    [{ type: 'undecided', reason: 'no answer in time' }, 520, 'no answer in time\n'],
    [{ type: 'conflict', reason: 'other nodes' }, 409, 'other nodes\n'],
    [{ type: 'unidentified', reason: 'none is this node' }, 400, 'none is this node\n'],
    [{ type: 'unavailable', reason: 'storage failed' }, 503, 'storage failed\n'],
  ] as const;
  for (const [outcome, status, text] of outcomes) {
    const { port } = await serve(t, { configure: async () => outcome });
    const reply = await ask(port, 'POST', '/config', { body: '{"actors":["::1"]}' });
    t.is(reply.status, status);
    t.is(reply.text, text);
    t.is(reply.headers['retry-after'], status === 503 ? '1' : undefined);
  }
});

test('/livez returns 200 even if the node is not ready', async (t) => {
  const { port } = await serve(t, { self: null, readiness: () => ({ ready: false, reason: 'no config' }) });
  const reply = await ask(port, 'GET', '/livez');
  t.is(reply.status, 200);
  t.is(reply.text, 'ok');
});

test('across regions, successful responses include the distance, and errors do not', async (t) => {
  const batch = JSON.stringify({ requests: [{ method: 'POST', path: '/counter/a', body: '1' }] });
  for (const [farthest, distance] of [
    [0, undefined],
    [200, '200'],
  ] as const) {
    const { port } = await serve(t, { farthest });
    const distanceOf = async (path: string, body?: string) =>
      (await ask(port, body ? 'POST' : 'GET', path, body ? { body } : {})).headers['quorate-distance-ms'];
    for (const [path, body] of [
      ['/counter/a', '1'],
      ['/counter/a/value'],
      ['/counters/batch', batch],
      ['/readyz'],
    ] as const)
      t.is(await distanceOf(path, body), distance, path);
    t.is(await distanceOf('/counter/a?max=0', '1'), undefined);
  }
});

test('across regions, only the leader sends Quorate-Leader', async (t) => {
  for (const isLeader of [true, false]) {
    const { port } = await serve(t, { isLeader, farthest: 10 });
    t.is('quorate-leader' in (await ask(port, 'GET', '/readyz')).headers, isLeader);
  }
});

test('within a data center, only a write with a sequence gets Quorate-Leader', async (t) => {
  const { port } = await serve(t, { isLeader: true });
  const leaderOf = async (headers = {}) =>
    (await ask(port, 'POST', '/counter/a', { headers, body: '1' })).headers['quorate-leader'];
  t.is(await leaderOf(), undefined);
  t.is(await leaderOf({ 'Idempotency-Sequence': `${uuidAt(START_TIME, 1)}/1` }), 'true');
});

test('/readyz returns 200 or 503 with a reason', async (t) => {
  const ready = await serve(t);
  const yes = await ask(ready.port, 'GET', '/readyz');
  t.is(yes.status, 200);
  t.is(yes.text, 'ready, 1 of 1 nodes can be reached\n');
  const unready = await serve(t, { readiness: () => ({ ready: false, reason: 'no config' }) });
  const no = await ask(unready.port, 'GET', '/readyz');
  t.is(no.status, 503);
  t.is(no.text, 'no config\n');
  const headers = { Accept: 'application/json' };
  t.deepEqual(JSON.parse((await ask(ready.port, 'GET', '/readyz', { headers })).text), {
    ready: true,
    reason: 'ready, 1 of 1 nodes can be reached',
  });
  t.is(JSON.parse((await ask(unready.port, 'GET', '/readyz', { headers })).text).detail, 'no config');
});

test('HEAD returns the same status and headers as GET, without a body', async (t) => {
  const { port } = await serve(t);
  await ask(port, 'POST', '/counter/c', { body: '12345' });
  for (const path of ['/counter/c/value', '/counter/c/consistent_value', '/livez', '/readyz', '/nowhere']) {
    const get = await ask(port, 'GET', path);
    const head = await ask(port, 'HEAD', path);
    t.is(head.text, '');
    t.is(head.status, get.status);
    t.deepEqual({ ...head.headers, date: '' }, { ...get.headers, date: '' });
  }
});

test('OPTIONS lists the methods that a path allows', async (t) => {
  const { port, service } = await serve(t);
  for (const [path, allow] of [
    ['/counter/c', 'POST, PUT, DELETE, HEAD, GET'],
    ['/counter/c/value', 'HEAD, GET'],
    ['/config', 'POST, HEAD, GET'],
  ] as const) {
    const reply = await ask(port, 'OPTIONS', path);
    t.is(reply.status, 200);
    t.is(reply.headers.allow, allow);
    t.is(reply.text, `${allow}\n`);
  }
  t.is((await ask(port, 'OPTIONS', '/nowhere')).status, 404);
  t.deepEqual(service.calls, []);
});

test('an unexpected error goes to onError, and the client learns only whether anything may have changed', async (t) => {
  const secret = new Error('the password is xyzzy');
  const fail = () => {
    throw secret;
  };
  const { port, errors } = await serve(t, {
    intercept: fail,
    configure: fail,
    readiness: fail,
  });
  for (const [method, path, body] of [
    ['POST', '/counter/c', '1'],
    ['GET', '/counter/c/value', ''],
    ['GET', '/counter/c/consistent_value', ''],
    ['POST', '/config', '{"actors":["::1"]}'],
    ['GET', '/readyz', ''],
  ] as const) {
    for (const headers of [{}, { Accept: 'application/json' }]) {
      const reply = await ask(port, method, path, { headers, body });
      t.is(reply.status, method === 'GET' ? 500 : 520);
      t.notRegex(reply.text + JSON.stringify(reply.headers), /xyzzy|at |\.ts/);
      t.regex(
        reply.text,
        method === 'GET' ? /internal error(?!;)/ : /unknown whether the request took effect/,
      );
    }
  }
  t.is(errors.length, 10);
  t.true(errors.every((error) => error === secret));
});

test('routes under /peer/ are mounted alongside the client routes', async (t) => {
  const { port, errors } = await serve(t, {
    peerRoutes: (router) => {
      router.get('/peer/nonce', (ctx) => {
        ctx.body = 'nonce';
      });
      router.post('/peer/broken', () => {
        throw new Error('broken');
      });
    },
  });
  t.is((await ask(port, 'GET', '/peer/nonce')).text, 'nonce');
  t.is((await ask(port, 'POST', '/peer/broken')).status, 520);
  t.is((await ask(port, 'GET', '/peer/broken')).status, 405);
  t.is((await ask(port, 'GET', '/peer/none')).status, 404);
  t.is(errors.length, 1);
});
