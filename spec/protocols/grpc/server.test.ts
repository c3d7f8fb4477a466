import { once } from 'node:events';
import { constants } from 'node:http2';
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { deflateSync, gzipSync } from 'node:zlib';
import { Client, credentials, status } from '@grpc/grpc-js';
import test, { type ExecutionContext } from 'ava';
import {
  LINGER_MS,
  MAX_GRPC_MESSAGE_BYTES,
  MAX_GRPC_STREAMS,
  REQUEST_TIMEOUT_MS,
  SEND_TIMEOUT_MS,
} from '../../../src/base/limits.ts';
import { ConnectionLimits } from '../../../src/base/overload/connection-limits.ts';
import { CALL_BYTES } from '../../../src/protocols/grpc/call.ts';
import { GRPC_BYTES_PER_TURN, GRPC_MAX_AGE_MS } from '../../../src/protocols/grpc/connection.ts';
import { MAX_GRPC_HEALTH_BYTES, SHOULD_RATE_LIMIT } from '../../../src/protocols/grpc/methods.ts';
import { TIMEOUT_CHECK_INTERVAL_MS } from '../../../src/protocols/grpc/server.ts';
import { OVERLOADED } from '../../../src/service/api/reasons.ts';
import { Tokens } from '../../../src/service/auth/tokens.ts';
import { framed, GrpcClient, hit } from '../../../testbed/grpc-client.ts';
import { delayedWrites, responding } from '../../app/node/test-service.ts';
import { authority, foreignAuthority, identity, securityOf } from '../../base/security/credentials.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ALL, listOf, tokensOf } from '../../service/auth/access.ts';
import { until } from '../../until.ts';
import { serveGrpc } from './serve.ts';

const MESSAGE = SHOULD_RATE_LIMIT.requestSerialize(hit());
const BODY = framed(MESSAGE);
const GZIP = { 'grpc-encoding': 'gzip' };
const OK = { code: 'OK' };
/** Beyond the maximum age, whatever the jitter. */
const OLD_MS = 1.2 * GRPC_MAX_AGE_MS;

/** A client behind a link that can hold back the bytes in either direction. */
async function distantClient(t: ExecutionContext, port: number, ca?: string) {
  const far = connectTcp({ port, host: '127.0.0.1', noDelay: true }).on('error', () => {});
  const relay = createServer({ noDelay: true }, (near) =>
    near
      .on('error', () => {})
      .pipe(far)
      .pipe(near),
  );
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  const client = new GrpcClient(`127.0.0.1:${(relay.address() as AddressInfo).port}`, ca ? { ca } : {});
  t.teardown(() => [client.close(), far.destroy(), relay.close()]);
  const [near] = await once(relay, 'connection');
  for (const _ of [1, 2]) await client.check();
  return { client, near, far };
}

test('calls are counted, and other methods are unimplemented', async (t) => {
  const client = (await serveGrpc(t)).connect();
  for (const overallCode of [1, 2])
    t.like(await client.shouldRateLimit(hit('a', 'shop', 1)), { ...OK, response: { overallCode } });
  t.like(await client.open({ ':path': '/grpc.health.v1.Health/Watch' }).reply, { code: 'UNIMPLEMENTED' });
  t.is(client.session.remoteSettings?.maxConcurrentStreams, MAX_GRPC_STREAMS);
});

test('the health check follows readiness, and needs no token', async (t) => {
  const readiness = { ready: true, reason: '' };
  const client = (await serveGrpc(t, { readiness: () => readiness }, { access: tokensOf(ALL) })).connect();
  t.is(await client.check(), 'SERVING');
  readiness.ready = false;
  t.is(await client.check('envoy.service.ratelimit.v3.RateLimitService'), 'NOT_SERVING');
  t.is(await client.check('other'), 'NOT_FOUND');
  t.is(await client.check('x'.repeat(MAX_GRPC_HEALTH_BYTES)), 'RESOURCE_EXHAUSTED');
});

test('each call is authenticated before its message is read, and failures are audited', async (t) => {
  const logged: unknown[] = [];
  const access = new Tokens((_, __, fields) => logged.push(fields), new FakeClock());
  access.replace(listOf({ shop: { ...ALL.shop, newCounters: 1 } }));
  const { connect } = await serveGrpc(t, {}, { access });
  t.like(await connect().open().reply, { code: 'UNAUTHENTICATED' });
  const shop = connect({ token: 'shop' });
  t.like(await shop.shouldRateLimit(), OK);
  t.like(await shop.shouldRateLimit(hit('a', 'bank')), { code: 'PERMISSION_DENIED' });
  t.regex(JSON.stringify(await shop.shouldRateLimit(hit('a', 'bank'))), /needs the add permission/);
  t.is((await shop.shouldRateLimit(hit('b'))).response.overallCode, 2, 'over the allowance');
  access.replace([]);
  t.like(await shop.shouldRateLimit(), { code: 'UNAUTHENTICATED' });
  t.like(logged, [
    { protocol: 'grpc', from: '127.0.0.1', reason: 'no token' },
    { token: 'shop', reason: 'revoked token' },
  ]);
});

test('with TLS, clients must negotiate h2, and new connections get a reloaded certificate', async (t) => {
  const security = securityOf({ own: await identity() });
  const { connect, port } = await serveGrpc(t, {}, { security });
  const old = connect({ ca: authority.certificate });
  t.like(await old.shouldRateLimit(), OK);
  t.is(await connect().check(), 'RESET');
  const withoutAlpn = connectTls({ port, host: '127.0.0.1', ca: authority.certificate }).resume();
  await new Promise((resolve) => withoutAlpn.on('error', resolve).on('close', resolve));
  t.regex(security.logged.map(({ fields }) => fields.reason).join(), /requires TLS.*h2/);
  security.credentials = securityOf({ own: await identity(foreignAuthority) }).credentials;
  for (const client of [old, connect({ ca: foreignAuthority.certificate })])
    t.like(await client.shouldRateLimit(), OK);
});

test('a node with a secret serves clients, with and without TLS', async (t) => {
  const security = securityOf({ own: await identity(), secret: 'x'.repeat(32) }, { acceptsUnsecured: true });
  const { connect } = await serveGrpc(t, {}, { security });
  for (const client of [connect(), connect({ ca: authority.certificate })])
    t.like(await client.shouldRateLimit(), OK);
});

test('a message may be split, large or compressed', async (t) => {
  const client = (await serveGrpc(t)).connect();
  const { stream, reply } = client.open();
  for (const byte of BODY) await new Promise((resolve) => stream.write(Buffer.of(byte), resolve));
  stream.end();
  t.like(await reply, OK);
  const large = SHOULD_RATE_LIMIT.requestSerialize(hit('x'.repeat(GRPC_BYTES_PER_TURN)));
  const replies = await Promise.all([
    client.send(framed(gzipSync(large), true), GZIP),
    client.send(framed(deflateSync(large), true), { 'grpc-encoding': 'deflate' }),
    client.send(BODY, GZIP),
    client.send(framed(large)),
  ]);
  t.like(replies, [OK, OK, OK, OK]);
});

test('an oversized or malformed message fails only its own call, and changes nothing', async (t) => {
  const { connect, service } = await serveGrpc(t);
  const client = connect();
  const oversized = Buffer.alloc(MAX_GRPC_MESSAGE_BYTES + 1);
  const { stream, reply } = client.open();
  stream.write(framed(oversized).subarray(0, 5));
  t.like(await reply, { code: 'RESOURCE_EXHAUSTED' });
  for (const body of [framed(oversized), framed(gzipSync(oversized), true), Buffer.concat([BODY, oversized])])
    t.like(await client.send(body, GZIP), { code: 'RESOURCE_EXHAUSTED' });
  for (const body of [
    Buffer.of(),
    BODY.subarray(0, -1),
    Buffer.concat([BODY, BODY]),
    framed(MESSAGE, true),
    framed(MESSAGE.subarray(0, -1)),
  ])
    t.like(await client.send(body, GZIP), { code: 'INTERNAL' });
  t.like(await client.send(framed(MESSAGE, true), { 'grpc-encoding': 'zstd' }), { code: 'UNIMPLEMENTED' });
  t.like(await client.send(BODY, { 'content-type': 'text/plain' }), { code: 'RESET' });
  const descriptors = [{ entries: Array(6_000).fill(hit().descriptors[0]?.entries[0]) }];
  t.like(await client.shouldRateLimit({ ...hit(), descriptors }), { code: 'RESOURCE_EXHAUSTED' });
  t.deepEqual(service.calls, []);
  t.like(await client.send(BODY), OK);
});

test('only POST is served', async (t) => {
  const { connect, service } = await serveGrpc(t);
  t.like(await connect().send(BODY, { ':method': 'PUT' }), { code: 'UNIMPLEMENTED' });
  t.deepEqual(service.calls, []);
});

test('an unfinished request times out, and its stream is closed', async (t) => {
  const { connect, service } = await serveGrpc(t);
  const client = connect();
  const { stream, reply } = client.open();
  const closed = once(stream, 'close');
  stream.write(BODY);
  await client.check();
  service.clock.advance(REQUEST_TIMEOUT_MS + TIMEOUT_CHECK_INTERVAL_MS);
  t.like(await reply, { code: 'DEADLINE_EXCEEDED' });
  service.clock.advance(TIMEOUT_CHECK_INTERVAL_MS);
  await closed;
  t.deepEqual(service.calls, []);
  t.like(await client.send(BODY), OK);
});

test('a client that does not read its response is disconnected', async (t) => {
  const { connect, service } = await serveGrpc(t);
  const { stream, reply } = connect({ settings: { initialWindowSize: 0 } }).open();
  await once(stream.end(BODY), 'response');
  service.clock.advance(SEND_TIMEOUT_MS + TIMEOUT_CHECK_INTERVAL_MS);
  t.like(await reply, { code: 'RESET' });
});

test('over the memory limit, the connection that holds the most is closed', async (t) => {
  const { connect, evictions } = await serveGrpc(t, {}, { memoryLimit: 10 * CALL_BYTES });
  const [good, many, large] = [connect(), connect(), connect()];
  for (let count = 0; count < 20; count += 1) t.like(await good.send(BODY), OK);
  const { stream, reply } = good.open();
  for (let count = 0; count < 10; count += 1) many.open();
  await many.closed;
  large.open().stream.write(framed(Buffer.alloc(10 * CALL_BYTES)));
  await large.closed;
  stream.end(BODY);
  t.like(await reply, OK);
  t.is(evictions.length, 2);
});

test('old and silent connections are closed, even if the client never closes its side', async (t) => {
  const writes = delayedWrites();
  const { connect, service, port } = await serveGrpc(t, { intercept: writes.intercept });
  const [idle, busy] = [connect(), connect()];
  const silent = connectTcp({ port, host: '127.0.0.1', allowHalfOpen: true }).on('error', () => {});
  const reply = busy.send(BODY);
  await Promise.all([once(silent, 'data'), writes.arrived(1), idle.check().then(() => idle.check())]);
  service.clock.advance(REQUEST_TIMEOUT_MS + LINGER_MS + 2 * TIMEOUT_CHECK_INTERVAL_MS);
  await until(() => silent.destroyed || (silent.write('P') && null));
  t.is(await idle.check(), 'SERVING');
  await until(() => {
    service.clock.advance(TIMEOUT_CHECK_INTERVAL_MS);
    return idle.session.destroyed;
  });
  writes.release();
  t.like(await reply, OK);
  await busy.closed;
});

test('connections of the same age are not all closed at once', async (t) => {
  const { connect, service } = await serveGrpc(t);
  let open = Array.from({ length: 20 }, () => connect());
  for (const _ of [1, 2]) await Promise.all(open.map((client) => client.check()));
  /** How many are open after each step. */
  const counts: number[] = [];
  for (const share of [0.5, ...Array(31).fill(0.02)]) {
    service.clock.advance(share * GRPC_MAX_AGE_MS);
    await Promise.all(open.map(({ session }) => new Promise((resolve) => session.ping(resolve))));
    open = open.filter(({ session }) => !session.closed);
    counts.push(open.length);
  }
  t.deepEqual([counts[0], counts.at(-1)], [20, 0]);
  t.true(new Set(counts).size > 3, `${counts}`);
});

// After its own GOAWAY, Node.js 26 ignores new streams.
for (const cause of ['its maximum age', 'its maximum age with TLS', 'a shutdown'])
  test(`a call that crosses the GOAWAY for ${cause} is served once`, async (t) => {
    const hasTls = cause.endsWith('TLS');
    const options = hasTls ? { security: securityOf({ own: await identity() }) } : {};
    const { server, port, service } = await serveGrpc(t, {}, options);
    const { client, near, far } = await distantClient(t, port, hasTls ? authority.certificate : undefined);
    const lastStreamIds: number[] = [];
    client.session.on('goaway', (_, lastStreamId) => lastStreamIds.push(lastStreamId));
    far.unpipe(near);
    if (cause === 'a shutdown') void server.stop(60_000);
    // One long step, because the second GOAWAY follows soon after an age that is random.
    else server.waited(OLD_MS);
    await until(() => far.readableLength > 0);
    const reply = client.send(BODY);
    await once(near, 'data');
    far.pipe(near);
    t.like(await reply, OK);
    await client.closed;
    t.is(service.calls.length, 1);
    t.is(lastStreamIds[0], 2 ** 31 - 1);
  });

test('an old connection is closed even if its client ignores the GOAWAY', async (t) => {
  const { service, port } = await serveGrpc(t);
  const { near, far } = await distantClient(t, port);
  far.unpipe(near).resume();
  await until(async () => {
    service.clock.advance(OLD_MS);
    return far.readableEnded || far.destroyed;
  });
  t.pass();
});

test('a call that is canceled by the time the node reads it is not counted', async (t) => {
  const { port, service } = await serveGrpc(t);
  const { client, far } = await distantClient(t, port);
  far.cork();
  const stream = client.open().stream.end(BODY);
  await until(() => far.writableLength > BODY.length);
  const { writableLength } = far;
  stream.close(constants.NGHTTP2_CANCEL);
  await until(() => far.writableLength > writableLength);
  far.uncork();
  await client.check();
  t.deepEqual(service.calls, []);
});

// @connectrpc/connect 2.4.1 sends fractions.
test('a call whose deadline has passed before it starts is not counted', async (t) => {
  const { connect, service } = await serveGrpc(t);
  const client = connect();
  const sendAfter5Ms = async (timeout: string) => {
    const { stream, reply } = client.open({ 'grpc-timeout': timeout });
    await client.check();
    service.clock.advance(5);
    stream.end(BODY);
    return reply;
  };
  for (const timeout of ['0m', '5m', '4999u', '4999999n', `${10 / 3}m`])
    t.like(await sendAfter5Ms(timeout), { code: 'DEADLINE_EXCEEDED' }, timeout);
  t.deepEqual(service.calls, []);
  for (const timeout of ['5.5m', '5001u', '5001000n', '1S']) t.like(await sendAfter5Ms(timeout), OK, timeout);
});

// grpc-js 1.14.7 keeps hedging through a pushback, and waits out the delay of a retry that its budget won't let it send.
for (const [name, policy] of Object.entries({
  hedgingPolicy: { hedgingDelay: '3600s', nonFatalStatusCodes: ['UNAVAILABLE'] },
  retryPolicy: {
    initialBackoff: '1s',
    maxBackoff: '1s',
    backoffMultiplier: 1,
    retryableStatusCodes: ['UNAVAILABLE'],
  },
}))
  test(`@grpc/grpc-js 1.14.7 with a ${name} does not call an overloaded cluster again`, async (t) => {
    const { port, service } = await serveGrpc(t, { intercept: responding(() => OVERLOADED) });
    const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), {
      'grpc.enable_http_proxy': 0,
      'grpc.service_config': JSON.stringify({
        methodConfig: [{ name: [{}], [name]: { maxAttempts: 2, ...policy } }],
      }),
    });
    t.teardown(() => client.close());
    const { path, requestSerialize, responseDeserialize } = SHOULD_RATE_LIMIT;
    const error = await new Promise((done) =>
      client.makeUnaryRequest(path, requestSerialize, responseDeserialize, hit(), done),
    );
    t.like(error, { code: status.UNAVAILABLE });
    t.is(service.calls.length, 1);
  });

test('canceled calls count as in flight, up to half of the limit for each token', async (t) => {
  const writes = delayedWrites();
  const { connect } = await serveGrpc(
    t,
    { intercept: writes.intercept },
    { access: tokensOf(ALL), inFlightLimit: 2 * CALL_BYTES },
  );
  for (const [index, token] of ['shop', 'adder'].entries()) {
    const client = connect({ token });
    const stream = client.open().stream.end(BODY);
    await writes.arrived(index + 1);
    await new Promise<void>((resolve) => stream.close(constants.NGHTTP2_CANCEL, resolve));
    t.like(await client.send(BODY), { code: 'UNAVAILABLE' });
  }
  t.like(await connect({ token: 'ops' }).send(BODY), { code: 'UNAVAILABLE' });
  writes.release();
  const reply = connect({ token: 'shop' }).send(BODY);
  await writes.arrived(3);
  for (const _ of [1, 2]) writes.release();
  t.like(await reply, OK);
});

test('a short deadline expires, and one of 30 days does not', async (t) => {
  const writes = delayedWrites();
  const { connect, service } = await serveGrpc(t, { intercept: writes.intercept });
  const client = connect();
  const reply = client.send(BODY, { 'grpc-timeout': '720H' });
  const short = client.send(BODY, { 'grpc-timeout': '20m' });
  await writes.arrived(2);
  service.clock.advance(20);
  t.like(await short, { code: 'DEADLINE_EXCEEDED' });
  for (const _ of service.calls) writes.release();
  t.like(await reply, OK);
});

test('at the connection limit, busy connections stay, and health checks still work', async (t) => {
  const left = Promise.withResolvers<void>();
  class Observed extends ConnectionLimits {
    override leave(socket: Socket): void {
      super.leave(socket);
      left.resolve();
    }
  }
  const clients = new Observed({ limit: 2, full: () => {} }, new FakeClock());
  const { connect } = await serveGrpc(t, {}, { clients, access: tokensOf(ALL) });
  const occupy = async (token: string) => {
    const client = connect({ token });
    const call = client.open();
    await client.check();
    return call;
  };
  const first = await occupy('shop');
  t.regex((await connect({ token: 'shop' }).send(BODY)).details, /this token reached its connection limit/);
  await left.promise;
  await occupy('ops');
  t.regex((await connect({ token: 'adder' }).send(BODY)).details, /this node reached its connection limit/);
  t.is(await connect().check(), 'SERVING');
  first.stream.end(BODY);
  t.like(await first.reply, OK);
});

test('a node without a majority asks its clients to reconnect', async (t) => {
  const { connect, server } = await serveGrpc(t, { isolation: () => ({ reason: '', isLasting: true }) });
  const client = connect();
  for (const _ of [1, 2]) {
    t.is(await client.check(), 'SERVING');
    server.dismiss();
  }
  await once(client.session, 'goaway');
});

for (const [title, timeoutMs, code, aborted] of [
  ['waits for calls in flight', 60_000, 'OK', 0],
  ['aborts calls that take too long', 0, 'RESET', 1],
] as const) {
  test(`a shutdown ${title}`, async (t) => {
    const writes = delayedWrites();
    const { connect, server, service } = await serveGrpc(t, { intercept: writes.intercept });
    const client = connect();
    const reply = client.send(BODY);
    await writes.arrived(1);
    const stopped = server.stop(timeoutMs);
    service.clock.advance(1);
    if (aborted === 0) await once(client.session, 'goaway').then(writes.release);
    t.like(await reply, { code });
    t.is(await stopped, aborted);
  });
}
