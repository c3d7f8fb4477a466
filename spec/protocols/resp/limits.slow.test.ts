/** Limits on the CPU time and memory that Redis connections can use. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import { setImmediate as nextTurn } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import {
  LISTED_PER_TURN,
  MAX_NAME_BYTES,
  MAX_OUTPUT_BYTES,
  MAX_PATTERN_BYTES,
} from '../../../src/base/limits.ts';
import { UNLIMITED } from '../../../src/base/overload/connection-limits.ts';
import { OPEN } from '../../../src/base/security/security.ts';
import { OPERATIONS_PER_SLICE } from '../../../src/protocols/resp/actions.ts';
import { MAX_OPERATIONS_IN_FLIGHT } from '../../../src/protocols/resp/executor.ts';
import { STALL_MS } from '../../../src/protocols/resp/output.ts';
import { WORK_PER_CONNECTION, WORK_PER_TURN } from '../../../src/protocols/resp/server.ts';
import type { Intercept, TestService, TestServiceOptions } from '../../app/node/test-service.ts';
import { plain } from '../../app/node/test-service.ts';
import { rawClient } from '../../base/net/raw-client.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { until } from '../../until.ts';
import { command, replies, serveResp } from './harness.ts';

const names = (count: number, prefix = 'k') => Array.from({ length: count }, (_, index) => prefix + index);

/** Records the most work that was done in one turn of the event loop. */
function turnMeter(t: ExecutionContext) {
  let current = 0;
  let immediate = setImmediate(function reset() {
    current = 0;
    immediate = setImmediate(reset);
  });
  t.teardown(() => clearImmediate(immediate));
  const meter = {
    peak: 0,
    add(units: number) {
      current += units;
      meter.peak = Math.max(meter.peak, current);
    },
  };
  return meter;
}

/** A node with 900 counters. The meter counts the records that it lists and reads. */
async function serveMetered(t: ExecutionContext) {
  const meter = turnMeter(t);
  const all = names(900).sort();
  const overrides: TestServiceOptions = {
    list(after, limit) {
      const start = after === null ? 0 : all.indexOf(after) + 1;
      const records = all.slice(start, start + limit);
      meter.add(records.length);
      return {
        type: 'page',
        values: records.map((name) => [name, plain(1n)]),
        records,
        next: records[limit - 1] ?? null,
      };
    },
    intercept({ proceed }) {
      meter.add(1);
      proceed();
    },
  };
  return { meter, ...(await serveResp(t, overrides)) };
}

const FLOODS = {
  DBSIZE: Array(30).fill('DBSIZE'),
  INFO: Array(30).fill('INFO'),
  'SCAN with a huge COUNT': Array(30).fill('SCAN 0 COUNT 1000000000 MATCH x*'),
  'SCAN with an unknown cursor': Array(10).fill('SCAN 123'),
  'DBSIZE in a transaction': ['MULTI', ...Array(30).fill('DBSIZE'), 'EXEC'],
  'local GET': ['READONLY', ...Array(5_000).fill('GET a')],
  'local MGET': ['READONLY', `MGET ${names(4_000).join(' ')}`],
};

for (const [kind, lines] of Object.entries(FLOODS)) {
  test(`a pipeline of ${kind} yields to the event loop`, async (t) => {
    const { client, meter } = await serveMetered(t);
    client.write([...lines, 'PING'].map(command).join(''));
    await client.received((text) => text.endsWith('+PONG\r\n'));
    t.true(meter.peak > 0 && meter.peak <= 2 * (WORK_PER_CONNECTION + LISTED_PER_TURN), `${meter.peak}`);
  });
}

test('many busy connections share one time slice per turn, and a light client overtakes them', async (t) => {
  const { client, connect, meter } = await serveMetered(t);
  const busy = await Promise.all(Array.from({ length: 40 }, connect));
  // While the node accepts, it starts requests at the end of an iteration, which the meter would count with the next one's.
  for (const one of busy) one.write(command('SELECT 0'));
  await Promise.all(busy.map((one) => one.received('+OK')));
  for (const one of busy) one.write(command('DBSIZE').repeat(3));
  const finished = busy.map((one) => one.received(':900\r\n'.repeat(3)));
  await busy[0]?.received(':900');
  client.write(command('PING'));
  t.is(await Promise.race([client.received('+PONG'), ...finished]), '+PONG\r\n');
  await Promise.all(finished);
  t.true(meter.peak <= 2 * (WORK_PER_TURN + LISTED_PER_TURN), `${meter.peak}`);
});

test('a flood of AUTH yields to the event loop', async (t) => {
  const meter = turnMeter(t);
  const authenticate = () => {
    meter.add(1);
    return null;
  };
  const { client } = await serveResp(t, {}, UNLIMITED, OPEN, {
    anonymous: null,
    authenticate,
    reportFailure() {},
  });
  client.write(`${'AUTH x\n'.repeat(900)}QUIT\n`);
  await client.closed();
  t.true(meter.peak > 0 && meter.peak <= WORK_PER_CONNECTION, `${meter.peak}`);
});

test('a pattern that is too long is rejected', async (t) => {
  const { client } = await serveResp(t);
  const pattern = '?'.repeat(MAX_PATTERN_BYTES + 1);
  client.write([`SCAN 0 MATCH ${pattern}`, `CONFIG GET ${pattern}`, 'PING'].map(command).join(''));
  const rejection = `-ERR a pattern may have at most ${MAX_PATTERN_BYTES} bytes`;
  t.is(replies(await client.received('+PONG')), `${rejection} ${rejection} +PONG`);
});

test('pipelined multi-key commands have a bounded number of operations in flight', async (t) => {
  const held: (() => void)[] = [];
  let peak = 0;
  const release = async () => {
    // Enough turns for the connection to submit everything that it may.
    for (let turn = 0; turn < 20; turn += 1) await nextTurn();
    for (const answer of held.splice(0)) answer();
  };
  const { client } = await serveResp(t, {
    intercept({ proceed }) {
      const count = held.push(proceed);
      peak = Math.max(peak, count);
      if (count === 1) void release();
    },
  });
  client.write(command(`EXISTS ${names(3_000).join(' ')}`).repeat(3));
  await client.received(':0\r\n'.repeat(3));
  t.is(peak, MAX_OPERATIONS_IN_FLIGHT);
});

test("a large transaction submits one counter's operations together, even if the client disconnects", async (t) => {
  const sizes: number[] = [];
  const finished = Promise.withResolvers<void>();
  const keys = names(20 * OPERATIONS_PER_SLICE);
  const { client } = await serveResp(t, {
    intercept({ request, counter, proceed }) {
      if (counter === 'a') client.reset();
      if (counter === 'a' && request.type === 'operations') sizes.push(request.operations.length);
      if (counter === keys.at(-1)) finished.resolve();
      proceed();
    },
  });
  client.write(['MULTI', 'INCR a', `DEL ${keys.join(' ')}`, 'EXPIRE a 9', 'EXEC'].map(command).join(''));
  await finished.promise;
  t.deepEqual(sizes, [2]);
});

for (const [limit, line, count] of [
  ['32768 keys', `MGET ${names(4_000).join(' ')}`, 9],
  ['8388608 bytes', `ECHO ${'a'.repeat(60_000)}`, 140],
  ['8388608 bytes', `COMMAND INFO${' '.repeat(30_000)}`, 47],
] as const) {
  test(`a transaction of ${line.slice(0, 4)} is limited to ${limit}`, async (t) => {
    const { client, service } = await serveResp(t);
    client.write(['MULTI', 'INCR a', ...Array(count).fill(line), 'EXEC', 'PING'].map(command).join(''));
    const text = replies(await client.received('+PONG'));
    t.true(text.includes(`+QUEUED -ERR a transaction may have at most ${limit} -EXECABORT`), text);
    t.deepEqual(service.calls, []);
  });
}

/** A client that reads nothing until it is resumed. */
async function connectPaused(t: ExecutionContext, port: number) {
  const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true }).pause();
  t.teardown(() => socket.destroy());
  socket.on('error', () => {});
  await once(socket, 'connect');
  return socket;
}

test('commands with 10,000 of the longest names work, also in a transaction', async (t) => {
  const { client } = await serveResp(t);
  const keys = names(10_000).map((name) => name.padEnd(MAX_NAME_BYTES, '.'));
  const all = keys.join(' ');
  const lines = [`MSET ${keys.join(' 7 ')} 7`, `MGET ${all}`, `EXISTS ${all}`];
  client.write(
    [...lines, 'MULTI', 'INCR a', `MGET ${all}`, 'EXEC', `DEL ${all}`, 'PING'].map(command).join(''),
  );
  const values = `*10000${' $1 7'.repeat(10_000)}`;
  const text = replies(await client.received('+PONG')).replaceAll(values, 'VALUES');
  t.is(text, '+OK VALUES :10000 +OK +QUEUED +QUEUED *2 :1 VALUES :10000 +PONG');
});

for (const [what, line] of Object.entries({
  'too many arguments': `DEL ${names(100_000).join(' ')}`,
  'a huge value': `SET a ${'1'.repeat(20_000_000)}`,
  'a long script': `EVAL return(1)--${'x'.repeat(100_000)} 0`,
  'a script with long arguments': `EVAL return(1) 0 ${names(3, 'x'.repeat(60_000)).join(' ')}`,
})) {
  test(`a command with ${what} gets an error in its place, and aborts its transaction`, async (t) => {
    const { client } = await serveResp(t);
    const lines = ['INCR a', line, 'INCR a', 'MULTI', 'INCR a', line, 'EXEC', 'INCR a', 'PING'];
    client.write(lines.map(command).join(''));
    const text = (await client.received('+PONG')).replace(
      /-ERR .* at most .*; nothing was changed/g,
      '-LIMIT',
    );
    t.regex(replies(text), /^:1 -LIMIT :2 \+OK \+QUEUED -LIMIT -EXECABORT [^:]* :3 \+PONG$/);
  });
}

const PAYLOAD = 'a'.repeat(60_000);

test('a client that writes a long pipeline and half-closes before reading gets every reply', async (t) => {
  const { port, evictions } = await serveResp(t);
  const socket = await connectPaused(t, port);
  const count = 400;
  await new Promise<void>((resolve) => socket.end(`ECHO ${PAYLOAD}\nINCR a\n`.repeat(count), resolve));
  const client = rawClient(t, socket);
  socket.resume();
  const expected = names(count).map((_, index) => `$60000\r\n${PAYLOAD}\r\n:${index + 1}\r\n`);
  t.true((await client.closed()) === expected.join(''));
  t.deepEqual(evictions, []);
});

test('beyond the output limit, the rest of a pipeline is rejected in order, and the connection stays open', async (t) => {
  const { port, service, evictions, clientErrors } = await serveResp(t);
  const socket = await connectPaused(t, port);
  const count = Math.ceil((2.5 * MAX_OUTPUT_BYTES) / PAYLOAD.length);
  socket.write(`${`ECHO ${PAYLOAD}\nINCR a\n`.repeat(count)}MULTI\n`);
  await until(() => {
    if (service.clock.pending.includes(STALL_MS)) service.clock.advance(STALL_MS);
    return socket.writableLength === 0;
  });
  const lines = createInterface(socket.resume())[Symbol.asyncIterator]();
  const next = async () => `${(await lines.next()).value}`;
  let counted = 0;
  const kinds = [];
  for (let at = 0; at < 2 * count + 1; at += 1) {
    const line = await next();
    if (line === '$60000') await next();
    if (line === `:${counted + 1}`) counted += 1;
    kinds.push(line[0]);
  }
  t.regex(kinds.join(''), /^(\$:)+\$?-+[-$:]*[-+]$/);
  t.is(counted, kinds.filter((kind) => kind === ':').length);
  // Whether or not MULTI was rejected, this must not run by itself.
  socket.write('INCR a\nDISCARD\nINCR a\n');
  t.deepEqual([await next(), await next(), await next()], ['+QUEUED', '+OK', `:${counted + 1}`]);
  t.deepEqual(evictions, []);
  t.regex(`${clientErrors[0]?.error}`, /too many replies are unread/);
});

test('a client that reads gets every reply, even if they far exceed the memory of all connections', async (t) => {
  const { client, evictions } = await serveResp(t, {}, UNLIMITED, OPEN, undefined, 2_000_000);
  client.write(`${command(`COMMAND INFO${' get'.repeat(2_000)}`).repeat(10)}PING\n`);
  client.endWriting();
  const text = await client.closed();
  t.is(text.split('*2000\r\n').length - 1, 10);
  t.true(text.endsWith('+PONG\r\n'));
  t.deepEqual(evictions, []);
});

test('at the memory limit of all connections, the token that holds the most loses its transactions', async (t) => {
  const { client, connect, evictions } = await serveResp(t, {}, UNLIMITED, OPEN, tokensOf(ALL), 1_000_000);
  const hold = (token: string, count: number) =>
    [`AUTH ${token}`, 'MULTI', ...Array(count).fill(`ECHO ${PAYLOAD}`)].map(command).join('');
  client.write(hold('shop', 3));
  await client.received('+QUEUED\r\n'.repeat(3));
  const others = [];
  for (let opened = 0; opened < 10; opened += 1) {
    const other = await connect();
    others.push(other);
    other.write(hold('reader', 1));
    await other.received((text) => /QUEUED|NOREPLICAS/.test(text));
  }
  const finish = (one: typeof client) => {
    one.write(command('EXEC') + command('PING'));
    return one.received('+PONG');
  };
  const texts = [];
  for (const other of others) texts.push(await finish(other));
  t.true(texts.some((text) => text.includes('-EXECABORT Transaction discarded because of a lack of memory')));
  t.true((await finish(client)).includes('*3\r\n'));
  t.deepEqual(evictions, []);
});

test('large commands that exceed the memory of all connections together are rejected', async (t) => {
  const { connect, evictions } = await serveResp(t, {}, UNLIMITED, OPEN, undefined, 6_000_000);
  const clients = await Promise.all(Array.from({ length: 8 }, connect));
  const text = command(`EXISTS ${names(5_000, 'k'.repeat(200)).join(' ')}`) + command('PING');
  for (const one of clients) one.write(text.slice(0, -100));
  for (const one of clients) one.write(text.slice(-100));
  for (const one of clients)
    t.regex(replies(await one.received('+PONG')), /^(:0|-NOREPLICAS .* memory .*) \+PONG$/);
  t.deepEqual(evictions, []);
});

test('the names that scans in progress have collected count toward the memory limit', async (t) => {
  const records = names(LISTED_PER_TURN, 'a'.repeat(500));
  const values = records.map((name) => [name, plain(1n)] as const);
  const list: TestService['list'] = () => ({ type: 'page', values, records, next: 'a' });
  const { client, evictions } = await serveResp(t, { list }, UNLIMITED, OPEN, undefined, 100_000);
  client.write(command('SCAN 0 COUNT 896'));
  t.is(await Promise.race([client.closed(), client.received('\r\n')]), '');
  t.is(evictions.length, 1);
  // The whole reply would take 450 kB.
  t.true(Number(evictions[0]?.bytes) < 400_000);
});

test('script replies that wait for an earlier reply count toward the memory limit', async (t) => {
  const neverReplies = { intercept() {} };
  const { client, evictions } = await serveResp(t, neverReplies, UNLIMITED, OPEN, undefined, 2_000_000);
  const large = "EVAL return('x'):rep(5e5) 1";
  // A script that isn't cached yet would wait for the earlier commands.
  const lines = [`${large} k`, "EVAL redis.call('incr','a') 1 a", ...names(10, `${large} k`)];
  client.write(lines.map(command).join(''));
  await client.closed();
  t.is(evictions.length, 1);
});

for (const ending of ['reset', 'evicted'] as const)
  test(`a token can't queue more scripts while its ${ending} connections have left too many behind`, async (t) => {
    const commits: (() => void)[] = [];
    const intercept: Intercept = ({ proceed }) => commits.push(proceed);
    const { port, connect } = await serveResp(t, { intercept }, UNLIMITED, OPEN, tokensOf(ALL), 300_000);
    const evaluate = async (token: string) => {
      const client = await connect();
      client.write([`AUTH ${token}`, 'EVAL return(7) 0', 'QUIT'].map(command).join(''));
      return replies(await client.closed());
    };
    const untilReply = (reply: RegExp) => until(async () => reply.exec(await evaluate('shop')));
    const socket = await connectPaused(t, port);
    socket.write(['AUTH shop', `EVAL redis.call('incr',KEYS[1]) 1 shop/a ${PAYLOAD}`].map(command).join(''));
    const commit = await until(() => commits[0]);
    t.is(await evaluate('shop'), '+OK :7 +OK');
    if (ending === 'reset') socket.resetAndDestroy();
    else socket.write(command(`ECHO ${PAYLOAD}`).repeat(5));
    await untilReply(/-NOREPLICAS .* closed connections/);
    t.is(await evaluate('reader'), '+OK :7 +OK');
    commit();
    await untilReply(/:7/);
  });
