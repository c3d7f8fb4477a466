import test from 'ava';
import { KEEP_ALIVE_MS } from '../../../src/base/limits.ts';
import { delayedWrites } from '../../app/node/test-service.ts';
import { connectRaw, echo, post, serve, TO_NODE_HTTP } from './harness.ts';

test('an upgraded connection keeps the bytes sent with its head and has no timeout', async (t) => {
  const { port, service } = await serve(t, { upgrades: echo });
  const link = await connectRaw(t, port);
  link.write('GET /echo HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\nearly');
  t.regex(await link.received('early'), /^HTTP\/1\.1 101 Switching Protocols\r\n.*\r\n\r\nearly$/s);
  service.clock.advance(2 * KEEP_ALIVE_MS);
  link.write(' and late');
  t.regex(await link.received('and late'), /early and late$/);
});

for (const [what, upgrades] of [
  ['to an unsupported protocol', echo],
  ['on a server without upgrades', undefined],
] as const) {
  test(`an upgrade request ${what} is served as a normal request`, async (t) => {
    const { port } = await serve(t, upgrades === undefined ? {} : { upgrades });
    const client = await connectRaw(t, port);
    const h2c =
      'Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAoAAAAAIAAAAA';
    client.write(post('c', '1', h2c));
    t.regex(await client.received('\r\n\r\n1'), /^HTTP\/1\.1 200 OK\r\n/);
    client.write(post('c', '2'));
    t.regex(await client.received(/1HTTP.*\r\n\r\n/s), /\r\n\r\n1HTTP\/1\.1 200 OK\r\n/);
  });
}

test('a pipelined upgrade waits for the responses to the requests before it', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { port, drain } = await serve(t, { upgrades: echo, intercept });
  const client = await connectRaw(t, port);
  const upgrade = 'GET /echo HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n';
  client.write(post('c', '1', TO_NODE_HTTP) + post('c', '2') + upgrade);
  await arrived(1);
  release();
  await arrived(2);
  release();
  t.regex(
    await client.received('HTTP/1.1 101 '),
    /^HTTP\/1\.1 200 .*\r\n\r\n1HTTP\/1\.1 200 .*\r\n\r\n3HTTP\/1\.1 101 /s,
  );
  t.deepEqual(await drain(), { cut: 0 });
});
