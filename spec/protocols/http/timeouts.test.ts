/** Idle and send timeouts, tested with a mock clock. */
import { once } from 'node:events';
import { type AddressInfo, connect as connectSocket, createServer, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { KEEP_ALIVE_MS, SEND_TIMEOUT_MS } from '../../../src/base/limits.ts';
import type { HttpResponse } from '../../../src/protocols/http/response.ts';
import { HttpConnections, KEEP_ALIVE_GRACE_MS } from '../../../src/protocols/http/wire/fast-path.ts';
import { FakeClock } from '../../fake-clock.ts';
import { connectRaw, post } from './harness.ts';

const LATE = /^HTTP\/1\.1 408 .*did not arrive in time\n$/s;

/** A server that responds only when the test tells it to. */
async function listen(t: ExecutionContext) {
  const asked: ((answer: HttpResponse) => void)[] = [];
  const sockets: Socket[] = [];
  const clock = new FakeClock();
  let arrived = () => {};
  const connections = new HttpConnections({
    serveFast(_, done) {
      asked.push(done);
      arrived();
    },
    connectHttp: (socket) => ({ parse: () => socket.destroy(), end: () => {} }),
    busy: () => {},
    idle: () => {},
    clock,
  });
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    sockets.push(socket);
    connections.accept(socket);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const { port } = server.address() as AddressInfo;
  return {
    seconds: (count: number) => clock.advance(count * 1_000),
    connections,
    port,
    sockets,
    async connect() {
      const accepted = once(server, 'connection');
      const client = await connectRaw(t, port);
      await accepted;
      const socket = sockets.at(-1);
      if (socket === undefined) throw new Error('no connection was accepted');
      return { client, closed: once(socket, 'close'), isOpen: () => !socket.destroyed };
    },
    /** Waits for a request, and returns a function that responds to it. */
    async asked() {
      if (asked.length === 0) await new Promise<void>((resolve) => (arrived = resolve));
      return (text: string) => asked.shift()?.({ status: 200, headers: {}, text, json: {} });
    },
  };
}

test('a connection that sends no request gets 408 and is closed', async (t) => {
  const { connect, seconds } = await listen(t);
  for (const what of ['the first connection', 'a later connection']) {
    const { client, closed, isOpen } = await connect();
    seconds(10);
    t.true(isOpen(), what);
    seconds(1);
    t.regex(await client.closed(), LATE, what);
    await closed;
  }
});

test('a client that is waiting for a response never times out as idle', async (t) => {
  const { connect, asked, seconds } = await listen(t);
  const { client, isOpen } = await connect();
  client.write(post('c', '1'));
  const answer = await asked();
  seconds(1_000);
  t.true(isOpen());
  answer('1');
  await client.received(/\r\n\r\n1$/);
});

test('the keep-alive timeout restarts with each response', async (t) => {
  const { connect, asked, seconds } = await listen(t);
  const { client, closed, isOpen } = await connect();
  for (const text of ['1', '2']) {
    client.write(post('c', '1'));
    (await asked())(text);
    await client.received(new RegExp(`\\r\\n\\r\\n${text}$`));
    seconds((KEEP_ALIVE_MS + KEEP_ALIVE_GRACE_MS) / 1_000);
    t.true(isOpen());
  }
  seconds(1);
  await closed;
  t.notRegex(await client.closed(), /408/);
});

test('the client gets the full timeout to read the final response before the connection is closed', async (t) => {
  const { connections, connect, asked, seconds } = await listen(t);
  const { client, closed, isOpen } = await connect();
  client.write(post('c', '1'));
  const answer = await asked();
  seconds(1_000);
  connections.isStopping = true;
  answer('1');
  seconds(60);
  t.true(isOpen());
  t.regex(await client.received(/\r\n\r\n1$/), /Connection: close/);
  client.endWriting();
  await closed;
});

test('a client that stops reading is disconnected after the send timeout', async (t) => {
  const { port, sockets, asked, seconds } = await listen(t);
  const client = connectSocket(port, '127.0.0.1').pause();
  t.teardown(() => client.destroy());
  client.on('error', () => {}).write(post('c', '1'));
  // Larger than the kernel's socket buffers.
  (await asked())('x'.repeat(30_000_000));
  seconds(SEND_TIMEOUT_MS / 1_000);
  t.is(sockets[0]?.destroyed, false);
  seconds(1);
  t.is(sockets[0]?.destroyed, true);
});
