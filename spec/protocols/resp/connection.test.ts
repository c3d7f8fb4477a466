import test, { type ExecutionContext } from 'ava';
import { MAX_PIPELINED } from '../../../src/base/limits.ts';
import { SEE_RECOVERY } from '../../../src/consensus/membership/results.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { MAX_BATCH_DELAY_MS } from '../../../src/protocols/resp/reply-queue.ts';
import { uuidAt } from '../../../testbed/uuids.ts';
import { type Call, delayedWrites, responding } from '../../app/node/test-service.ts';
import { until } from '../../until.ts';
import { command, incrCall, replies, serveResp } from './harness.ts';

test('pipelined commands get their replies in order, and identical increments are merged', async (t) => {
  const { client, service } = await serveResp(t);
  const lines = ['INCRBY a 2', 'INCRBY a 2', 'INCRBY a 2', 'INCR b', 'GET a', 'PING', 'INCR a'];
  client.write(lines.map(command).join(''));
  t.is(replies(await client.received(':7\r\n')), ':2 :4 :6 :1 $1 6 +PONG :7');
  t.deepEqual(service.calls, [incrCall('a', 2n, 3), incrCall('b'), 'step a [{"type":"get"}]', incrCall('a')]);
});

for (const value of [2n ** 53n + 3n, -(2n ** 53n) - 3n]) {
  test(`merged increments up to ${value} get exact totals`, async (t) => {
    const { client, service } = await serveResp(t);
    service.run({ type: 'operations', counter: 'a', operations: [int64Add(value - 3n)] });
    client.write(command('INCR a').repeat(3));
    t.is(replies(await client.received(`${value}\r\n`)), `:${value - 2n} :${value - 1n} :${value}`);
  });
}

test('replies stay in order even if a later increment commits first', async (t) => {
  const waiting: Call[] = [];
  const { client } = await serveResp(t, {
    intercept(call) {
      if (call.counter === 'slow') waiting.push(call);
      else
        call.proceed((result) => {
          call.respond(result);
          waiting[0]?.proceed();
        });
    },
  });
  client.write(command('INCR slow') + command('INCRBY fast 2'));
  t.is(replies(await client.received(':2\r\n')), ':1 :2');
});

test('a reply is sent even if a later command is still in flight', async (t) => {
  const { client, service } = await serveResp(t, {
    intercept({ counter, proceed }) {
      if (counter === 'fast') proceed();
    },
  });
  client.write(command('INCR fast') + command('INCR stuck'));
  await until(() => service.clock.pending.includes(MAX_BATCH_DELAY_MS));
  service.clock.advance(MAX_BATCH_DELAY_MS);
  t.is(replies(await client.received('\r\n')), ':1');
});

test('errors distinguish a write that was rejected from one whose outcome is unknown', async (t) => {
  const reason = 'cannot reach a majority of the nodes';
  const { client } = await serveResp(t, {
    intercept: responding(({ request, counter }) => {
      if (counter === 'a') return { type: 'unavailable', reason };
      return request.type === 'operations' ? { type: 'unknown' } : null;
    }),
  });
  client.write(['INCR a', 'INCR a', 'INCR b', 'MGET c a', 'MGET a'].map(command).join(''));
  const rejected = `-NOREPLICAS ${reason}`;
  t.is(
    replies(await client.received((text) => text.split('\r\n').length === 6)),
    `${rejected} ${rejected} -ERR no majority responded in time (${SEE_RECOVERY}); the write may be applied once or not at all ` +
      `-ERR only 1 of 2 keys succeeded: NOREPLICAS ${reason} ${rejected}`,
  );
});

test("after READONLY, reads return the node's local value", async (t) => {
  const { client, service } = await serveResp(t);
  client.write(['READONLY', 'GET a', 'READWRITE', 'GET a'].map(command).join(''));
  await client.received((text) => text.split('$-1').length === 3);
  t.deepEqual(service.calls, ['value a', 'consistentValue a']);
});

test('a transaction becomes a list of operations in command order', async (t) => {
  const { client, service } = await serveResp(t);
  client.write(['MULTI', 'INCR a', 'GET a', 'EXPIRE a 60', 'EXEC'].map(command).join(''));
  t.true(replies(await client.received('*3\r\n:1\r\n$1\r\n1\r\n:1\r\n')).startsWith('+OK +QUEUED'));
  t.is(service.calls.length, 1);
  t.true(service.calls[0]?.startsWith('transact a '));
});

test('a protocol error is reported after the earlier replies, and closes the connection', async (t) => {
  const { client, service } = await serveResp(t);
  client.write(`${command('INCR a')}*1\r\n$x\r\n${command('INCR a')}`);
  await client.closed();
  t.is(replies(await client.received('')), ':1 -ERR Protocol error: invalid bulk length');
  t.deepEqual(service.calls, [incrCall('a')]);
});

test('commands beyond the pipeline limit wait their turn, and all get replies', async (t) => {
  const { client } = await serveResp(t);
  const count = 5 * MAX_PIPELINED;
  const names = Array.from({ length: count }, (_, index) => index);
  client.write(names.map((name) => command(`INCRBY ${name} ${name}`)).join(''));
  const text = await client.received(`:${count - 1}\r\n`);
  t.is(text, names.map((name) => `:${name}\r\n`).join(''));
});

test('a client gets all its replies after QUIT or after half-closing the connection', async (t) => {
  const { client, connect } = await serveResp(t);
  client.write(command('INCR a') + command('QUIT') + command('INCR a'));
  await client.closed();
  t.is(replies(await client.received('')), ':1 +OK');
  const other = await connect();
  other.write(command('INCR a') + command('INCR b'));
  other.endWriting();
  await other.closed();
  t.is(replies(await other.received('')), ':2 :1');
});

test('shutdown waits for commands in flight, and closes the remaining connections at the deadline', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { client, server, connect } = await serveResp(t, { intercept });
  const idle = await connect();
  client.write(command('INCR a'));
  await arrived(1);
  const stopped = server.stop(60_000);
  await idle.closed();
  release();
  await client.closed();
  t.is(replies(await client.received('')), ':1');
  idle.endWriting();
  client.endWriting();
  t.is(await stopped, 0);
});

test('a client over the connection limit gets an error', async (t) => {
  const { intercept, arrived } = delayedWrites();
  const { client, connect } = await serveResp(t, { intercept }, { limit: 1, full: () => {} });
  client.write(command('INCR a'));
  await arrived(1);
  const other = await connect();
  await other.closed();
  t.is(await other.received(''), '-ERR max number of clients reached\r\n');
});

/** `rounds` records how many writes were in flight together. */
async function serveInRounds(t: ExecutionContext) {
  const rounds: number[] = [];
  const waiting: Call[] = [];
  const release = () => rounds.push(waiting.splice(0).map((call) => call.proceed()).length);
  const { client } = await serveResp(t, {
    intercept(call) {
      if (call.request.type !== 'operations') call.proceed();
      else if (waiting.push(call) === 1) setImmediate(release);
    },
  });
  return { client, rounds };
}

test('commands that were waiting still run after the client half-closes the connection', async (t) => {
  const { client } = await serveInRounds(t);
  client.write(`${'INCR a\r\nGET a\r\n'.repeat(50)}INCR cut`);
  client.endWriting();
  await client.closed();
  t.regex(replies(await client.received('')), / :50 \$2 50$/);
});

test('SCAN and DBSIZE wait for earlier writes', async (t) => {
  const { client } = await serveInRounds(t);
  client.write(['INCR a', 'SCAN 0', 'INCR b', 'DBSIZE', 'PING'].map(command).join(''));
  t.is(replies(await client.received('+PONG')), ':1 *2 $1 0 *1 $1 a :1 :2 +PONG');
});

test('commands with IDMP share a round, but wait for writes without it and for earlier numbers of their key', async (t) => {
  const { client, rounds } = await serveInRounds(t);
  const keyed = (key: number, number: number) => `INCREX a IDMP ${uuidAt(1, key)} ${number}`;
  client.write(['SET a 1', keyed(1, 1), keyed(2, 1), keyed(1, 2), 'DEL a', 'PING'].map(command).join(''));
  await client.received('+PONG');
  t.deepEqual(rounds, [1, 2, 1, 1]);
});

test("a pipeline that alternates INCRBY and EXPIRE, like Envoy's rate limiter, takes one round", async (t) => {
  const { client, rounds } = await serveInRounds(t);
  client.write((command('INCRBY a 2') + command('EXPIRE a 60')).repeat(3) + command('TTL a'));
  t.is(replies(await client.received(':60\r\n')), ':2 :1 :4 :1 :6 :1 :60');
  t.deepEqual(rounds, [7]);
});

test('an argument longer than its declared length is rejected, not truncated', async (t) => {
  const { client } = await serveResp(t);
  client.write('*3\r\n$6\r\nINCRBY\r\n$1\r\na\r\n$1\r\n500\r\n');
  t.is(await client.received('\r\n'), '-ERR Protocol error: invalid CRLF in request\r\n');
});
