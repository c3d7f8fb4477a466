/** How the requests of each protocol wait at the gate. */
import { constants } from 'node:http2';
import test, { type ExecutionContext } from 'ava';
import {
  COUNTERS_PER_IMPORT,
  MAX_WAITING,
  MIN_MEMORY_BYTES,
  REQUEST_TIMEOUT_MS,
  sharesOf,
} from '../../../src/base/limits.ts';
import { Pool } from '../../../src/base/overload/pool.ts';
import { budgetsFor } from '../../../src/base/runtime/memory.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { SHOULD_RATE_LIMIT } from '../../../src/protocols/grpc/methods.ts';
import { MAX_OPERATIONS_IN_FLIGHT } from '../../../src/protocols/resp/executor.ts';
import { Client, Pools } from '../../../src/service/auth/access.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import type { Tokens } from '../../../src/service/auth/tokens.ts';
import { framed, hit } from '../../../testbed/grpc-client.ts';
import { RESPONSE } from '../../app/cli/backups.ts';
import { delayedWrites, type Intercept } from '../../app/node/test-service.ts';
import { START_TIME } from '../../fake-clock.ts';
import { serveGrpc } from '../../protocols/grpc/serve.ts';
import { ask, connectRaw, post, serve } from '../../protocols/http/harness.ts';
import { command, replies, serveResp } from '../../protocols/resp/harness.ts';
import { listOf, tokensOf } from '../../service/auth/access.ts';
import { until } from '../../until.ts';
import { TestGate } from './test-gate.ts';

/** A node with room for one request of three operations. */
function small(ceiling = 4) {
  return { gate: new TestGate(ceiling), ...delayedWrites() };
}

const overRedis =
  (...lines: string[]) =>
  async (t: ExecutionContext, options: ReturnType<typeof small>) => {
    const { service, connect } = await serveResp(t, options);
    const send = async () => {
      const client = await connect();
      client.write([...lines, 'ECHO end'].map(command).join(''));
      return replies(await client.received('end\r\n'));
    };
    return { service, send };
  };

async function overHttp(t: ExecutionContext, options: ReturnType<typeof small>) {
  const { service, port } = await serve(t, options);
  const send = async () => {
    const { status, headers } = await ask(port, 'POST', '/counters', { body: 'a 1\nb 1\nc 1' });
    return `${status} ${headers['counter-outcome']}`;
  };
  return { service, send };
}

/** A gRPC request with a descriptor for each of `users`. */
function hitsOf(...users: string[]) {
  return { ...hit(), descriptors: users.flatMap((user) => hit(user).descriptors) };
}

async function overGrpc(t: ExecutionContext, { gate, intercept }: ReturnType<typeof small>) {
  const { service, connect } = await serveGrpc(t, { intercept }, { gate });
  const send = async () => {
    const { code, details } = await connect().shouldRateLimit(hitsOf('a', 'b', 'c'));
    return `${code} ${details}`;
  };
  return { service, send };
}

const INCRS = ['INCR a', 'INCR b', 'INCR c'];
for (const [what, start, writes, success] of [
  ['POST /counters', overHttp, 3, /^200 counted$/],
  ['a gRPC call', overGrpc, 3, /^OK/],
  ['MSET', overRedis('MSET a 1 b 2 c 3'), 3, /^\+OK/],
  ['a transaction', overRedis('MULTI', ...INCRS, 'EXEC'), 3, /\*3( :\d){3}/],
  ['a transaction on one key', overRedis('MULTI', 'INCR a', 'DECR a', 'INCR a', 'EXEC'), 1, /\*3( :\d){3}/],
  ['a transaction that runs alone', overRedis('MULTI', ...INCRS, 'PING', 'EXEC'), 3, /\*4( :\d){3}/],
] as const)
  test(`${what} waits until all of its operations fit, or is shed as a whole`, async (t) => {
    const node = small();
    const { service, send } = await start(t, node);
    const first = send();
    await node.arrived(writes);
    const overdue = send();
    await node.gate.requested(2);
    node.gate.elapse(REQUEST_TIMEOUT_MS);
    t.regex(await overdue, /^(503 not-counted|(UNAVAILABLE|[^*]*-NOREPLICAS) this node is overloaded)/);
    const last = send();
    await node.gate.requested(3);
    node.gate.elapse(999);
    t.is(service.calls.length, writes);
    service.calls.forEach(node.release);
    await node.arrived(2 * writes);
    service.calls.forEach(node.release);
    for (const reply of [await first, await last]) t.regex(reply, success);
    t.true(node.gate.isEmpty, 'nothing is leaked');
  });

const NAMES = ['a', 'b', 'c', 'd', 'e'];

// Serial, because all work is postponed while the process accepts the connections of other tests.
test('Redis pipelines have one command at the gate, and take turns', async (t) => {
  const gate = new TestGate(100);
  const resume = gate.fill();
  const { service, connect } = await serveResp(t, { gate });
  const clients = [await connect(), await connect()];
  for (const [at, client] of clients.entries()) {
    client.write([...NAMES.map((name) => `INCR ${name}${at}`), 'PING'].map(command).join(''));
    await gate.requested(at + 1);
  }
  gate.elapse(REQUEST_TIMEOUT_MS - 1);
  t.is(gate.tickets.length, 2);
  resume();
  for (const client of clients) t.is(replies(await client.received('PONG')), ':1 :1 :1 :1 :1 +PONG');
  t.is(service.calls.map((call) => call.split(' ')[1]).join(' '), 'a0 a1 b0 b1 c0 c1 d0 d1 e0 e1');
});

test('an HTTP pipeline has one request at the gate', async (t) => {
  const { gate, resume, waiting } = full();
  const client = await connectRaw(t, (await serve(t, { gate })).port);
  client.write(post('a', '1000').repeat(5));
  await waiting();
  t.is(gate.tickets.length, 1);
  resume();
  await client.received('\r\n\r\n5000');
});

test('batched requests wait one by one', async (t) => {
  const { gate, resume } = full();
  const { port } = await serve(t, { gate });
  const requests = NAMES.map((name) => ({ method: 'POST', path: `/counter/${name}`, body: '1' }));
  const reply = ask(port, 'POST', '/counters/batch', { body: JSON.stringify({ requests }) });
  await gate.requested(NAMES.length);
  resume();
  t.is((await reply).text.match(/"status":200/g)?.length, NAMES.length);
});

test('POST /counters stops waiting as soon as its connection closes', async (t) => {
  const { gate, waiting } = full();
  const { service, port } = await serve(t, { gate });
  const client = await connectRaw(t, port);
  client.write('POST /counters HTTP/1.1\r\nHost: quorate\r\nContent-Length: 3\r\n\r\na 1');
  await waiting();
  client.reset();
  await until(() => gate.isEmpty);
  t.deepEqual(service.calls, []);
});

test('POST /counters costs as much as it has counters, in every format', async (t) => {
  const gate = new TestGate();
  const { port } = await serve(t, { gate });
  const counters = ['a', 'b', '{c}'].map((name) => ({ name, amount: 1 }));
  const bodies = [
    'a 1\nb 1\nc 1',
    'a 1\r\nb 1\r\nc 1\r\n',
    counters.map((one) => JSON.stringify(one)).join('\n'),
    JSON.stringify({ counters }),
    JSON.stringify({ counters }, null, 2),
  ];
  for (const body of bodies) {
    t.is((await ask(port, 'POST', '/counters', { body })).status, 200);
    t.is(gate.tickets.pop()?.cost, counters.length, body);
  }
});

test('a script is reported as slow until it ends', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { server, client } = await serveResp(t, { intercept });
  client.write(command("EVAL for\ti=1,1e6\tdo\tend\treturn\tredis.call('INCR',KEYS[1]) 1 a"));
  await arrived(1);
  t.is(server.slowSteps(), 1);
  release();
  await client.received(':1');
  t.is(server.slowSteps(), 0);
});

/** A node that has no room for the requests of the token `app` until `resume` is called. */
function full() {
  const gate = new TestGate(8);
  return {
    gate,
    tokens: tokensOf({ app: { admin: true } }),
    resume: gate.fill(),
    waiting: () => gate.requested(1),
  };
}

const AS_APP = { authorization: 'Bearer app' };

for (const [method, path, body] of [
  ['POST', '/counters', 'a 1\nb 1'],
  ['POST', '/counter/b', '1'],
  ['GET', '/counter/b/usage', ''],
] as const)
  test(`${method} ${path} does not run if its token loses a permission while it waits`, async (t) => {
    const { gate, tokens, resume, waiting } = full();
    const { service, port } = await serve(t, { gate, authenticator: new Authenticator(tokens) });
    const reply = ask(port, method, path, { body, headers: AS_APP });
    await waiting();
    tokens.replace(listOf({ app: { add: ['a'] } }));
    resume();
    t.like(await reply, {
      status: 403,
      headers: { 'counter-outcome': method === 'GET' ? undefined : 'not-counted' },
    });
    t.deepEqual(service.calls, []);
  });

test('a gRPC call charges nothing if its token is revoked while it waits', async (t) => {
  const { gate, tokens, resume, waiting } = full();
  const { service, connect } = await serveGrpc(t, {}, { gate, access: tokens });
  const reply = connect({ token: 'app' }).shouldRateLimit(hitsOf('a', 'b'));
  await waiting();
  tokens.replace([]);
  resume();
  t.like(await reply, { code: 'PERMISSION_DENIED' });
  t.deepEqual(service.calls, []);
});

test('a gRPC call charges nothing if it is canceled while it waits', async (t) => {
  const { gate, tokens, resume, waiting } = full();
  const { service, connect } = await serveGrpc(t, {}, { gate, access: tokens });
  const client = connect({ token: 'app' });
  const { stream } = client.open();
  stream.end(framed(SHOULD_RATE_LIMIT.requestSerialize(hitsOf('a', 'b'))));
  await waiting();
  await new Promise<void>((resolve) => stream.close(constants.NGHTTP2_CANCEL, resolve));
  await client.check();
  resume();
  await until(() => gate.isEmpty);
  t.deepEqual(service.calls, []);
});

/** Sends `lines` with the token `app`. */
async function pipelineOn(
  t: ExecutionContext,
  { tokens, ...options }: { tokens: Tokens } & Parameters<typeof serveResp>[1],
  lines: readonly string[],
) {
  const { service, client } = await serveResp(t, options, undefined, undefined, tokens);
  client.write(['AUTH app', ...lines].map(command).join(''));
  const replied = async () => {
    client.write(command('QUIT'));
    return replies(await client.closed()).replaceAll(/^\+OK | \+OK$/g, '');
  };
  return { service, replied };
}

for (const [what, lines] of [
  ['INCR', ['INCR a']],
  ['MSET', ['MSET a 1 b 2']],
  ['MGET', ['MGET a b']],
  ['a transaction', ['MULTI', ...INCRS, 'EXEC']],
  ['a transaction that runs alone', ['MULTI', ...INCRS, 'PING', 'EXEC']],
] as const)
  test(`${what} does not run if its token is revoked while it waits`, async (t) => {
    const { gate, tokens, resume, waiting } = full();
    const { service, replied } = await pipelineOn(t, { gate, tokens }, lines);
    await waiting();
    tokens.replace([]);
    resume();
    t.regex(await replied(), /^[^*]*-NOPERM No permissions to access a key: [^*]*$/);
    t.deepEqual(service.calls, []);
    t.true(gate.isEmpty, 'nothing is leaked');
  });

test('commands that wait for an earlier one do not run if their token is revoked meanwhile', async (t) => {
  const tokens = tokensOf({ app: { admin: true } });
  const intercept: Intercept = (call) => {
    // By then, the connection has accepted the whole pipeline.
    queueMicrotask(() => tokens.replace([]));
    call.proceed();
  };
  const lines = ['SET a 1', 'READONLY', 'GET a', 'INCR a', 'INCR a'];
  const { service, replied } = await pipelineOn(t, { tokens, intercept }, lines);
  t.regex(await replied(), /^\+OK \+OK( -NOPERM No permissions to access a key: [^-]+){3}$/);
  t.is(service.calls.length, 1);
});

test('a command that waits for room on its connection does not run if its token is revoked meanwhile', async (t) => {
  const { gate, intercept, arrived, release } = small(MAX_WAITING);
  const tokens = tokensOf({ app: { admin: true } });
  const pairs = Array.from({ length: MAX_OPERATIONS_IN_FLIGHT }, (_, at) => `${at} 1`);
  const lines = [`MSET ${pairs.join(' ')}`, 'MSET a 1 b 2'];
  const { service, replied } = await pipelineOn(t, { gate, tokens, intercept }, lines);
  await gate.requested(lines.length);
  tokens.replace([]);
  const reply = replied();
  for (const _ of pairs) release();
  await Promise.race([reply, arrived(pairs.length + 1)]);
  t.is(service.calls.length, pairs.length);
  t.regex(await reply, /^\+OK -NOPERM No permissions to access a key: /);
  t.true(gate.isEmpty, 'nothing is leaked');
});

for (const write of ['CL.THROTTLE api:a 99 99 1', 'EXPIRE api:a 60'])
  test(`a transaction changes nothing if a policy that rules out ${write} is loaded while it waits`, async (t) => {
    const { gate, tokens, resume, waiting } = full();
    const { service, replied } = await pipelineOn(t, { gate, tokens }, ['MULTI', 'INCR b', write, 'EXEC']);
    await waiting();
    service.policies = parsePolicies('policies: { api: { prefix: "api:", expire: never, limit: 9/month } }');
    resume();
    t.regex(await replied(), /^[^*]*-ERR "api:a" has a policy/);
    t.deepEqual(service.calls, []);
  });

/** The largest import, with names that start with `prefix`. */
function importOf(prefix: string): string {
  const names = Array.from({ length: COUNTERS_PER_IMPORT }, (_, at) => `${prefix}${at}`);
  return JSON.stringify({
    counters: names.map((name) => ({ name, value: '1' })),
    entries: names.map((name) => ({ ...RESPONSE, name, expiresAt: START_TIME + 3_600_000 })),
  });
}

for (const prefixes of [['a'], ['a', 'b']])
  test(`the smallest node restores all records of ${prefixes.length} of the largest imports at once`, async (t) => {
    const { requests } = budgetsFor(MIN_MEMORY_BYTES);
    const pools = Object.assign(new Pools(), { requests: new Pool('requests', sharesOf(requests)) });
    const client = new Client('app', { read: [], add: [], admin: true }, pools);
    const gate = new TestGate(requests / 2);
    const arrived = gate.requested(prefixes.length);
    const { port } = await serve(t, {
      gate,
      authenticator: new Authenticator({ anonymous: null, authenticate: () => client, reportFailure() {} }),
      intercept: (call) => void arrived.then(() => call.proceed()),
    });
    const imports = prefixes.map((one) =>
      ask(port, 'POST', '/import', { body: importOf(one), headers: AS_APP }),
    );
    for (const { status, text } of await Promise.all(imports)) {
      t.is(status, 200, text.slice(0, 200));
      t.is(text.match(/"created"/g)?.length, 2 * COUNTERS_PER_IMPORT);
    }
  });

for (const [event, status] of [
  ['has waited for too long', 503],
  ['has lost its token while it waited', 403],
] as const)
  test(`an import that ${event} changes nothing`, async (t) => {
    const { gate, tokens, resume, waiting } = full();
    const { service, port } = await serve(t, { gate, authenticator: new Authenticator(tokens) });
    const body = JSON.stringify({ horizon: 1, counters: [{ name: 'a', value: '1' }] });
    const reply = ask(port, 'POST', '/import', { body, headers: AS_APP });
    await waiting();
    if (status === 503) gate.elapse(REQUEST_TIMEOUT_MS);
    else tokens.replace([]);
    resume();
    t.like(await reply, { status });
    t.deepEqual(service.calls, []);
  });
