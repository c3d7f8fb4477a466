import { createServer } from 'node:http';
import { duplexPair } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import * as fc from 'fast-check';
import { FastParser } from '../../../src/protocols/http/wire/fast-parser.ts';
import { runs } from '../../extent.ts';
import { get, PATIENT, post } from './harness.ts';

const parse = (text: string, parser = new FastParser()) => parser.parse(text, 0);
const understood = (text: string) => {
  const request = parse(text);
  return request === null || request === 'cut' ? request : request.route.path;
};
const routeOf = (operationId: string) => ({ docs: { operationId } });

/** Increments as real-world clients send them. */
const CLIENTS: Readonly<Record<string, string>> = {
  curl: post(
    'c',
    '42',
    'User-Agent: curl/8.5.0',
    'Accept: */*',
    'Content-Type: application/x-www-form-urlencoded',
  ),
  'curl --http2': post(
    'c',
    '42',
    'Connection: Upgrade, HTTP2-Settings',
    'Upgrade: h2c',
    'HTTP2-Settings: AAMAAABk',
  ),
  "Python's http.client":
    'POST /counter/c HTTP/1.1\r\nHost: a:1\r\nAccept-Encoding: identity\r\nContent-Length: 2\r\n\r\n42',
  "Python's requests": post(
    'c',
    '42',
    'User-Agent: python-requests/2.32.3',
    'Accept-Encoding: gzip, deflate, br, zstd',
    'Accept: */*',
    'Connection: keep-alive',
  ),
  Go: post('c', '42', 'User-Agent: Go-http-client/1.1', 'Accept-Encoding: gzip'),
  "Java's HttpClient":
    'POST /counter/c HTTP/1.1\r\nConnection: Upgrade, HTTP2-Settings\r\nContent-Length: 2\r\nHost: a:1\r\n' +
    'HTTP2-Settings: AAEAAEAAAAIAAAAAAAMAAAAAAAQBAAAAAAUAAEAAAAYABgAA\r\nUpgrade: h2c\r\nUser-Agent: Java-http-client/21\r\n\r\n42',
  "Java's HttpURLConnection": post(
    'c',
    '42',
    'User-Agent: Java/1.8.0',
    'Accept: text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2',
    'Connection: keep-alive',
  ),
  'a program that poses as a browser': post(
    'c',
    '42',
    'Connection: keep-alive',
    'sec-ch-ua: "Chromium";v="130", "Not?A_Brand";v="99"',
    'sec-ch-ua-mobile: ?0',
    'Accept: */*',
    'User-Agent: Mozilla/5.0',
    'Referer: http://a/',
    'Cookie: a=b; c=d',
  ),
  axios: post('c', '42', 'Accept: application/json, text/plain, */*', 'User-Agent: axios/1.7.7'),
  Perl: post('c', '42', 'TE: deflate,gzip;q=0.3', 'Connection: TE, close', 'User-Agent: libwww-perl/6.72'),
  'nginx with default settings':
    'POST /counter/c HTTP/1.0\r\nHost: quorate\r\nConnection: close\r\nContent-Length: 2\r\n\r\n42',
  ab: 'POST /counter/c HTTP/1.0\r\nContent-length: 2\r\nHost: a:1\r\nConnection: Keep-Alive\r\n\r\n42',
  'a client behind two proxies': post(
    'c',
    '42',
    'X-Forwarded-For: 10.0.0.7',
    'X-Forwarded-For: 10.0.0.8',
    'X-Forwarded-Proto: https',
    'Forwarded: for=10.0.0.7',
    'Via: 1.1 a, 1.1 b',
    'X-Real-IP: 10.0.0.7',
  ),
  'a traced client with a token': post(
    'c',
    '42',
    'Authorization: Bearer eyJhbGciOiJub25lIn0.e30.',
    'traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01',
    'tracestate: a=b',
    'baggage: user=J\xfcrgen',
    'X-Request-ID: 7',
  ),
};

for (const [client, text] of Object.entries(CLIENTS)) {
  test(`the fast parser handles an increment from ${client}, wherever it is split`, (t) => {
    t.like(parse(text), { route: routeOf('add'), segments: ['c'], body: '42', length: text.length });
    for (let end = 0; end < text.length; end += 1) t.is(parse(text.slice(0, end)), 'cut', text.slice(0, end));
  });
}

test('the fast parser recognizes all counter paths', (t) => {
  t.like(parse(get('/counter/a-b.c')), { route: routeOf('read'), segments: ['a-b.c'] });
  t.like(parse(get('/counter/a%20b/value')), { route: routeOf('readValue'), segments: ['a%20b'] });
  t.like(parse(get('/counter/c/consistent_value', 'Content-Length: 0')), {
    route: routeOf('readConsistently'),
  });
  t.like(parse(get('/counter/c/consistent_value?nodes=all')), {
    route: routeOf('readConsistently'),
    query: 'nodes=all',
  });
  t.like(parse(post('c?max=10', '1')), { route: routeOf('add'), segments: ['c'], query: 'max=10' });
  t.like(parse('POST /counter/c HTTP/1.1\r\nHost: a\r\n\r\n'), { route: routeOf('add'), body: '' });
});

test('the requests for a hold or a quota stay on the fast path, wherever they are split', (t) => {
  for (const [id, method, path, hold, query] of [
    ['hold', 'PUT', 'holds/a%2Fb?max=9', 'a%2Fb', 'max=9'],
    ['readHold', 'GET', 'holds/value', 'value', ''],
    ['voidHold', 'DELETE', 'holds/a', 'a', ''],
    ['commitHold', 'POST', 'holds/commit/commit?force', 'commit', 'force'],
    ['extendHold', 'POST', 'holds/a/extend?ttl=1s', 'a', 'ttl=1s'],
    ['readQuota', 'GET', 'quota?limit=1/day', null, 'limit=1/day'],
  ] as const) {
    const request = post(`c/${path}`, '', 'Idempotency-TTL: 5m').replace('POST', method);
    const fields = { headers: { 'idempotency-ttl': '5m' } };
    t.like(parse(request), {
      route: routeOf(id),
      segments: hold === null ? ['c'] : ['c', hold],
      query,
      fields,
    });
    for (let end = 1; end < request.length; end += 1) t.is(parse(request.slice(0, end)), 'cut');
  }
});

const GATEWAY = get('/gateway/api/orders?max=0', 'Quorate-Limit: limit=1/1m', 'X-Api-Key: k');

test("a gateway's request stays on the fast path, whatever headers its end user sent", (t) => {
  const browser = ['Origin: https://a.example', 'If-None-Match: "a"', 'Accept: text/event-stream'];
  const repeated = ['Authorization: a ', 'X-Authorization: b', 'AUTHORIZATION:\tc'];
  for (const method of ['GET', 'POST', 'PATCH']) {
    const text = get('/gateway/api/orders?max=0', ...browser, ...repeated).replace('GET', method);
    const request = parse(text, new FastParser((host) => host === 'quorate'));
    t.like(request, { route: routeOf('checkLimit'), segments: ['api'], query: '', length: text.length });
    if (request !== 'cut') t.deepEqual(request?.fields.valuesOf('authorization'), ['a', 'c']);
    for (let end = 1; end < text.length; end += 1) t.is(parse(text.slice(0, end)), 'cut');
  }
});

test('the fast parser follows the same keep-alive rules as node:http', (t) => {
  const isLast = (version: string, ...fields: string[]) => {
    const request = parse(get('/counter/c', ...fields).replace('HTTP/1.1', version));
    return request === null || request === 'cut' ? request : request.isLast;
  };
  for (const [headers, version1, version0] of [
    [[], false, true],
    [['Connection: keep-alive'], false, false],
    [['connection: Keep-Alive , TE'], false, false],
    [['Connection: close'], true, true],
    [['Connection: TE,\tClose'], true, true],
    [['Connection: closed, not-keep-alive'], false, true],
  ] as const) {
    t.is(isLast('HTTP/1.1', ...headers), version1, headers.join());
    t.is(isLast('HTTP/1.0', ...headers), version0, headers.join());
  }
});

test('a request parses the same regardless of the request before it', (t) => {
  const long = 'x'.repeat(2_000);
  const requests = [
    post('c', '42'),
    post('d', '43'),
    post('d', '4'),
    post('d', '43').slice(0, -1),
    post('d', '43', 'X: y'),
    post('d', '44', 'Authorization: a'),
    post('d', '44', 'Authorization: b', 'Accept: application/json'),
    post('d', '44', 'Expect: 100-continue'),
    get('/counter/c/value'),
    get('/counter/d/value'),
    'GET /counter/c/value HTTP/1.1\r\n\r\n',
    post('c', '42', `User-Agent: ${long}`),
    post('c', '43', `User-Agent: ${long}y`),
  ];
  const parser = new FastParser();
  for (const first of requests) {
    for (const text of requests) {
      parse(first, parser);
      t.deepEqual(parse(text, parser), parse(text), `${first}, then ${text}`);
      t.deepEqual(parser.parse(first + text, first.length), parse(text), `${first}, then pipelined ${text}`);
    }
  }
});

for (const [what, text] of [
  ['an invalid Content-Length', post('c', '1').replace('h: 1', 'h: +1')],
  ['a list as Content-Length', post('c', '1').replace('h: 1', 'h: 1, 1')],
  ['a duplicate Content-Length', post('c', '1', 'Content-Length: 1')],
  ['a body that is too long', post('c', '1'.repeat(2_049))],
  ['a read with a body', `${get('/counter/c/value', 'Content-Length: 1')}1`],
  ['a missing Host', post('c', '1').replace('Host: quorate\r\n', '')],
  ['an empty Host', post('c', '1').replace('Host: quorate', 'Host: ')],
  ['a duplicate Host', post('c', '1', 'host: other')],
  ['a duplicate Authorization', post('c', '1', 'Authorization: a', 'Authorization: b')],
  ['HTTP/2.0', post('c', '1').replace('1.1', '2.0')],
  ['another method', post('c', '1').replace('POST', 'PATCH')],
  ['a lowercase method', post('c', '1').replace('POST', 'post')],
  ['a POST to a read path', post('c/value', '1')],
  ['an unknown read path', get('/counter/c/holds')],
  ['a POST to a hold', post('c/holds/a', '1')],
  ['a GET of a commit', get('/counter/c/holds/a/commit')],
  ['a HEAD from a gateway', GATEWAY.replace('GET', 'HEAD')],
  ['a body from a gateway', `${get('/gateway/api', 'Content-Length: 1')}1`],
  ['a chunked body from a gateway', get('/gateway/api', 'Transfer-Encoding: chunked')],
  [
    "a browser's gateway request to a host that is not allowed",
    get('/gateway/api', 'User-Agent: Mozilla/5.0'),
  ],
  ['a duplicate Idempotency-Key', post('c', '1', 'Idempotency-Key: a', 'Idempotency-Key: b')],
  ['a query that is too long', get(`/counter/c?${'q'.repeat(4_096)}`)],
  ['a fragment', get('/counter/a#b/value')],
  ['an empty name', get('/counter//value')],
  ['another path', get('/livez')],
  ['a path with a host', get('http://a/counter/c')],
  ['a leading empty line', `\r\n${post('c', '1')}`],
  ['a request with bare line feeds', post('c', '1').replaceAll('\r', '')],
  ['one line without a carriage return', post('c', '1', 'A: b\nTransfer-Encoding: chunked')],
  ['a carriage return in a field', post('c', '1', 'A: b\rTransfer-Encoding: chunked')],
  ['a folded field', post('c', '1', 'User-Agent: a\r\n b')],
  ['a space before a colon', post('c', '1', 'Transfer-Encoding : chunked')],
  ['a field without a name', post('c', '1', ': a')],
  ['a control character', post('c', '1', 'User-Agent: \x01')],
  ['a chunked body', post('c', '1', 'transfer-encoding: chunked')],
  ['an Expect header', post('c', '1', 'Expect: 100-continue')],
  ['a compressed body', post('c', '1', 'Content-Encoding: gzip')],
  ['a Proxy-Connection header', post('c', '1', 'Proxy-Connection: close')],
  ['an Origin header', post('c', '1', 'Origin: http://a')],
  ['an oversized header', post('c', '1', `User-Agent: ${'x'.repeat(16_384)}`)],
  ['an oversized, unterminated header', `POST /counter/c HTTP/1.1\r\nA: ${'x'.repeat(16_384)}`],
  ['a request with too many headers', post('c', '1', ...Array.from({ length: 100 }, () => 'A: b'))],
  ['input that is not HTTP', 'hello'],
] as const) {
  test(`${what} is left to node:http`, (t) => {
    t.is(understood(text), null);
  });
}

/** How node:http parses these bytes: method, path, body and keep-alive. */
async function byNodeHttp(text: string): Promise<string[]> {
  const requests: string[] = [];
  const server = createServer(PATIENT, (request, response) => {
    let body = '';
    request.on('data', (bytes: Buffer) => (body += bytes.toString('latin1')));
    request.on('end', () => {
      requests.push([request.method, request.url, body, response.shouldKeepAlive].join(' '));
      response.end();
    });
  });
  server.on('clientError', () => {});
  const [client, accepted] = duplexPair();
  server.emit('connection', accepted);
  client.resume().write(Buffer.from(text, 'latin1'));
  for (let turn = 0; turn < 4; turn += 1) await setImmediate();
  client.destroy();
  accepted.destroy();
  return requests;
}

test('the fast parser agrees with node:http on every mutated request that it accepts', async (t) => {
  const next = get('/next');
  const fields = [
    'Transfer-Encoding: chunked',
    'Content-Length: 5',
    'Connection: close',
    'Host: b',
    'A:',
    ' b',
  ];
  const pieces = [
    ...'\r\n\t\0\v :,;012/?#%"\x7f\x85\xa0\xff',
    '\r\n',
    '\n\n',
    '\r\n\r\n',
    'close',
    ...fields,
  ];
  const piece = fc.constantFrom(...pieces, ...fields.map((field) => `\r\n${field}`));
  const change = fc.record({ at: fc.double({ min: 0, max: 1, noNaN: true }), cut: fc.nat(3), piece });
  // After an upgrade request that it declines, node:http drops the rest of the packet.
  const clients = Object.values(CLIENTS).filter((text) => !text.includes('Upgrade: '));
  const requests = [
    ...clients,
    get('/counter/c/value'),
    post('c', '12345678'),
    GATEWAY,
    GATEWAY.replace('GET', 'PATCH'),
    post('c/holds/a/commit', '1'),
  ];
  let understood = 0;
  await fc.assert(
    fc.property(
      fc.constantFrom(...requests),
      fc.array(change, { maxLength: 3 }),
      async (request, changes) => {
        let text = request;
        for (const { at, cut, piece } of changes) {
          const offset = Math.floor(at * text.length);
          text = text.slice(0, offset) + piece + text.slice(offset + cut);
        }
        const here = parse(text + next);
        if (here === null || here === 'cut') return;
        understood += 1;
        const [method, path] = text.split(' ');
        const there = await byNodeHttp((text + next).slice(0, here.length) + next);
        const first = [method, path, here.body, !here.isLast].join(' ');
        const wanted = here.isLast ? [first] : [first, 'GET /next  true'];
        if (there.join('\n') !== wanted.join('\n')) throw new Error(`${there} instead of ${wanted}`);
      },
    ),
    { numRuns: runs(5_000) },
  );
  t.true(understood > 200);
});

test('the header cache gives the same result as a fresh parser for any idempotency key', async (t) => {
  // These have the same length, so each fits exactly where the previous key was.
  const value = fc.oneof(
    fc.constantFrom('a\r\nConnection: close', `"${'a'.repeat(18)}"`, `"${'b'.repeat(18)}"`, 'é'.repeat(20)),
    fc.constantFrom('"a/1"', '"a/2"', '', 'a\r\n\r\n', ' x '),
    fc.string({ maxLength: 5 }),
  );
  const more = fc.subarray(['Accept: application/json', 'X-Idempotency-Key: z', 'Authorization: a']);
  const request = fc
    .tuple(value, more, fc.boolean())
    .map(([key, fields, isLast]) =>
      post(
        'c',
        '42',
        ...(isLast ? [...fields, `Idempotency-Key: ${key}`] : [`Idempotency-Key: ${key}`, ...fields]),
      ),
    );
  await fc.assert(
    fc.property(fc.array(request, { maxLength: 6 }), (requests) => {
      const parser = new FastParser();
      for (const text of requests) t.deepEqual(parse(text, parser), parse(text));
    }),
  );
});

test('a PUT stays on the fast path, even if it arrives in pieces', (t) => {
  const request = post('c?ttl=60s', '-5').replace('POST', 'PUT');
  t.like(parse(request), { route: routeOf('set'), segments: ['c'], query: 'ttl=60s', body: '-5' });
  for (let length = 1; length < request.length; length += 1) t.is(parse(request.slice(0, length)), 'cut');
});
