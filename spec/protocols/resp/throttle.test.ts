/** CL.THROTTLE on an in-process cluster. Replies are: limited, limit, remaining, retry after, reset after. */
import test, { type ExecutionContext } from 'ava';
import { MAX_METERS } from '../../../src/base/limits.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { clientOf, writesOf } from './in-process.ts';

async function setUp(t: ExecutionContext) {
  const cluster = TestCluster.led();
  const send = await clientOf(t, cluster, 'b');
  const throttle = async (args: string) => (await send(`CL.THROTTLE ${args}`)).replace(/^\*5 |:/g, '');
  return { cluster, send, throttle };
}

test('a bucket admits max_burst + 1 at once, and then refills at its rate', async (t) => {
  const { cluster, throttle } = await setUp(t);
  const steps = [
    [0, 'k 2 30 60', '0 3 2 -1 2'],
    [0, 'k 2 30 60 2', '0 3 0 -1 6'],
    [0, 'k 2 30 60', '1 3 0 2 6'],
    [0, 'k 2 30 60 3', '1 3 0 6 6'],
    // Partial seconds are rounded up, so that a client never retries too early.
    [1_999, 'k 2 30 60', '1 3 0 1 5'],
    [2_000, 'k 2 30 60', '0 3 0 -1 6'],
    [5_000, 'k 2 30 60 2', '1 3 1 1 3'],
    [60_000, 'k 2 30 60', '0 3 2 -1 2'],
  ] as const;
  for (const [time, args, reply] of steps) {
    cluster.setTime(time);
    t.is(await throttle(args), reply, `${args} at ${time}`);
  }
});

test('a quantity of 0 only reads, and one above the limit can never be retried', async (t) => {
  const { cluster, throttle } = await setUp(t);
  writesOf(cluster);
  t.is(await throttle('k 4 1 1 0'), '0 5 5 -1 0');
  t.is(await throttle('k 4 1 1 6'), '1 5 5 -1 0');
  t.is(await throttle('k -1 1 1'), '1 0 0 -1 0');
  t.deepEqual(writesOf(cluster), []);
  t.is(await throttle('k 4 1 1 5'), '0 5 0 -1 5');
  t.is(await throttle('k 4 1 1 0'), '0 5 0 -1 5');
  t.is(await throttle('k 4 1 1 6'), '1 5 0 -1 5');
});

test('lowering max_burst does not refill the bucket', async (t) => {
  const { throttle } = await setUp(t);
  await throttle('k 9 1 1 10');
  t.is(await throttle('k 1 1 1'), '1 2 0 9 10');
  t.is(await throttle('k 1 1 1 0'), '1 2 0 8 10');
});

test('the key expires when its bucket is full, and DEL refills it', async (t) => {
  const { cluster, send, throttle } = await setUp(t);
  await throttle('k 4 1 1 3');
  t.is(await send('PTTL k'), ':3000');
  cluster.setTime(3_000);
  t.is(await send('EXISTS k'), ':0');
  t.is(
    await send('CL.THROTTLE k 0 1 9', 'DEL k', 'CL.THROTTLE k 0 1 9'),
    '*5 :0 :1 :0 :-1 :9 :1 *5 :0 :1 :0 :-1 :9',
  );
});

test('commands in a transaction see each other', async (t) => {
  const { send } = await setUp(t);
  const commands = ['CL.THROTTLE k 0 1 9', 'cl.throttle k 0 1 9 0', 'CL.THROTTLE k 0 1 9'];
  t.is(
    await send('MULTI', ...commands, 'EXEC'),
    '+OK +QUEUED +QUEUED +QUEUED *3 *5 :0 :1 :0 :-1 :9 *5 :0 :1 :0 :-1 :9 *5 :1 :1 :0 :9 :9',
  );
});

test('invalid arguments are named in the error, and change nothing', async (t) => {
  const { send, throttle } = await setUp(t);
  const errors = {
    'k 1 1': 'wrong number',
    'k 1 1 1 1 1': 'wrong number',
    'k -2 1 1': 'max_burst',
    'k 9223372036854775807 1 1': 'max_burst',
    'k 1 0 1': 'count',
    'k 1 1 0': 'period',
    'k 1 1 0.5': 'period',
    'k 1 1 315360001': 'period',
    'k 1 1 1 -1': 'quantity',
  };
  for (const [args, start] of Object.entries(errors))
    t.regex(await throttle(args), new RegExp(`^-ERR ${start} `));
  t.is(await send('EXISTS k'), ':0');
});

test('buckets with other periods never cause an error', async (t) => {
  const { throttle } = await setUp(t);
  for (let period = 1; period <= MAX_METERS + 1; period += 1)
    t.is(await throttle(`k 0 1 ${period}`), `0 1 0 -1 ${period}`);
});

test('a higher rate reaches an empty bucket, unless the command only reads it', async (t) => {
  const { cluster, throttle } = await setUp(t);
  cluster.setTime(0);
  await throttle('k 19 1 3600 20');
  t.is(await throttle('k 19 3600 3600 0'), '0 20 0 -1 72000');
  t.is(await throttle('k 19 3600 3600'), '1 20 0 1 20');
  cluster.setTime(1_000);
  t.is(await throttle('k 19 3600 3600'), '0 20 0 -1 20');
});

test('COMMAND INFO gives the position of the key, which cluster clients need', async (t) => {
  const { send } = await setUp(t);
  t.regex(await send('COMMAND INFO cl.throttle'), /cl\.throttle :-5 \*3 \+write \+denyoom \+fast :1 :1 :1/);
});
