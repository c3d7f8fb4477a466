import { once } from 'node:events';
import { connect as connectPlain, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { connect } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import { REQUEST_TIMEOUT_MS } from '../../../src/base/limits.ts';
import { ConnectionLimits } from '../../../src/base/overload/connection-limits.ts';
import { delayedWrites } from '../../app/node/test-service.ts';
import { authority, identity, securityOf } from '../../base/security/credentials.ts';
import { FakeClock } from '../../fake-clock.ts';
import { connectRaw, get, post, rawClient, serve, TO_NODE_HTTP } from './harness.ts';

const ca = authority.certificate;
const own = await identity();

async function connectTls(t: ExecutionContext, port: number, options: { readonly socket?: Duplex } = {}) {
  const to = { port, host: '127.0.0.1', ca, allowHalfOpen: true, ...options };
  const socket = connect(to);
  await once(socket, 'secureConnect');
  return rawClient(t, socket);
}

test('both the fast path and node:http serve requests over TLS', async (t) => {
  const { port, service } = await serve(t, { security: securityOf({ own }) });
  const client = await connectTls(t, port);
  client.write(post('c', '1') + post('c', '2') + post('c', '3', TO_NODE_HTTP));
  t.regex(await client.received(/\r\n\r\n6$/), /\r\n\r\n1HTTP\/1\.1 200 .*\r\n\r\n3HTTP\/1\.1 200 /s);
  client.write(get('/livez').slice(0, 7));
  client.write(get('/livez').slice(7));
  client.endWriting();
  t.regex(await client.closed(), /alive|ok|live/i);
  t.is(service.calls.length, 3);
});

test('a TLS client that half-closes its connection still gets the response', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { port } = await serve(t, { security: securityOf({ own }), intercept });
  const client = await connectTls(t, port);
  client.write(post('c', '1'));
  client.endWriting();
  await arrived(1);
  release();
  t.regex(await client.closed(), /\r\n\r\n1$/);
});

test('a connection that is backed up does not pile up small TLS records', async (t) => {
  const accepted = Promise.withResolvers<Socket>();
  const { port } = await serve(t, {
    security: securityOf({ own }),
    // This route never responds.
    peerRoutes: (router) => router.get('/wait', (ctx) => new Promise(() => accepted.resolve(ctx.req.socket))),
  });
  // Without Nagle's algorithm, each record arrives on its own.
  const client = connect({ port, host: '127.0.0.1', ca }).setNoDelay();
  rawClient(t, client).write(get('/wait'));
  const socket = await accepted.promise;
  for (let record = 0; record < 500; record += 1) {
    await new Promise((resolve) => client.write('x'.repeat(20), resolve));
    await setImmediate();
  }
  t.true(socket.readableLength < 2_000, `${socket.readableLength} bytes are buffered`);
});

test('a client needs no certificate, although nodes do', async (t) => {
  const { port } = await serve(t, { security: securityOf({ own, ca }) });
  const client = await connectTls(t, port);
  client.write(post('c', '1'));
  t.regex(await client.received(/\r\n\r\n1$/), /^HTTP\/1\.1 200 /);
});

test('a plaintext request to a TLS port gets a clear error', async (t) => {
  const { port, service } = await serve(t, { security: securityOf({ own }) });
  const client = await connectRaw(t, port);
  client.write(post('c', '1'));
  t.regex(await client.closed(), /^HTTP\/1\.1 400 .*this port requires TLS/s);
  t.deepEqual(service.calls, []);
});

test('replayed, truncated or corrupted TLS traffic changes nothing and is disconnected', async (t) => {
  const security = securityOf({ own });
  const { port, send, service, errors } = await serve(t, { security });
  const sent: Buffer[] = [];
  const below = connectPlain(port, '127.0.0.1');
  const write = below.write.bind(below);
  const recorder = new Duplex({
    read() {},
    write(bytes: Buffer, _, done) {
      sent.push(bytes);
      write(bytes, done);
    },
  });
  below.on('data', (bytes) => recorder.push(bytes)).on('end', () => recorder.push(null));
  below.on('error', () => {});
  const client = await connectTls(t, port, { socket: recorder });
  client.write(post('c', '1'));
  await client.received(/\r\n\r\n1$/);
  const recorded = Buffer.concat(sent).toString('latin1');

  const corrupted = `${recorded.slice(0, 60)}${'\xff'.repeat(30)}${recorded.slice(90)}`;
  for (const bytes of [recorded, corrupted, `\x16${'x'.repeat(20_000)}`]) {
    const attacker = await connectRaw(t, port);
    attacker.write(bytes);
    await attacker.closed();
  }
  for (const bytes of [recorded.slice(0, 100), recorded.slice(0, 1), '']) {
    const { client: attacker, socket } = await send(bytes);
    service.clock.advance(REQUEST_TIMEOUT_MS - 1);
    t.false(socket.destroyed);
    service.clock.advance(1);
    await attacker.closed();
  }
  t.deepEqual(service.calls, ['increment c 1']);
  t.deepEqual(errors, []);
  client.write(post('c', '1'));
  await client.received(/\r\n\r\n2$/);
});

test('a client that disconnects during the TLS handshake releases its socket', async (t) => {
  const { port } = await serve(t, { security: securityOf({ own }) });
  for (const bytes of ['', '\x16', `\x16\x03\x01\x02\x00\x01${'x'.repeat(100)}`]) {
    const client = await connectRaw(t, port);
    client.write(bytes);
    client.endWriting();
    t.is(await client.closed(), '');
  }
});

test('a connection counts toward the limit before its TLS handshake', async (t) => {
  let warnings = 0;
  const clients = new ConnectionLimits({ limit: 2, full: () => (warnings += 1) }, new FakeClock());
  const { port, drain } = await serve(t, { security: securityOf({ own }), clients });
  const silent = [await connectRaw(t, port), await connectRaw(t, port)];
  const client = await connectTls(t, port);
  client.write(post('c', '1'));
  await client.received(/^HTTP/);
  t.is(warnings, 1);
  // Connections that never started a handshake must not delay shutdown.
  client.endWriting();
  t.deepEqual(await drain(), { cut: 0 });
  await Promise.all(silent.map((one) => one.closed()));
});
