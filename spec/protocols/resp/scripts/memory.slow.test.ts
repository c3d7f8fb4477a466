/** On a small node that is short of memory, Lua's threads and cache take their memory from the budget of Redis clients. */
import test, { type ExecutionContext } from 'ava';
import { UNLIMITED } from '../../../../src/base/overload/connection-limits.ts';
import { OPEN } from '../../../../src/base/security/security.ts';
import { SCRIPT_THREAD_BYTES } from '../../../../src/protocols/resp/scripts/threads.ts';
import type { Intercept } from '../../../app/node/test-service.ts';
import { ALL, tokensOf } from '../../../service/auth/access.ts';
import { until } from '../../../until.ts';
import { serveResp } from '../harness.ts';
import { bytesOf, connectTo, evalOn } from './cluster.ts';

const BUDGET = 600_000;
const PAYLOAD = 'a'.repeat(60_000);

async function serve(t: ExecutionContext, luaBytes: number, freeBytes = () => 0) {
  const commits: (() => void)[] = [];
  const intercept: Intercept = ({ proceed }) => commits.push(proceed);
  const served = await serveResp(
    t,
    { luaBytes, freeBytes, intercept },
    UNLIMITED,
    OPEN,
    tokensOf(ALL),
    BUDGET,
  );
  const connect = async (token = 'shop') => {
    const client = await connectTo(t, served.port);
    await client.send(`AUTH ${token}`);
    return client;
  };
  const fits = async (count: number) => {
    const { raw, send } = await connect();
    raw.write(bytesOf('MULTI'));
    for (let queued = 1; queued <= count; queued += 1) {
      raw.write(bytesOf(['SCRIPT', 'EXISTS', 'a'.repeat(9_670)]));
      await raw.received((text) => text.split(/QUEUED|NOREPLICAS/).length > queued);
    }
    return !(await send('EXEC')).includes('-EXECABORT');
  };
  /** How many times a transaction can grow by 20 kB before it is aborted. It bisects the range from 0 to 31. */
  const room = async () => {
    let count = 0;
    for (const step of [16, 8, 4, 2, 1]) if (await fits(count + step)) count += step;
    return count;
  };
  return { ...served, commits, connect, room };
}

test("cached scripts beyond Lua's own share count toward the memory limit until they are flushed", async (t) => {
  const { scripts, room } = await serve(t, 100_000);
  const store = (at: number) => {
    const source = `--${at}`.padEnd(48_000);
    scripts.receive('b', { type: 'storeScript', request: 0, source, token: '', isReferenced: true });
  };
  const rooms = [await room()];
  for (let at = 0; at < 12; at += 2) {
    store(at);
    store(at + 1);
    rooms.push(await room());
  }
  await scripts.flush();
  // Connections always keep a third.
  t.deepEqual([...rooms, await room()], [29, 29, 24, 19, 14, 9, 9, 29]);
});

test('each running thread counts toward the memory limit', async (t) => {
  const { connect, room } = await serve(t, SCRIPT_THREAD_BYTES - 100_000);
  const { send } = await connect();
  const rooms = [await room()];
  for (const source of ['return 1', 'for i = 1, 1e6 do end']) {
    await send(evalOn('shop/a', source));
    rooms.push(await room());
  }
  t.deepEqual(rooms, [29, 24, 9]);
});

test('Lua takes from the budget only as much as the node lacks', async (t) => {
  let free = 0;
  const { connect, room } = await serve(t, 0, () => free);
  await (await connect()).send(evalOn('shop/a', 'return 1'));
  const rooms: number[] = [];
  for (free of [2 * BUDGET, BUDGET, BUDGET - 100_000, 0]) rooms.push(await room());
  t.deepEqual(rooms, [29, 29, 24, 9]);
});

/** Leaves a large script of the token `shop` waiting for its commit on each of `count` connections. */
async function queueScripts({ connect, commits }: Awaited<ReturnType<typeof serve>>, count: number) {
  const sent: Promise<string>[] = [];
  for (let at = 0; at < count; at += 1) {
    sent.push((await connect()).send(evalOn(`shop/${at}`, "return redis.call('incr', KEYS[1])", PAYLOAD)));
    await until(() => commits[at]);
  }
  return () => {
    for (const commit of commits.splice(0)) commit();
    return Promise.all(sent);
  };
}

const SEVEN = ['EVAL', 'return 7', '0'];

test("while Lua takes from the budget, a token's scripts are rejected before connections are closed", async (t) => {
  const served = await serve(t, 0);
  const finish = await queueScripts(served, 1);
  const [shop, reader] = [await served.connect(), await served.connect('reader')];
  for (const command of [SEVEN, ['SCRIPT', 'LOAD', 'return 8']])
    t.regex(await shop.send(command, 'PING'), /^-NOREPLICAS .* memory .*; nothing was changed \+PONG$/);
  t.is(await reader.send(SEVEN), ':7');
  t.deepEqual(await finish(), [':1']);
  t.is(await shop.send(SEVEN), ':7');
  t.deepEqual(served.evictions, []);
});

test('scripts may use the whole budget if Lua fits in its own share', async (t) => {
  const served = await serve(t, 3 * SCRIPT_THREAD_BYTES);
  await queueScripts(served, 8);
  t.is(await (await served.connect()).send(SEVEN), ':7');
  t.deepEqual(served.evictions, []);
});

test('scripts may use the whole budget while the node has memory to spare', async (t) => {
  const served = await serve(t, 0, () => BUDGET);
  await queueScripts(served, 8);
  t.is(await (await served.connect()).send(SEVEN), ':7');
  t.deepEqual(served.evictions, []);
});
