/** Bad input gets a clear error that names what was wrong and what is expected, and changes nothing. */
import test from 'ava';
import { type Ask, ask, serve } from './harness.ts';

interface Case extends Ask {
  readonly request: string;
  readonly status: number;
  readonly says: RegExp;
}

const AMOUNT = /^the body must be a non-negative integer in decimal digits, like 42; got /;

const amounts: readonly (readonly [string | Buffer, RegExp])[] = [
  ['', /got an empty body$/],
  [' \n', /got " \\n"$/],
  ['+5', /got "\+5"$/],
  [
    '-1',
    /^a negative amount requires a lower bound, like \?min=0, or "min": 0 in JSON; got "-1"; nothing was changed$/,
  ],
  ['-0', /got "-0"$/],
  ['1.5', /got "1\.5"$/],
  ['1e3', /got "1e3"$/],
  ['0x10', /got "0x10"$/],
  ['0b1', AMOUNT],
  ['1_000', AMOUNT],
  ['1,000', AMOUNT],
  ['1 2', AMOUNT],
  ['5n', AMOUNT],
  ['NaN', AMOUNT],
  ['Infinity', AMOUNT],
  ['"5"', /got "\\"5\\""$/],
  ['value=5', AMOUNT],
  ['=5', AMOUNT],
  ['٣', /got "\\u0663"$/],
  ['５', /got "\\uff15"$/],
  ['5\u00a0', /got "5\\u00a0"$/],
  ['\ufeff5', /got "\\ufeff5"$/],
  ['5\0', /got "5\\u0000"$/],
  ['\x005', AMOUNT],
  [Buffer.from([0x35, 0xff]), AMOUNT],
  [Buffer.from([0x35, 0xb5]), AMOUNT],
  [Buffer.from([0x35, 0xa0]), AMOUNT],
  [Buffer.from([0xa0, 0x35]), AMOUNT],
  ['x'.repeat(100), /got "x{48}"\.\.\. \(100 characters\)$/],
  ['1'.repeat(1_001), /at most 1000 digits; this one has 1001$/],
  [`00${'1'.repeat(1_001)}`, /at most 1000 digits; this one has 1001$/],
];

const configs: readonly (readonly [string | Buffer, RegExp])[] = [
  ['', /^the body is empty; expected a JSON object like \{"actors": /],
  ['hello', /^the body is not JSON: .*hello.*; expected a JSON object/],
  ['{"actors": ["10.0.0.1",\n]}', /^the body is not JSON: .*0\.0\.0\.1.*; expected/],
  ['{"actors": ["10.0.0.1"', /^the body is not JSON: .*position 22 .*; expected/],
  [Buffer.from([0x22, 0xff, 0x22]), /^the body is not UTF-8; expected/],
  ['nodes=10.0.0.1', /^the body is not JSON/],
  ['null', /^the body is null; expected/],
  ['[]', /^the body is a list; expected/],
  ['"10.0.0.1"', /^the body is a string; expected/],
  ['{}', /^actors is missing; expected/],
  ['{"Actors": ["10.0.0.1"]}', /^actors is missing; expected/],
  ['{"actors": null}', /^actors must be a list of addresses, not null; /],
  ['{"actors": "10.0.0.1"}', /^actors must be a list of addresses, not a string; /],
  ['{"actors": {"0": "10.0.0.1"}}', /^actors must be a list of addresses, not an object; /],
  ['{"actors": ["::1"], "forget": "::2"}', /^forget must be a list of node IDs or addresses; expected/],
  ['{"actors": ["::1"], "epoch": "2"}', /^epoch must be an integer; expected/],
  ['{"actors": ["::1"], "epoch": 0}', /^epoch .*; expected/],
  ['{"actors": []}', /^actors is empty; a cluster has at least one node; expected/],
  ['{"actors": ["1.2.3"]}', /^actors\[0\] "1\.2\.3" is not an IP address or a host name .*; expected/],
  [
    '{"actors": ["10.0.0.1", "10.0.0.1:7777"]}',
    /^actors\[1\] "10\.0\.0\.1:7777" is the same node as actors\[0\] "10\.0\.0\.1"; /,
  ],
  [
    '{"actors": ["::1", 7, "10.0.0.1:0", null, "[0:0::1]:7777", "ho st", ["10.0.0.1"]]}',
    /^actors\[1\] must be a string, not a number; actors\[2\] "10\.0\.0\.1:0" has a port .*; actors\[3\] must be a string, not null; actors\[4\] "\[0:0::1\]:7777" is the same node as actors\[0\] "::1"; actors\[5\] "ho st" is not an IP address.*; actors\[6\] must be a string, not a list; expected/,
  ],
  [
    JSON.stringify({
      actors: Array.from({ length: 129 }, (_, index) => (index % 123 === 5 ? '1.2' : `10.0.0.${index + 1}`)),
    }),
    /^actors has 129 entries; a cluster has at most 128 nodes; actors\[5\] "1\.2" is not an IP address[^;]*; expected/,
  ],
];

const NAME_LIMIT = 'n'.repeat(512);

const cases: readonly Case[] = [
  ...amounts.map(([body, says]) => ({ request: 'POST /counter/c', body, status: 400, says })),
  ...configs.map(([body, says]) => ({ request: 'POST /config', body, status: 400, says })),
  {
    request: 'POST /counter/%',
    body: '1',
    status: 400,
    says: /^in a counter's name % must be followed by two hex digits; got "%"$/,
  },
  { request: 'POST /counter/a%2', body: '1', status: 400, says: /two hex digits; got "a%2"$/ },
  { request: 'GET /counter/%zz/value', status: 400, says: /two hex digits/ },
  { request: 'GET /counter/%u0041/value', status: 400, says: /two hex digits/ },
  {
    request: 'POST /counter/%ff',
    body: '1',
    status: 400,
    says: /^a counter's name must be UTF-8, percent-encoded; got "%ff"$/,
  },
  { request: 'GET /counter/%c0%af/value', status: 400, says: /must be UTF-8/ },
  { request: 'GET /counter/%ed%a0%80/consistent_value', status: 400, says: /must be UTF-8/ },
  {
    request: `POST /counter/${NAME_LIMIT}x`,
    body: '1',
    status: 414,
    says: /^a counter's name may have at most 512 bytes; this one has 513$/,
  },
  {
    request: `GET /counter/${'%c3%a9'.repeat(256)}x/value`,
    status: 414,
    says: /at most 512 bytes; this one has 513$/,
  },
  {
    request: `GET /counter/c/value?${'q'.repeat(4_096)}`,
    status: 414,
    says: /^a path and query may have at most 4096 bytes; these have 4113$/,
  },
  { request: `POST /nowhere/${'x'.repeat(4_096)}`, body: '1', status: 414, says: /at most 4096 bytes/ },
  {
    request: 'GET /counter/c/consistent_value?nodes=some',
    status: 400,
    says: /^nodes must be all; got "some"$/,
  },
  { request: 'GET /counter/c/consistent_value?nodes=', status: 400, says: /got ""$/ },
  { request: 'GET /counter/c/consistent_value?nodes', status: 400, says: /got ""$/ },
  { request: 'GET /counter/c/consistent_value?nodes=all&nodes=ALL', status: 400, says: /only once; got 2$/ },
  { request: 'GET /counter/a#b/value', status: 400, says: /encode it as %23$/ },
  {
    request: 'POST /counter/',
    body: '1',
    status: 404,
    says: /^no such path: "\/counter\/"/,
  },
  { request: 'POST /counter', body: '1', status: 404, says: /^no such path/ },
  { request: 'POST /counter/c/', body: '1', status: 404, says: /^no such path/ },
  { request: 'POST /counter/a/b', body: '1', status: 404, says: /encode it as %2F: "\/counter\/a%2Fb"$/ },
  { request: 'GET /counter/a/b/c/value', status: 404, says: /%2F: "\/counter\/a%2Fb%2Fc\/value"$/ },
  {
    request: 'POST /counter/a/b/holds/h/commit',
    status: 404,
    says: /%2F: "\/counter\/a%2Fb\/holds\/h\/commit"$/,
  },
  { request: 'GET /counter/a/b/details', status: 404, says: /%2F: "\/counter\/a%2Fb\/details"$/ },
  { request: 'POST /COUNTER/c', body: '1', status: 404, says: /^no such path/ },
  { request: 'PUT /counter/a/holds/h/1', body: '1', status: 404, says: /%2F: "\/counter\/a\/holds\/h%2F1"/ },
  {
    request: 'POST /counter/a/b/holds/h/1/extend',
    status: 404,
    says: /%2F: "\/counter\/a%2Fb\/holds\/h%2F1\/extend"/,
  },
  { request: 'POST /counter//api/users', body: '1', status: 404, says: /%2F: "\/counter\/%2Fapi%2Fusers"$/ },
  { request: 'GET /counter/http://a/value', status: 404, says: /%2F: "\/counter\/http:%2F%2Fa\/value"$/ },
  { request: `GET /counter/${'a'.repeat(60)}/b`, status: 404, says: /%2F: "\/counter\/a{60}%2Fb"$/ },
  { request: 'POST /Config', body: '{}', status: 404, says: /^no such path/ },
  { request: 'POST /config/', body: '{}', status: 404, says: /^no such path/ },
  { request: 'GET /counter//value', status: 404, says: /^no such path: [^%]*$/ },
  { request: 'GET /counter/c/values', status: 404, says: /^no such path/ },
  { request: 'GET /counter/c/value/', status: 404, says: /^no such path/ },
  { request: 'GET /', status: 404, says: /^no such path/ },
  { request: 'GET //', status: 404, says: /^no such path/ },
  {
    request: 'PATCH /counter/c',
    body: '1',
    status: 405,
    says: /^PATCH .* only POST, PUT, DELETE, HEAD, GET$/,
  },
  { request: 'POST /counter/c/value', body: '1', status: 405, says: /^POST .* only HEAD, GET$/ },
  { request: 'DELETE /counter/c/consistent_value', status: 405, says: /^DELETE .* only HEAD, GET$/ },
  {
    request: 'DELETE /config',
    status: 405,
    says: /^DELETE is not allowed on this path, only POST, HEAD, GET$/,
  },
  { request: 'PROPFIND /config', status: 405, says: /only POST, HEAD, GET$/ },
  { request: 'POST /livez', status: 405, says: /only HEAD, GET$/ },
  { request: 'POST /readyz', status: 405, says: /only HEAD, GET$/ },
  ...['/counter/c?most=10', '/counter/c%20d?most', '/counter/c?=&max=10', '/config?most=10'].map((path) => ({
    request: `POST ${path}`,
    body: '1',
    status: 400,
    says: /^unknown query parameter "(most)?".*; nothing was changed$/,
  })),
  ...['Idempotency-Key', 'X-Idempotency-Key'].map((field) => ({
    request: 'POST /counter/c',
    body: '1',
    headers: { [field]: 'k'.repeat(256) },
    status: 400,
    says: /^an Idempotency-Key must have 1 to 255 bytes; this one has 256; nothing was changed$/,
  })),
  {
    request: 'POST /counter/c',
    body: ' '.repeat(2_049),
    status: 413,
    says: /^the body may have at most 2048 bytes$/,
  },
  {
    request: 'POST /config',
    body: ' '.repeat(65_537),
    status: 413,
    says: /^the body may have at most 65536 bytes$/,
  },
  {
    request: 'POST /counter/c',
    body: '1',
    headers: { 'Content-Encoding': 'gzip' },
    status: 415,
    says: /^compressed bodies are not supported/,
  },
  {
    request: 'POST /config',
    body: '{}',
    headers: { 'Content-Encoding': 'br' },
    status: 415,
    says: /without Content-Encoding$/,
  },
  {
    request: 'POST /counter/c',
    body: '1',
    headers: { Expect: 'magic' },
    status: 417,
    says: /only supported Expect value is 100-continue$/,
  },
];

for (const [index, { request, status, says, ...what }] of cases.entries()) {
  const shown = request.length > 60 ? `${request.slice(0, 60)}...` : request;
  test(`${index}: ${shown} ${JSON.stringify(String(what.body ?? '').slice(0, 40))} returns ${status}`, async (t) => {
    const { port, service, errors } = await serve(t);
    const [method = '', path = ''] = request.split(' ');
    const reply = await ask(port, method, path, what);
    t.is(reply.status, status);
    t.regex(reply.text, status === 404 ? /^[ -~\n]+\n$/ : /^[ -~]+\n$/, 'printable ASCII');
    t.regex(reply.text.trimEnd(), says);
    t.is(reply.headers['content-type'], 'text/plain; charset=utf-8');
    t.is(reply.headers['cache-control'], 'no-store');
    if (status === 405) t.true(reply.text.endsWith(`only ${reply.headers.allow}\n`));
    t.deepEqual(service.calls, [], 'nothing reached the service');
    t.deepEqual(errors, []);
  });
}

test('errors are RFC 9457 problem details if the client asks for JSON', async (t) => {
  const { port, service } = await serve(t);
  for (const { request, status, says, headers, ...what } of cases) {
    if (status === 417) continue;
    const [method = '', path = ''] = request.split(' ');
    const reply = await ask(port, method, path, {
      ...what,
      headers: { ...headers, Accept: 'application/json' },
    });
    t.is(reply.headers['content-type'], 'application/problem+json', request);
    const { type, code, title, status: inBody, detail, ...rest } = JSON.parse(reply.text);
    t.is(code, reply.headers['quorate-error']);
    t.is(type, `/problems/${code}`);
    t.is(typeof title, 'string');
    t.is(inBody, status);
    t.is(reply.status, status);
    t.regex(detail, says);
    t.deepEqual(rest, {});
  }
  t.deepEqual(service.calls, []);
});

test('a 404 lists the routes only as text, and only if it has no better advice', async (t) => {
  const { port } = await serve(t);
  const detail = async (path: string) =>
    JSON.parse((await ask(port, 'POST', path, { headers: { Accept: 'application/json' } })).text).detail;
  t.is(
    await detail('/counter/a/b'),
    'no such path: "/counter/a/b"; if the counter\'s name contains "/", encode it as %2F: "/counter/a%2Fb"',
  );
  t.is(await detail('/count'), 'no such path: "/count"; see /docs for the available routes');
  const { text } = await ask(port, 'POST', '/counter/');
  t.regex(text, /^no such path: "\/counter\/"\nAvailable routes:\n {2}POST \/counter\/NAME /);
});

test('the host in an absolute-form target is ignored, even if it is malformed', async (t) => {
  const { port, errors } = await serve(t);
  for (const host of ['http://a', 'http://[', 'http://a:b', 'http://%@a']) {
    t.is((await ask(port, 'GET', `${host}/nothing`)).status, 404, host);
    t.is((await ask(port, 'POST', host)).status, 404, host);
    const { status, headers } = await ask(port, 'POST', `${host}/counter/a`, { body: 'x' });
    t.deepEqual([status, headers['counter-outcome']], [400, 'not-counted'], host);
  }
  t.is((await ask(port, 'GET', 'ftp://[/a')).status, 404);
  t.deepEqual(errors, []);
});
