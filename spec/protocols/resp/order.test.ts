import test, { type ExecutionContext } from 'ava';
import * as fc from 'fast-check';
import { MAX_PIPELINED, OPERATIONS_PER_BATCH } from '../../../src/base/limits.ts';
import { runs } from '../../extent.ts';
import { command, replies, serveResp } from './harness.ts';

const script = (key: string) => `EVAL return(redis.call('INCR',KEYS[1])) 1 ${key}`;
const pipeline = (lines: readonly string[]) => lines.map(command).join('');

/** Each kind of command on one key. `id` makes idempotency keys unique. */
const KINDS: Readonly<Record<string, (key: string, id: number) => string[]>> = {
  'a read': (key) => [`GET ${key}`],
  'a read-only transaction': (key) => ['MULTI', `GET ${key}`, `PTTL ${key}`, 'EXEC'],
  'an increment': (key) => [`INCR ${key}`],
  'a write with IDMP': (key, id) => [`INCREX ${key} IDMP key-${id}`],
  'a script': (key) => [script(key)],
  'a script with an undeclared key': (key) => [`EVAL return(redis.call('INCR',ARGV[1])) 0 ${key}`],
  'a transaction': (key) => ['MULTI', `INCR ${key}`, `GET ${key}`, 'EXEC'],
  'a transaction with a script': (key) => ['MULTI', script(key), 'INCR c', 'EXEC'],
  MGET: (key) => [`MGET ${key} c`],
  MSET: (key) => [`MSET c 100 ${key} 200`],
};

/** Serves counters whose requests take effect when `schedule` runs them. */
function serveScheduled(t: ExecutionContext, schedule: (key: string, lane: string, run: () => void) => void) {
  return serveResp(t, {
    intercept({ request, counter, proceed }) {
      if (request.type === 'local read') proceed();
      else if (request.type !== 'operations') schedule(counter, 'read', proceed);
      else schedule(counter, request.operations[0]?.key === undefined ? 'write' : 'keyed write', proceed);
    },
  });
}

/** Holds the requests for the key `slow` until `release`. `reached` resolves with the first one for `fast`. */
async function serveWithSlowKey(t: ExecutionContext) {
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const started: string[] = [];
  const served = await serveScheduled(t, (key, lane, run) => {
    started.push(`${lane} ${key}`);
    if (key === 'fast') reached.resolve();
    if (key === 'slow') void released.promise.then(run);
    else run();
  });
  return { ...served, started, reached: reached.promise, release: released.resolve };
}

for (const [kind, linesFor] of Object.entries(KINDS)) {
  test(`${kind} overtakes running and waiting commands on another key`, async (t) => {
    const { client, started, reached, release } = await serveWithSlowKey(t);
    client.write(pipeline(['GET slow', 'INCR slow', 'GET slow', ...linesFor('fast', 1), 'PING']));
    await reached;
    t.false(started.includes('write slow'));
    release();
    t.regex(replies(await client.received('+PONG')), /^\$-1 :1 \$1 1 [^A-Z]*(\+OK|\+PONG)/);
  });
}

test('a command does not overtake one that shares a key with it and waits for another key', async (t) => {
  const { client, started, reached, release } = await serveWithSlowKey(t);
  client.write(pipeline(['GET slow', 'MSET slow 5 a 5', 'INCR a', 'INCR fast', 'QUIT']));
  await reached;
  t.deepEqual(started, ['read slow', 'write fast']);
  release();
  await client.closed();
  t.is(replies(await client.received('')), '$-1 +OK :6 :1 +OK');
});

// Across regions, a round for each command limited a connection to a few commands per second.
for (const [what, lines, expected] of [
  ['increments and reads', ['INCR a', 'GET a'], (n) => `:${n} $1 ${n}`],
  ['increments and MGET', ['INCR a', 'MGET a b a'], (n) => `:${n} *3 $1 ${n} $-1 $1 ${n}`],
  ['scripts and reads', [script('a'), 'GET a'], (n) => `:${n} $1 ${n}`],
  [
    'scripts and read-only transactions',
    [script('a'), 'MULTI', 'GET a', 'EXEC'],
    (n) => `:${n} +OK +QUEUED *1 $1 ${n}`,
  ],
] satisfies [string, string[], (n: number) => string][]) {
  test(`alternating ${what} on one key share their rounds`, async (t) => {
    const released = Promise.withResolvers<void>();
    const due: (() => void)[] = [];
    let rounds = 0;
    const runRound = () => {
      rounds += 1;
      for (const run of due.splice(0)) run();
    };
    const { client } = await serveScheduled(t, (key, _, run) => {
      if (key === 'last') released.resolve();
      if (key !== 'a') run();
      else if (due.push(run) === 1) void released.promise.then(() => setImmediate(runRound));
    });
    const numbers = [1, 2, 3, 4, 5, 6, 7, 8, 9];
    client.write(pipeline([...numbers.flatMap(() => lines), 'INCR last', 'PING']));
    t.is(replies(await client.received('+PONG')), `${numbers.map(expected).join(' ')} :1 +PONG`);
    t.true(rounds <= 2, `${rounds} rounds`);
  });
}

test('when a write times out, a read that joined it gets a retryable error, and a local read succeeds', async (t) => {
  const { client } = await serveResp(t, {
    intercept: ({ request, proceed, respond }) =>
      request.type === 'operations' ? void setImmediate(respond, { type: 'unknown' }) : proceed(),
  });
  client.write(pipeline(['INCR a', 'GET a', 'READONLY', 'INCR a', 'GET a', 'PING']));
  const lines = (await client.received('+PONG')).trim().split('\r\n');
  t.deepEqual(
    lines.map((line) => line.split(' ')[0]),
    ['-ERR', '-NOREPLICAS', '+OK', '-ERR', '$-1', '+PONG'],
  );
});

test('a read of a bucket does not join scripts, which may have run against a stale one', async (t) => {
  const { client, started, reached, release } = await serveWithSlowKey(t);
  client.write(pipeline([script('slow'), 'CL.THROTTLE slow 9 1 60 0', 'INCR fast', 'PING']));
  await reached;
  release();
  await client.received('+PONG');
  t.is(started.at(-1), 'read slow');
});

test('a read that is too large for a batch does not join the writes', async (t) => {
  const { client, started, reached, release } = await serveWithSlowKey(t);
  client.write(
    pipeline(['SET slow 1', `EXISTS${' slow'.repeat(OPERATIONS_PER_BATCH + 1)}`, 'INCR fast', 'PING']),
  );
  await reached;
  t.deepEqual(started, ['write slow', 'write fast']);
  release();
  t.is(replies(await client.received('+PONG')), `+OK :${OPERATIONS_PER_BATCH + 1} :1 +PONG`);
});

test('reads return to their own lane once no write is in flight', async (t) => {
  const [joined, reached] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const lanes: string[] = [];
  const { client } = await serveScheduled(t, (key, lane, run) => {
    if (key === 'fast') reached.resolve();
    else if (lanes.push(lane) === 2) joined.resolve();
    void (lanes.length === 1 ? joined : reached).promise.then(run);
  });
  client.write(pipeline(['SET a 1', 'GET a']));
  await client.received('+OK');
  client.write(pipeline(['GET a', 'INCR fast', 'PING']));
  await client.received('+PONG');
  t.deepEqual(lanes, ['write', 'write', 'read']);
});

test('a waiting read is not affected by a later READONLY', async (t) => {
  const { client, started, reached, release } = await serveWithSlowKey(t);
  client.write(pipeline(['INCREX slow IDMP a', 'GET slow', 'READONLY', 'INCR fast']));
  await reached;
  release();
  await client.received('+OK');
  t.is(started.at(-1), 'read slow');
});

test('waiting commands count toward the pipeline limit', async (t) => {
  const { client, started, reached, release } = await serveWithSlowKey(t);
  const reads = new Array<string>(MAX_PIPELINED - 3).fill('GET slow');
  client.write(
    pipeline(['INCREX slow IDMP a', ...reads, 'INCR fast', 'GET slow', 'GET slow', 'INCR late', 'PING']),
  );
  await reached;
  for (let turn = 0; turn < 10; turn += 1) await new Promise(setImmediate);
  t.deepEqual(started, ['keyed write slow', 'write fast']);
  release();
  t.regex(replies(await client.received('+PONG')), / :1 \+PONG$/);
});

for (const [what, together, later] of [
  ['another kind of command', ['GET slow'], []],
  ['increments once another caller has sent one', ['INCR slow'], ['INCR slow']],
] as const) {
  test(`a finished reply does not wait for ${what}`, async (t) => {
    const { client, reached } = await serveWithSlowKey(t);
    client.write(pipeline(['INCR fast', ...together]));
    await reached;
    client.write(pipeline(later));
    t.is(await client.received('\r\n'), ':1\r\n');
  });
}

test('a pipeline gets the same replies as one command at a time, however the lanes are delayed', async (t) => {
  let delays: readonly number[] = [];
  let requests = 0;
  const lanes = new Map<string, Promise<void>>();
  const { connect, errors } = await serveScheduled(t, (key, lane, run) => {
    const turns = delays[requests++ % delays.length] ?? 0;
    const runAfter = async (previous: Promise<void> | undefined) => {
      await previous;
      for (let turn = 0; turn < turns; turn += 1) await new Promise(setImmediate);
      run();
    };
    lanes.set(lane + key, runAfter(lanes.get(lane + key)));
  });
  let ids = 0;
  const steps = fc.array(fc.tuple(fc.constantFrom(...Object.values(KINDS)), fc.constantFrom('a', 'b', 'c')), {
    minLength: 20,
  });
  const property = fc.property(steps, fc.array(fc.nat(20), { minLength: 5 }), async (chosen, turns) => {
    delays = turns;
    const repliesWith = async (separator: string) => {
      const client = await connect();
      const lines = chosen.flatMap(([linesFor, key]) => [...linesFor(key, ++ids), separator]);
      client.write(pipeline(['DEL a b c', 'ECHO start', ...lines, 'PING']));
      return replies(await client.received('+PONG')).split('start')[1];
    };
    // Both reply with 0, but only WAIT runs alone.
    return (await repliesWith('WAIT 0 0')) === (await repliesWith('EXISTS missing'));
  });
  await fc.assert(property, { numRuns: runs(25) });
  t.deepEqual(errors, []);
});
