import test from 'ava';
import { LINGER_MS, REQUEST_TIMEOUT_MS } from '../../../src/base/limits.ts';
import { createHandler } from '../../../src/protocols/http/app.ts';
import { HttpServer } from '../../../src/protocols/http/server.ts';
import { TIMEOUT_CHECK_INTERVAL_MS } from '../../../src/protocols/http/wire/fast-path.ts';
import { apiOf, delayedWrites, TestService } from '../../app/node/test-service.ts';
import { until } from '../../until.ts';
import { ask, connectRaw, head, post, serve, TO_NODE_HTTP } from './harness.ts';

/** The two ways to serve an increment, with the header that selects each. */
const SERVERS = [[''], [' (via node:http)', TO_NODE_HTTP]] as const;

for (const [what, bytes, status, says] of [
  ['input that is not HTTP', 'hello\r\n\r\n', 400, /malformed HTTP: /],
  ['a TLS handshake', '\x16\x03\x01\x02\x00\x01', 400, /malformed HTTP: /],
  ['an HTTP/2 preface', 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 400, /malformed HTTP: /],
  ['a space in the path', 'GET /counter/a b/value HTTP/1.1\r\nHost: a\r\n\r\n', 400, /malformed HTTP: /],
  ['a non-ASCII path', 'GET /counter/\xc3\xa9/value HTTP/1.1\r\nHost: a\r\n\r\n', 400, /percent-encode/],
  [
    'a control character in a header',
    'GET /livez HTTP/1.1\r\nHost: a\r\nX: \x01\r\n\r\n',
    400,
    /malformed HTTP: /,
  ],
  ['a CONNECT request', 'CONNECT a:80 HTTP/1.1\r\nHost: a:80\r\n\r\n', 501, /CONNECT is not supported/],
  ['no Host', 'GET /livez HTTP/1.1\r\n\r\n', 400, /must have a Host header/],
  [
    'a duplicate Content-Length',
    post('c', '1', 'Content-Length: 2'),
    400,
    /malformed HTTP: .*Content-Length/,
  ],
  [
    'an invalid Content-Length',
    post('c', '1').replace('h: 1', 'h: one'),
    400,
    /malformed HTTP: .*Content-Length/,
  ],
  [
    'Content-Length with chunked encoding',
    `${head(5, 'Transfer-Encoding: chunked')}0\r\n\r\n`,
    400,
    /malformed HTTP: .*Transfer-Encoding/,
  ],
  [
    'an invalid chunk size',
    `${head(0).replace('Content-Length: 0', 'Transfer-Encoding: chunked')}zz\r\n`,
    400,
    /malformed HTTP: /,
  ],
  [
    'a long path',
    `GET /${'x'.repeat(20_000)} HTTP/1.1\r\nHost: a\r\n\r\n`,
    414,
    /path and query may have at most 4096 bytes/,
  ],
  [
    'a long header',
    `GET /livez HTTP/1.1\r\nHost: a\r\nX: ${'x'.repeat(20_000)}\r\n\r\n`,
    431,
    /request headers may have at most 16384 bytes/,
  ],
  [
    'an oversized header block',
    `GET /livez HTTP/1.1\r\nHost: a\r\n${'X: y\r\n'.repeat(5_000)}\r\n`,
    431,
    /request headers may have at most/,
  ],
  [
    'an idempotency key after 1,000 other headers',
    post('c', '1', TO_NODE_HTTP, ...Array<string>(997).fill('X: y'), 'Idempotency-Key: k'),
    431,
    /request headers may have at most 1000 fields/,
  ],
] as const) {
  test(`${what} returns ${status} and closes the connection`, async (t) => {
    const { port, service, errors } = await serve(t);
    const client = await connectRaw(t, port);
    client.write(bytes);
    if (what === 'no Host') client.endWriting();
    const text = await client.closed();
    t.regex(text, new RegExp(`^HTTP/1\\.1 ${status} `));
    t.regex(text, /\r\nContent-Type: text\/plain; charset=utf-8\r\n/);
    const [, body = ''] = text.split('\r\n\r\n');
    t.regex(body, /^[ -~]+\n$/);
    t.regex(body, says);
    t.regex(text, new RegExp(`\r\nContent-Length: ${body.length}\r\n`));
    t.deepEqual(service.calls, []);
    t.deepEqual(errors, []);
  });
}

test('an incomplete request times out with 408', async (t) => {
  const { send, service } = await serve(t);
  for (const bytes of ['POST /counter/c HTTP/1.1\r\nHost: quo', head(2), `${head(2)}1`, 'GET /livez HT']) {
    const { client, socket } = await send(bytes);
    service.clock.advance(REQUEST_TIMEOUT_MS + TIMEOUT_CHECK_INTERVAL_MS - 1);
    t.is(socket.bytesWritten, 0);
    service.clock.advance(1);
    t.regex(
      await client.closed(),
      /^HTTP\/1\.1 408 Request Timeout\r\n.*\r\n\r\nthe request did not arrive in time\n$/s,
    );
  }
  t.deepEqual(service.calls, []);
});

test('an incomplete body on the node:http path times out with 408, chunked or not', async (t) => {
  const { send, service, errors } = await serve(t);
  const chunked = head(0).replace('Content-Length: 0', 'Transfer-Encoding: chunked');
  const whole = head(2, TO_NODE_HTTP);
  for (const bytes of [whole, `${whole}1`, chunked, `${chunked}1\r\n7\r\n`]) {
    const { client, socket } = await send(bytes);
    await service.clock.elapse(REQUEST_TIMEOUT_MS - 1);
    t.is(socket.bytesWritten, 0);
    await service.clock.elapse(1);
    const text = await client.received(/seconds\n$/);
    client.endWriting();
    t.is(await client.closed(), text);
    t.regex(
      text,
      /^HTTP\/1\.1 408 .*\r\nConnection: close\r\n.*the body did not arrive within 10 seconds\n$/s,
    );
  }
  t.deepEqual(service.calls, []);
  t.deepEqual(errors, []);
});

test('an excessive Content-Length returns 413 before the body is sent', async (t) => {
  const { port, service } = await serve(t);
  const client = await connectRaw(t, port);
  client.write(head(2_049));
  const text = await client.received('may have at most 2048 bytes\n');
  t.regex(text, /^HTTP\/1\.1 413 Payload Too Large\r\n.*\r\nConnection: close\r\n/s);
  client.write('1'.repeat(2_049));
  t.is(await client.closed(), text, 'there is no second response');
  t.deepEqual(service.calls, []);
});

test('an endless chunked body is aborted with 413', async (t) => {
  const { port, service } = await serve(t);
  const client = await connectRaw(t, port);
  client.write(head(0).replace('Content-Length: 0', 'Transfer-Encoding: chunked'));
  const piece = `400\r\n${'1'.repeat(0x400)}\r\n`;
  client.write(piece + piece);
  client.write('1\r\n1\r\n');
  await client.received('may have at most 2048 bytes\n');
  client.write(piece.repeat(100));
  service.clock.advance(LINGER_MS);
  const text = await client.closed();
  t.is(text.match(/HTTP\/1\.1/g)?.length, 1);
  t.deepEqual(service.calls, []);
});

test('a 413 is not lost to a TCP reset while a large body is still arriving', async (t) => {
  const { port } = await serve(t);
  const client = await connectRaw(t, port);
  client.write(head(5_000_000) + '1'.repeat(5_000_000));
  t.regex(await client.closed(), /^HTTP\/1\.1 413 .*2048 bytes\n$/s);
  t.false(client.wasReset());
});

test('a malformed body gets one response, and its timeout is not reported as an error', async (t) => {
  const { port, service, errors } = await serve(t);
  const client = await connectRaw(t, port);
  client.write(`${head(0).replace('Content-Length: 0', 'Transfer-Encoding: chunked')}1\r\n1\r\nzz\r\n`);
  const text = await client.closed();
  t.regex(text, /^HTTP\/1\.1 400 .*malformed HTTP: .*\n$/s);
  t.notRegex(text, /HTTP\/1\.1.*HTTP\/1\.1/s);
  t.false(client.wasReset());
  await service.clock.elapse(REQUEST_TIMEOUT_MS);
  t.deepEqual(service.calls, []);
  t.deepEqual(errors, []);
});

test('responding before the body has arrived closes the connection, on any route', async (t) => {
  const { port, service } = await serve(t);
  for (const [line, status] of [
    ['POST /nowhere', 404],
    ['PATCH /counter/c', 405],
    ['POST /config?max=1', 400],
    ['GET /livez', 200],
    ['HEAD /livez', 200],
  ] as const) {
    const client = await connectRaw(t, port);
    client.write(`${line} HTTP/1.1\r\nHost: quorate\r\nContent-Length: 9\r\n\r\n1234`);
    t.regex(
      await client.received('\r\n\r\n'),
      new RegExp(`^HTTP/1.1 ${status} .*\r\nConnection: close\r\n`, 's'),
    );
    client.write(`56789${post('c', '1')}`);
    t.notRegex(await client.closed(), /HTTP\/1\.1.*HTTP\/1\.1/s);
    t.false(client.wasReset());
  }
  t.deepEqual(service.calls, [], 'later requests on the connection are not served');
});

test('pipelined requests are answered in order, even if one of them is invalid', async (t) => {
  const { port, service } = await serve(t);
  const client = await connectRaw(t, port);
  const read = 'GET /counter/b/value HTTP/1.1\r\nHost: quorate\r\n\r\n';
  client.write(
    post('a', '1') + post('a', '10') + post('a', 'x') + read + post('a', '100', 'Connection: close'),
  );
  const answers = (await client.closed())
    .split(/(?=HTTP\/1\.1 )/)
    .map((text) => text.split(/\r\n.*\r\n\r\n/s).join(': '));
  t.deepEqual(answers, [
    'HTTP/1.1 200 OK: 1',
    'HTTP/1.1 200 OK: 11',
    'HTTP/1.1 400 Bad Request: the body must be a non-negative integer in decimal digits, like 42; got "x"\n',
    'HTTP/1.1 200 OK: 0',
    'HTTP/1.1 200 OK: 111',
  ]);
  t.is(service.calls.length, 4);
});

for (const [by, ...fields] of SERVERS) {
  test(`an increment in flight is still answered if malformed HTTP follows it${by}`, async (t) => {
    const { intercept, arrived, release } = delayedWrites();
    const { port } = await serve(t, { intercept });
    const client = await connectRaw(t, port);
    client.write(`${post('c', '1', ...fields)}${post('c', '2')}rubbish\r\n\r\nmore rubbish`);
    await arrived(1);
    client.write('and more');
    release();
    await arrived(2);
    release();
    const text = await client.closed();
    t.regex(
      text,
      /^HTTP\/1\.1 200 .*\r\n\r\n1HTTP\/1\.1 200 .*\r\n\r\n3HTTP\/1\.1 400 .*\r\n\r\nmalformed HTTP: .*\n$/s,
    );
  });
}

for (const [by, ...fields] of SERVERS) {
  test(`increments in flight are still answered if a CONNECT follows them${by}`, async (t) => {
    const { intercept, arrived, release } = delayedWrites();
    const { port, drain } = await serve(t, { intercept });
    const client = await connectRaw(t, port);
    client.write(
      `${post('c', '1', ...fields)}${post('c', '2')}CONNECT a:80 HTTP/1.1\r\nHost: a:80\r\n\r\nmore`,
    );
    await arrived(1);
    release();
    await arrived(2);
    release();
    t.regex(
      await client.closed(),
      /^HTTP\/1\.1 200 .*\r\n\r\n1HTTP\/1\.1 200 .*\r\n\r\n3HTTP\/1\.1 501 .*\r\n\r\nCONNECT is not supported.*\n$/s,
    );
    t.deepEqual(await drain(), { cut: 0 });
  });
}

for (const [what, behind] of [
  ['', ''],
  [' and a CONNECT', 'CONNECT a:80 HTTP/1.1\r\nHost: a:80\r\n\r\n'],
] as const) {
  test(`a client that disconnects after pipelining increments${what} does not delay shutdown`, async (t) => {
    const { intercept, arrived } = delayedWrites();
    const { port, errors, sockets, drain } = await serve(t, { intercept });
    const client = await connectRaw(t, port);
    client.write(post('c', '1', TO_NODE_HTTP) + post('c', '2') + behind);
    await arrived(1);
    client.reset();
    await until(() => sockets[0]?.destroyed);
    t.deepEqual(await drain(), { cut: 0 });
    t.deepEqual(errors, []);
  });
}

test('a client that half-closes its connection still gets its response', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { send } = await serve(t, { intercept });
  const { client, socket } = await send(post('c', '1'));
  client.endWriting();
  await arrived(1);
  await until(() => socket.readableEnded);
  release();
  t.regex(await client.closed(), /^HTTP\/1\.1 200 .*\r\n\r\n1$/s);
});

for (const how of ['reset', 'endWriting'] as const) {
  test(`a client that disconnects in the middle of its body (${how}) is not reported as an error`, async (t) => {
    const { port, service, errors } = await serve(t);
    const client = await connectRaw(t, port);
    client.write(`${head(10, 'Expect: 100-continue')}12345`);
    await client.received('100 Continue');
    client[how]();
    const text = await client.closed();
    if (how === 'endWriting') t.regex(text, /HTTP\/1\.1 400 .*malformed HTTP: /s);
    t.is((await ask(port, 'GET', '/livez')).text, 'ok');
    t.deepEqual(service.calls, []);
    t.deepEqual(errors, []);
  });
}

test('a client that disconnects before its response is not reported as an error', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { port, errors, sockets, drain } = await serve(t, { intercept });
  const client = await connectRaw(t, port);
  client.write(post('c', '1'));
  await arrived(1);
  client.reset();
  release();
  await until(() => sockets[0]?.destroyed);
  t.is((await ask(port, 'GET', '/livez')).text, 'ok');
  t.deepEqual(await drain(), { cut: 0 });
  t.deepEqual(errors, []);
});

test('the error for a port that is in use names the address and port', async (t) => {
  const { port } = await serve(t);
  const onError = () => {};
  const second = new HttpServer(createHandler({ ...apiOf(new TestService()), onError }), { onError });
  const error = await t.throwsAsync(second.listen(port, '127.0.0.1'));
  t.regex(error?.message ?? '', new RegExp(`^cannot listen on 127.0.0.1, port ${port}: .*EADDRINUSE`));
  t.true(error?.cause instanceof Error);
  t.deepEqual(await second.stop(0), { cut: 0 });
});

test('an h2c upgrade offer is ignored, and the connection stays open', async (t) => {
  const { port } = await serve(t);
  const client = await connectRaw(t, port);
  // The headers that curl --http2 sends.
  const h2c = [
    'Connection: Upgrade, HTTP2-Settings',
    'Upgrade: h2c',
    'HTTP2-Settings: AAMAAABkAAQAoAAAAAIAAAAA',
  ];
  client.write(post('c', '5', ...h2c));
  t.regex(await client.received(/\r\n\r\n5$/), /^HTTP\/1\.1 200 OK\r\n/);
  client.write(post('c', '2', ...h2c));
  t.regex(await client.received(/\r\n\r\n7$/), /5HTTP\/1\.1 200 OK\r\n/);
});
