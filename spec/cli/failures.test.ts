/** How commands report a failing node. */
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { bench } from '../../src/cli/bench.ts';
import { add } from '../../src/cli/counters.ts';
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
