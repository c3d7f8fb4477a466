/** How commands report a failing node. */
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import { bench } from '../../../src/app/cli/bench.ts';
import { add } from '../../../src/app/cli/counters.ts';
import { resize } from '../../../src/app/cli/holds.ts';
import { addMembers } from '../../../src/app/cli/members.ts';
import { UnavailableError, withRetries } from '../../../src/app/cli/request.ts';
import { usage } from '../../../src/app/cli/usage.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { fullTest } from '../../extent.ts';

async function fakeNode(t: ExecutionContext, handler: RequestListener): Promise<string> {
  const server = createServer(handler).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Makes each reading of the clock a minute later than the last. */
function speedUpTime(t: ExecutionContext): void {
  let now = performance.now();
  const mocked = mock.method(performance, 'now', () => (now += 60_000));
  t.teardown(() => mocked.mock.restore());
}

/** Nothing listens on these ports. The nodes with the numbers in `down` are unreachable. */
function transferOf(size: number, down: readonly number[]) {
  const nodes = Array.from({ length: size }, (_, at) => ({
    address: `127.0.0.1:${at + 1}`,
    id: `${at + 1}`,
    carriedOver: 0.5,
    ...(down.includes(at + 1) && { unreachableSince: '2026-12-30T00:00:00Z' }),
  }));
  return { actors: nodes.map(({ address }) => address), epoch: 2, nodes, leavers: [] };
}

for (const [lost, during] of [
  ['the new majority', transferOf(4, [3, 4])],
  ['the old majority', transferOf(5, [2, 3])],
  ['all nodes', null],
] as const)
  test(`a membership change stops waiting for a transfer that has lost ${lost}`, async (t) => {
    let report: object | null = transferOf(3, []);
    const node = await fakeNode(t, ({ method, socket }, response) => {
      if (report === null) return void socket.destroy();
      response.writeHead(method === 'POST' ? 202 : 200).end(JSON.stringify(report));
      if (method === 'POST') report = during;
    });
    speedUpTime(t);
    const message = during === null ? /has stalled\./ : /has stalled.* unreachable: .*127.0.0.1:3/;
    const failure = await t.throwsAsync(addMembers(['127.0.0.1:4'], { node: [node] }), { message });
    t.like(failure, { kind: 'unknown' });
  });

test('a rejected node may be configured together with the member that rejected it', async (t) => {
  const empty = { actors: [], epoch: 0, nodes: [], leavers: [] };
  const node = await fakeNode(t, ({ method, url }, response) => {
    if (method === 'POST') response.writeHead(409).end('the node has decided');
    else response.end(JSON.stringify(url === '/readyz' ? { rejectedBy: '127.0.0.1:1' } : empty));
  });
  await t.throwsAsync(addMembers([node, '127.0.0.1:1'], { node: [node] }), {
    message: 'the node has decided',
  });
});

test('it keeps waiting while the nodes copy keys, which shows no progress', async (t) => {
  let polls = 0;
  const node = await fakeNode(t, ({ method }, response) => {
    const nodes = [{ address: 'a', id: 'a', carriedOver: ++polls < 6 ? 0.99 : 1 }];
    response
      .writeHead(method === 'POST' ? 202 : 200)
      .end(JSON.stringify({ actors: ['a'], epoch: 2, nodes, leavers: [] }));
  });
  speedUpTime(t);
  const log = mock.method(console, 'log', () => {});
  t.teardown(() => log.mock.restore());
  await t.notThrowsAsync(addMembers(['a'], { node: [node], json: true }));
});

test('creating a cluster waits for nodes that take seconds to connect', async (t) => {
  let now = 0;
  let isPosted = false;
  const node = await fakeNode(t, ({ method }, response) => {
    isPosted ||= method === 'POST';
    if (isPosted) now += 1_000;
    const report = isPosted ? transferOf(2, now < 6_000 ? [2] : []) : { ...transferOf(0, []), epoch: 0 };
    response.end(JSON.stringify(report));
  });
  mock.method(performance, 'now', () => now);
  const log = mock.method(console, 'log', () => {});
  t.teardown(() => mock.restoreAll());
  await addMembers([node], { node: [node], json: true });
  t.deepEqual(JSON.parse(log.mock.calls[0]?.arguments[0]), transferOf(2, []));
});

test('a command gives a node on another continent time to connect and respond', async (t) => {
  let writes = 0;
  const distant = () =>
    fakeNode(t, ({ method }, response) => {
      if (method === 'POST') writes += 1;
      setTimeout(() => response.writeHead(400).end(), 700);
    });
  const node = [await distant(), await distant()];
  await t.throwsAsync(add('a', 1n, { node, timeout: 60_000 }), { message: /returned 400/ });
  t.is(writes, 1);
});

test('attempts that are slow to fail are retried for minutes, not for half an hour', async (t) => {
  let attempts = 0;
  speedUpTime(t);
  await t.throwsAsync(withRetries(() => Promise.reject(new UnavailableError(`attempt ${++attempts}`))));
  t.true(attempts > 1 && attempts <= 5, `${attempts} attempts`);
});

test('bench reports an unknown outcome if its node dies', async (t) => {
  const node = await fakeNode(t, ({ method, url, headers, socket }, response) => {
    if (method === 'POST') socket.destroy();
    else response.end(url === '/config' ? JSON.stringify({ nodes: [{ address: headers.host }] }) : '0');
  });
  const failure = await t.throwsAsync(bench({ node: [node], seconds: 1, clients: 1, counters: 1 }));
  t.like(failure, { kind: 'unknown' });
});

test('hints for the command line depend on the error code, not on the message', async (t) => {
  for (const [code, status, message] of [
    ['not-configured', 503, /quorate members add ADDRESS…\n.*quorate restore/],
    ['min-required', 400, /--min 0.$/],
    ['token-needed', 401, /Set QUORATE_TOKEN/],
  ] as const) {
    const node = await fakeNode(t, (_, response) =>
      response.writeHead(status, { 'Quorate-Error': code }).end('any text'),
    );
    // A 503 is retried until the timeout, which must leave a busy machine time for one response.
    await t.throwsAsync(add('a', 1n, { node: [node], timeout: status === 503 ? 3_000 : 60_000 }), {
      message,
    });
  }
});

test('a failed write reports every listed node', async (t) => {
  const failing = (code: string, reason: string) =>
    fakeNode(t, (_, response) => response.writeHead(503, { 'Quorate-Error': code }).end(reason));
  const node = [
    await fakeNode(t, ({ socket }) => socket.destroy()),
    await failing('not-configured', 'any text'),
    await failing('unavailable', 'no majority'),
  ];
  const { message } = await t.throwsAsync(add('a', 1n, { node, timeout: 300 }));
  const [, ...lines] = message.split('\n  ');
  t.deepEqual(
    lines.map((line) => line.split(' ')[0]),
    node,
  );
});

test('a repeated --node warns that only the last one is used', async (t) => {
  const node = await fakeNode(t, (_, response) => response.end('{"value":"4"}'));
  const { output, errors } = await quorate('get', 'a', '--node', 'other.invalid', '--node', node);
  t.is(output, '4\n');
  t.regex(errors, /^quorate: ignoring --node other.invalid.*commas.\n$/);
});

test('a route that an older node lacks is not blamed on a slash in the name', async (t) => {
  const old = await fakeNode(t, ({ url }, response) =>
    response
      .writeHead(404, { 'Quorate-Error': 'not-found' })
      .end(`no such path: "${url}"; if the hold's ID contains "/", encode it as %2F: "…"`),
  );
  const options = { node: [old], timeout: 60_000 };
  const message = /^[^%]*needs an upgrade[^%]*$/;
  await t.throwsAsync(resize('a', 'h', 3n, { ...options, revision: 1n }), { message });
  await t.throwsAsync(usage('a', options), { message });
});

test('usage rejects a name that would change the path', async (t) => {
  await t.throwsAsync(usage('..', { node: ['127.0.0.1:9'] }), { message: /name cannot be "\.\."/ });
});

test('watch --available repeats a number only in JSON, where other fields have changed', async (t) => {
  const events = [
    [10, -2, 8],
    [8, 0, 8],
    [9, 0, 9],
  ].map(
    ([value, held, available], id) => `id: ${id}\ndata: ${JSON.stringify({ value, held, available })}\n\n`,
  );
  const watch = async (...flags: string[]) => {
    let requests = 0;
    // Events that arrive together are coalesced, so each gets a connection. The 403 ends the command.
    const node = await fakeNode(t, (_, response) =>
      response
        .writeHead(requests < events.length ? 200 : 403, { 'Content-Type': 'text/event-stream' })
        .end(events[requests++]),
    );
    return (await quorate('watch', 'a', '--available', '--timeout', '1m', '--node', node, ...flags)).output;
  };
  t.is(await watch(), '8\n9\n');
  t.is((await watch('--json')).match(/"at"/g)?.length, 3);
});

fullTest('status and welcome time out on a hung node', async (t) => {
  const node = await fakeNode(t, () => {});
  const began = performance.now();
  const silent = createTcpServer((socket) => socket.on('error', () => {})).listen(0, '127.0.0.1');
  t.teardown(() => void silent.close());
  await once(silent, 'listening');
  const [status, secure, welcome] = await Promise.all([
    quorate('status', '--node', node),
    quorate('status', '--node', `https://127.0.0.1:${(silent.address() as AddressInfo).port}`),
    quorate('welcome', '--node', node),
  ]);
  for (const { errors } of [status, secure]) t.regex(errors, /did not respond \(ETIMEDOUT\)/);
  t.regex(welcome.output, /No node is running/);
  t.true(performance.now() - began < 50_000);
});
