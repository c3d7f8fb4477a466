/** What the process of a command prints about a failing node. */
import { once } from 'node:events';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import test from 'ava';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { fullTest } from '../../extent.ts';
import { fakeNode } from './fake-node.ts';

test('a repeated --node warns that only the last one is used', async (t) => {
  const node = await fakeNode(t, (_, response) => response.end('{"value":"4"}'));
  const { output, errors } = await quorate('get', 'a', '--node', 'other.invalid', '--node', node);
  t.is(output, '4\n');
  t.regex(errors, /^quorate: ignoring --node other.invalid.*commas.\n$/);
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
