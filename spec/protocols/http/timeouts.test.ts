/** The timeouts of connections. The server checks them once per second, and so ends one at the first check past its limit. */
import { once } from 'node:events';
import { type AddressInfo, connect as connectSocket, createServer, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { KEEP_ALIVE_MS, LINGER_MS, REQUEST_TIMEOUT_MS, SEND_TIMEOUT_MS } from '../../../src/base/limits.ts';
import type { HttpResponse } from '../../../src/protocols/http/response.ts';
import { WATCH_HEARTBEAT_INTERVAL_MS } from '../../../src/protocols/http/routes/watch.ts';
import {
  HttpConnections,
  KEEP_ALIVE_GRACE_MS,
  TIMEOUT_CHECK_INTERVAL_MS,
} from '../../../src/protocols/http/wire/fast-path.ts';
import { FakeClock, START_TIME } from '../../fake-clock.ts';
import { ask, connectRaw, get, head, post, serve } from './harness.ts';

const IDLE_MS = KEEP_ALIVE_MS + KEEP_ALIVE_GRACE_MS;
const ALMOST = TIMEOUT_CHECK_INTERVAL_MS - 1;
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
  t.teardown(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  const { port } = server.address() as AddressInfo;
  return {
    clock,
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
  const { connect, clock } = await listen(t);
  for (const what of ['the first connection', 'a later connection']) {
    const { client, closed, isOpen } = await connect();
    clock.advance(REQUEST_TIMEOUT_MS + ALMOST);
    t.true(isOpen(), what);
    clock.advance(1);
    t.regex(await client.closed(), LATE, what);
    clock.advance(LINGER_MS);
    await closed;
  }
});

test('a client that is waiting for a response never times out as idle', async (t) => {
  const { connect, asked, clock } = await listen(t);
  const { client, isOpen } = await connect();
  client.write(post('c', '1'));
  const answer = await asked();
  clock.advance(1_000_000);
  t.true(isOpen());
  answer('1');
  await client.received(/\r\n\r\n1$/);
});

test('the keep-alive timeout restarts with each response', async (t) => {
  const { connect, asked, clock } = await listen(t);
  const { client, closed, isOpen } = await connect();
  for (const text of ['1', '2']) {
    client.write(post('c', '1'));
    (await asked())(text);
    await client.received(new RegExp(`\\r\\n\\r\\n${text}$`));
    clock.advance(IDLE_MS);
  }
  clock.advance(ALMOST);
  t.true(isOpen());
  clock.advance(1);
  await closed;
  t.notRegex(await client.closed(), /408/);
});

test('the client gets the full timeout to read the final response before the connection is closed', async (t) => {
  const { connections, connect, asked, clock } = await listen(t);
  const { client, closed, isOpen } = await connect();
  client.write(post('c', '1'));
  const answer = await asked();
  clock.advance(1_000_000);
  connections.isStopping = true;
  answer('1');
  clock.advance(IDLE_MS + ALMOST);
  t.true(isOpen());
  t.regex(await client.received(/\r\n\r\n1$/), /Connection: close/);
  client.endWriting();
  await closed;
});

test('a client that stops reading is disconnected after the send timeout', async (t) => {
  const { port, sockets, asked, clock } = await listen(t);
  const client = connectSocket(port, '127.0.0.1').pause();
  t.teardown(() => client.destroy());
  client.on('error', () => {}).write(post('c', '1'));
  // Larger than the kernel's socket buffers.
  (await asked())('x'.repeat(30_000_000));
  clock.advance(SEND_TIMEOUT_MS + ALMOST);
  t.is(sockets[0]?.destroyed, false);
  clock.advance(1);
  t.is(sockets[0]?.destroyed, true);
});

test('a connection that node:http has served has the same keep-alive timeout, and no timer of its own', async (t) => {
  const { send, service } = await serve(t);
  const { client, socket } = await send(get('/livez'));
  t.regex(await client.received(/ok$/), new RegExp(`Keep-Alive: timeout=${KEEP_ALIVE_MS / 1_000}\r\n`));
  t.falsy(socket.timeout);
  service.clock.advance(IDLE_MS + ALMOST);
  t.false(socket.destroyed);
  service.clock.advance(1);
  t.true(socket.destroyed);
});

test('a client that gets its response in the middle of its body has a moment to stop sending', async (t) => {
  const { send, service } = await serve(t);
  const { client, socket } = await send(head(5_000));
  await client.received('may have at most');
  await service.clock.elapse(LINGER_MS - 1);
  t.true(socket.writable);
  service.clock.advance(1);
  t.regex(await client.closed(), /^HTTP\/1\.1 413 /);
});

test('an idle watch gets a keep-alive comment at each heartbeat', async (t) => {
  const { send, service } = await serve(t);
  const { client, socket } = await send(get('/counter/c', 'Accept: text/event-stream'));
  await client.received('data: 0');
  for (const count of [1, 2]) {
    const { bytesWritten } = socket;
    await service.clock.elapse(WATCH_HEARTBEAT_INTERVAL_MS - 1);
    t.is(socket.bytesWritten, bytesWritten);
    service.clock.advance(1);
    await client.received((text) => text.split(': keep-alive\n\n').length > count);
  }
});

test("the fast path's Date header changes with each second", async (t) => {
  const { port, service } = await serve(t, { clock: { now: START_TIME + 400 } });
  const dateAfter = async (ms: number) => {
    service.clock.advance(ms);
    return Date.parse((await ask(port, 'GET', '/counter/c/value')).headers.date ?? '') - START_TIME;
  };
  t.deepEqual([await dateAfter(0), await dateAfter(599), await dateAfter(1)], [0, 0, 1_000]);
});
