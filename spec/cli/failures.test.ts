/** How commands report a failing node. */
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { bench } from '../../src/cli/bench.ts';
import { add } from '../../src/cli/counters.ts';
import { resize } from '../../src/cli/holds.ts';
import { usage } from '../../src/cli/usage.ts';
import { slowTest } from '../extent.ts';
import { quorate } from './quorate.ts';

async function fakeNode(t: ExecutionContext, handler: RequestListener): Promise<string> {
  const server = createServer(handler).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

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
    ['not-configured', 503, /quorate members add ADDRESS…$/],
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

test('a route that a node of 1.0 lacks is not blamed on a slash in the name', async (t) => {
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
    // The 403 ends the command when it reconnects.
    const node = await fakeNode(t, (_, response) =>
      response
        .writeHead(++requests === 1 ? 200 : 403, { 'Content-Type': 'text/event-stream' })
        .end(events.join('')),
    );
    return (await quorate('watch', 'a', '--available', '--timeout', '1m', '--node', node, ...flags)).output;
  };
  t.is(await watch(), '8\n9\n');
  t.is((await watch('--json')).match(/"at"/g)?.length, 3);
});

slowTest('status and welcome time out on a hung node', async (t) => {
  const node = await fakeNode(t, () => {});
  const began = performance.now();
  const [status, welcome] = await Promise.all([
    quorate('status', '--node', node),
    quorate('welcome', '--node', node),
  ]);
  t.regex(status.errors, /did not respond \(ETIMEDOUT\)/);
  t.regex(welcome.output, /No node is running/);
  t.true(performance.now() - began < 50_000);
});
