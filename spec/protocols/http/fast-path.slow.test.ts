import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import * as fc from 'fast-check';
import { MAX_PIPELINED } from '../../../src/base/limits.ts';
import { adopt } from '../../../src/base/net/sockets.ts';
import { createHandler } from '../../../src/protocols/http/app.ts';
import { HttpConnections, type HttpConnectionsOptions } from '../../../src/protocols/http/wire/fast-path.ts';
import { delayedWrites, TestService } from '../../app/node/test-service.ts';
import { runs } from '../../extent.ts';
import { FakeClock } from '../../fake-clock.ts';
import { until } from '../../until.ts';
import { ask, connectRaw, get, post, type RawClient, serve, TO_NODE_HTTP, withoutSlots } from './harness.ts';

const OPTIONS: HttpConnectionsOptions = {
  serveFast: (_, done) => done({ status: 200, headers: {}, text: '1', json: {} }),
  connectHttp: (socket) => ({ parse: () => socket.destroy(), end: () => {} }),
  busy: () => {},
  idle: () => {},
  clock: new FakeClock(),
};

/** Whether the response includes its entire body. */
function isComplete(answer: string): boolean {
  const [, length] = /^HTTP.*\r\nContent-Length: (\d+)\r\n/s.exec(answer) ?? [];
  return Buffer.byteLength(answer.split('\r\n\r\n')[1] ?? '') === Number(length);
}

const undated = (text: string) => text.replace(/\r\nDate: [A-Z][a-z]{2}, [^\r]* GMT\r\n/, '\r\n');

/** A handler takes milliseconds to create, so the serial tests share one, and replace the service behind it. */
let current = new TestService();
const { serveFast } = createHandler({
  service: current,
  execute: (request, done) => current.execute(request, done),
  onError: () => {},
});

/** Sends `pieces` and returns the responses, followed by `left to node:http: …` for any remaining input. */
async function answersTo(pieces: readonly string[]): Promise<string> {
  const [client, accepted] = duplexPair();
  let [text, left] = ['', ''];
  client.on('data', (bytes: Buffer) => (text += bytes));
  current = new TestService();
  const connections = new HttpConnections({
    ...OPTIONS,
    // Delay some responses, so that they complete out of order.
    serveFast(request, done, socket) {
      if (request.body === '2')
        serveFast(request, (known) => void setImmediate().then(() => done(known)), socket);
      else serveFast(request, done, socket);
    },
    connectHttp() {
      left = 'left to node:http: ';
      return { parse: (bytes) => (left += bytes), end: () => {} };
    },
  });
  connections.accept(accepted as unknown as Socket);
  for (const piece of pieces) {
    client.write(Buffer.from(piece, 'latin1'));
    await setImmediate();
  }
  // A connection may pause for a turn between two requests.
  for (let idle = 0; idle < 3; idle = connections.inFlight === 0 ? idle + 1 : 0) await setImmediate();
  client.destroy();
  connections.close();
  return withoutSlots(text).replaceAll(/\r\nDate: [^\r]*/g, '') + left;
}

const REQUESTS = [
  post('c', '1'),
  post('c', '2', 'Authorization: a'),
  post('c', '2'),
  post('c', 'x'),
  post('c', '1', 'Idempotency-Key: k'),
  post('%zz', '1'),
  post('c', '3', 'Accept: application/json'),
  get('/counter/c/value'),
  get('/counter/c/consistent_value', 'traceparent: 00-1-2-3'),
  get('/counter/c/consistent_value?nodes=all'),
  post('c?max=10', '1'),
  get('/counter/none'),
];
/** Requests that end the fast path's handling of a connection. */
const LAST = [
  post('c', '2', 'Connection: close'),
  post('c', '1').replace('HTTP/1.1', 'HTTP/1.0'),
  get('/livez'),
  post('c', '2', 'Expect: 100-continue'),
  'rubbish\r\n\r\n',
];

test('a request gets the same response wherever it is split', async (t) => {
  for (const request of [...REQUESTS, ...LAST]) {
    const whole = await answersTo([request]);
    t.regex(whole, /^(HTTP\/1\.1 [245]|left to)/);
    if (whole.startsWith('left')) continue;
    for (let at = 1; at < request.length; at += 1) {
      t.is(await answersTo([request.slice(0, at), request.slice(at)]), whole, request.slice(0, at));
    }
  }
});

test('pipelined requests get the same responses in the same order, however they are split', async (t) => {
  const requests = fc.tuple(
    fc.array(fc.constantFrom(...REQUESTS), { maxLength: 6 }),
    fc.constantFrom(...LAST),
  );
  const cuts = fc.array(fc.double({ min: 0, max: 1, noNaN: true }), { maxLength: 6 });
  await fc.assert(
    fc.property(requests, cuts, async ([before, last], fractions) => {
      const all = [...before, last];
      const text = all.join('');
      const ends = fractions.map((fraction) => Math.floor(fraction * text.length)).sort((a, b) => a - b);
      const pieces = [...ends, text.length].map((end, index) => text.slice(ends[index - 1] ?? 0, end));
      t.is(await answersTo(pieces.filter((piece) => piece !== '')), await answersTo(all));
    }),
    { numRuns: runs(300) },
  );
});

test('the fast path sends the same bytes as node:http', async (t) => {
  const [one, other] = [await serve(t), await serve(t)];
  const client = await connectRaw(t, one.port);
  const viaHttp = await connectRaw(t, other.port);
  const requests = [
    (...fields: string[]) => post('c', '12', ...fields),
    (...fields: string[]) => post('c', ' 007\n', ...fields),
    (...fields: string[]) => post('c', '', ...fields),
    (...fields: string[]) => post('c', 'x\xe9', ...fields),
    (...fields: string[]) => post('c', '9'.repeat(1_001), ...fields),
    (...fields: string[]) => get('/counter/c/value', ...fields),
    (...fields: string[]) => get('/counter/c/consistent_value', ...fields),
    (...fields: string[]) => get('/counter/none/value', ...fields),
  ];
  const exchange = async (raw: RawClient, request: string, seen: number) => {
    raw.write(request);
    const text = await raw.received((all) => isComplete(all.slice(seen)));
    return text.slice(seen);
  };
  let [seen, seenViaHttp] = [0, 0];
  for (const request of requests) {
    const answer = await exchange(client, request(), seen);
    const wanted = await exchange(viaHttp, request(TO_NODE_HTTP), seenViaHttp);
    seen += answer.length;
    seenViaHttp += wanted.length;
    t.is(undated(answer), undated(wanted));
    t.not(undated(answer), answer);
  }
  t.deepEqual(one.service.calls, other.service.calls);
});

test('a request of any kind that follows one in flight is answered after it', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { service, send } = await serve(t, { intercept });
  const { client, socket } = await send(post('c', '1'));
  const pipeline = (request: string) => {
    const total = socket.bytesRead + request.length;
    client.write(request);
    return until(() => socket.bytesRead === total);
  };
  await arrived(1);
  await pipeline(get('/counter/c/value'));
  release();
  await client.received(/\r\n\r\n1HTTP\/1\.1 200 .*\r\n\r\n1$/s);
  client.write(post('c', '2'));
  await arrived(2);
  await pipeline(get('/livez', 'X: y'));
  release();
  await client.received(/\r\n\r\n3HTTP\/1\.1 200 .*\r\n\r\nok$/s);
  client.write(post('c', '3', 'Connection: close'));
  await arrived(3);
  release();
  t.regex(await client.closed(), /\r\nConnection: close\r\n\r\n6$/);
  t.is(service.calls.length, 4);
});

test('requests beyond the pipelining limit wait for earlier responses', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { port, service } = await serve(t, { intercept });
  const client = await connectRaw(t, port);
  client.write(post('c', '1').repeat(MAX_PIPELINED + 1));
  await arrived(MAX_PIPELINED);
  // Once this round trip completes, the server would have started the remaining request.
  await ask(port, 'GET', '/livez');
  t.is(service.calls.length, MAX_PIPELINED);
  for (let count = 0; count < MAX_PIPELINED; count += 1) release();
  await arrived(MAX_PIPELINED + 1);
  release();
  const text = await client.received((all) => all.endsWith(`\r\n\r\n${MAX_PIPELINED + 1}`));
  const values = [...text.matchAll(/\r\n\r\n(\d+)/g)].map(([, value]) => Number(value));
  t.deepEqual(
    values,
    Array.from({ length: MAX_PIPELINED + 1 }, (_, index) => index + 1),
  );
});

test('half-closing in the middle of a request returns 400', async (t) => {
  const { port, service } = await serve(t);
  const client = await connectRaw(t, port);
  client.write(post('c', '12').slice(0, -1));
  client.endWriting();
  t.regex(await client.closed(), /^HTTP\/1\.1 400 .*closed in the middle of the request\n$/s);
  t.deepEqual(service.calls, []);
});

test('half-closing after the last response closes the connection cleanly', async (t) => {
  const { port, drain } = await serve(t);
  const client = await connectRaw(t, port);
  client.write(post('c', '1'));
  await client.received(/\r\n\r\n1$/);
  client.endWriting();
  t.regex(await client.closed(), /\r\n\r\n1$/);
  t.false(client.wasReset());
  t.deepEqual(await drain(), { cut: 0 });
});

test('a response that exceeds the socket buffers is delivered in full', async (t) => {
  // Larger than the kernel's socket buffers.
  const text = 'x'.repeat(30_000_000);
  const connections = new HttpConnections({
    ...OPTIONS,
    serveFast: ({ segments: [segment = ''] }, done) =>
      done({ status: 200, headers: {}, text: segment === 'long' ? text : '1', json: {} }),
  });
  const server = createServer({ allowHalfOpen: true }, (socket) => connections.accept(socket));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const { port } = server.address() as AddressInfo;
  const client = await connectRaw(t, port);
  client.write(get('/counter/long/value'));
  await client.received((received) => received.length > text.length);
  client.write(get('/counter/short/value'));
  const received = await client.received((all) => all.endsWith('\r\n\r\n1'));
  t.is(received.match(/HTTP\/1\.1 200 OK/g)?.length, 2);
  t.is(connections.inFlight, 0);
});

test('bytes handed to node:http are not overwritten by reads from other connections', async (t) => {
  const handedOver: Buffer[] = [];
  const connections = new HttpConnections({
    ...OPTIONS,
    connectHttp: (socket) => ({
      parse(bytes) {
        handedOver.push(bytes);
        socket.destroy();
      },
      end: () => {},
    }),
  });
  const server = createServer({ allowHalfOpen: true }, (socket) => connections.accept(adopt(socket)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const { port } = server.address() as AddressInfo;
  for (const text of ['not HTTP', 'nor this']) {
    const client = await connectRaw(t, port);
    client.write(text);
    await client.closed();
  }
  t.deepEqual(handedOver.map(String), ['not HTTP', 'nor this']);
});

test('shutdown waits for a response that the client has not read yet', async (t) => {
  const text = 'x'.repeat(30_000_000);
  const connections = new HttpConnections({
    ...OPTIONS,
    serveFast: (_, done) => done({ status: 200, headers: {}, text, json: {} }),
  });
  const sockets: Socket[] = [];
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    sockets.push(socket);
    connections.accept(socket);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const client = await connectRaw(t, (server.address() as AddressInfo).port);
  client.write(get('/counter/c/value'));
  await client.received('HTTP/1.1 200 OK');
  t.is(connections.inFlight, 1, 'a request is in flight until its response is sent');
  connections.isStopping = true;
  while (connections.unfinished > 0) await setImmediate();
  for (const socket of sockets) socket.destroy();
  t.true((await client.closed()).endsWith(text));
});

test('shutdown does not wait for a client that has disconnected', async (t) => {
  const { intercept, arrived } = delayedWrites();
  const { port, sockets, drain, errors } = await serve(t, { intercept });
  const client = await connectRaw(t, port);
  client.write(post('c', '1'));
  await arrived(1);
  client.reset();
  await until(() => sockets[0]?.destroyed);
  t.deepEqual(await drain(), { cut: 0 });
  t.deepEqual(errors, []);
});

test('shutdown closes idle keep-alive connections immediately', async (t) => {
  const { port, drain } = await serve(t);
  const client = await connectRaw(t, port);
  client.write(post('c', '1'));
  await client.received(/\r\n\r\n1$/);
  t.deepEqual(await drain(), { cut: 0 });
  await client.closed();
});
