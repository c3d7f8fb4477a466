/** Policies and the audit trail on three real nodes, through ioredis pipelines. */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { Redis } from 'ioredis';
import { hashOf } from '../../../src/service/auth/tokens.ts';
import { eventually, type NodeProcess, toleratePauses } from '../../../testbed/cluster/processes.ts';
import { createDirectory } from '../../consensus/store/temporary.ts';
import { RedisCluster } from './nodes.ts';

const POLICIES = `policies:
  api: { prefix: "api:", expire: 2h, limit: 10/1h, warn: 80% }
  soft: { prefix: "soft:", expire: never, mode: soft, limit: 1/1h }
  shadow: { prefix: "shadow:", expire: never, mode: shadow, limit: 1/1h }
  paid: { prefix: "paid:", expire: never, plans: { small: { limit: 1/1h }, large: { limit: 3/1h } } }
  kept: { prefix: "kept:", expire: never, limit: 10/month, history: 3 }
`;
/** Each secret is the token's name. */
const TOKENS = [
  { name: 'ops', admin: true },
  { name: 'shop', read: ['*'], add: ['*'] },
  { name: 'support', read: ['*'], add: ['*'], assign: ['*'] },
  { name: 'billing', assign: ['paid:'] },
].map((token) => ({ ...token, sha256: hashOf(token.name) }));

let cluster: RedisCluster;
let directory: string;
toleratePauses();

test.before(async () => {
  directory = await createDirectory();
  const files = Object.entries({
    policies: POLICIES,
    tokens: JSON.stringify(TOKENS),
    secret: hashOf('peers'),
  });
  for (const [name, text] of files) await writeFile(join(directory, name), text, { mode: 0o600 });
  const flags = files.flatMap(([name]) => [`--${name}`, join(directory, name)]);
  cluster = await RedisCluster.start(flags, 'ops');
});

test.after.always(async () => {
  await cluster?.dispose();
  await rm(directory, { recursive: true });
});

const nodeAt = (index: number) => cluster.nodes[index]?.process as NodeProcess;

/** Pipelines `commands`, and returns their replies or error messages. */
async function replies(commands: readonly string[], password = 'shop', node = 0): Promise<string[]> {
  const redis = new Redis({ port: cluster.nodes[node]?.redisPort as number, host: '127.0.0.1', password });
  const pipeline = redis.pipeline(commands.map((command) => ['call', ...command.split(' ')]));
  const results = await pipeline.exec().finally(() => redis.disconnect());
  return (results ?? []).map(([error, reply]) => error?.message ?? `${reply}`);
}

/** The first word of each reply. */
async function send(...args: Parameters<typeof replies>): Promise<string> {
  return (await replies(...args)).map((reply) => reply.split(' ')[0]).join(' ');
}

function logged(message: string, text = ''): Promise<object> {
  return eventually(`"${message}" is logged`, async () => {
    const line = nodeAt(0)
      .log.split('\n')
      .find((one) => one.includes(`"${message}"`) && one.includes(text) && one.endsWith('}'));
    return JSON.parse(line ?? 'null');
  });
}

const times = (count: number, command: string) => new Array<string>(count).fill(command);

test('with 2 left, the first 2 of 5 increments succeed', async (t) => {
  t.is(
    await send(['INCRBY api:a 8', ...times(5, 'INCR api:a'), 'INCREX api:a']),
    '8 9 10 OVERLIMIT OVERLIMIT OVERLIMIT 10,0',
  );
  const [soon = '', never = ''] = await replies(['INCR api:a', 'INCRBY api:a 11'], 'shop', 1);
  t.regex(soon, /^OVERLIMIT 3\d{3} seconds/);
  t.regex(never, /^OVERLIMIT -1 /);
  t.is(await send(['INCREX api:b BYINT 3 UBOUND 2', 'INCREX api:b BYINT 3']), '0,0 3,3');
  t.regex((await replies(['MULTI', ...times(2, 'INCRBY api:b 7'), 'EXEC']))[3] ?? '', /^10,.*OVERLIMIT/);
  t.like(await logged('threshold crossed', 'api:a'), {
    policy: 'api',
    plan: 'default',
    period: '1h',
    percent: 80,
  });
});

test('pipelines at all nodes share the limit exactly', async (t) => {
  const all = await Promise.all([0, 1, 2].map((node) => replies(times(400, 'INCR api:hot'), 'shop', node)));
  const admitted = all
    .flat()
    .filter((reply) => !reply.startsWith('OVERLIMIT'))
    .map(Number);
  t.deepEqual(
    admitted.sort((a, b) => a - b),
    [1, 2, 3, 4, 5, 6, 7, 8, 9, 10],
  );
});

test('soft and shadow mode admit the excess, and the metrics show it', async (t) => {
  for (const mode of ['soft', 'shadow']) {
    t.is(await send(times(3, `INCR ${mode}:a`)), '1 2 3');
    const { body } = await nodeAt(0).request('GET', '/metrics', undefined, 'ops');
    t.true(
      body.includes(
        `quorate_policy_decisions_total{policy="${mode}",plan="default",outcome="over-limit"} 2\n`,
      ),
    );
  }
});

test('the metrics count the customers of a policy, and soft mode rejects none of them', async (t) => {
  await send([...times(3, 'INCR soft:a'), ...times(3, 'INCR paid:nobody')]);
  const { body } = await nodeAt(0).request('GET', '/metrics', undefined, 'ops');
  t.deepEqual(body.match(/(?<=^quorate_policy_customers)\{policy="(?:soft|paid)".*/gm), [
    '{policy="soft",outcome="admitted"} 1',
    '{policy="soft",outcome="rejected"} 0',
    '{policy="paid",outcome="admitted"} 0',
    '{policy="paid",outcome="rejected"} 1',
  ]);
});

test('even an admin cannot change a TTL, throttle, or write from a script', async (t) => {
  const conflicts = [
    ...[
      'EXPIRE K 0',
      'PEXPIREAT K 1',
      'PERSIST K',
      'GETEX K PX 1',
      'GETEX K PERSIST',
      'SETEX K 1 0',
      'SET K 0 PX 1',
    ],
    ...['INCREX K PX 1', 'INCREX K PERSIST', 'CL.THROTTLE K 9 9 9', 'CL.THROTTLE K 9 9 9 0'],
    ...["EVAL redis.pcall('INCR',KEYS[1]) 1 K", "EVAL redis.call('DEL',ARGV[1]) 0 K"],
  ];
  for (const key of ['api:c', 'soft:c']) {
    const read = `EVAL return(redis.call('GET',KEYS[1])) 1 ${key}`;
    await send([`INCR ${key}`]);
    const all = await replies([...conflicts.map((one) => one.replace(' K', ` ${key}`)), read], 'ops');
    t.is(all.pop(), '1');
    for (const reply of all) t.regex(reply, /^ERR .*has a policy/);
    for (const second of [`EXPIRE ${key} 9`, read])
      t.regex(await send(['MULTI', `INCR ${key}`, second, 'EXEC', `GET ${key}`]), /EXECABORT 1$/);
  }
});

test('lowering usage needs assign, and resets are logged with their token', async (t) => {
  const lowering = [
    'DECR K',
    'INCRBY K -1',
    'INCREX K UBOUND 0 SATURATE',
    'SET K 0',
    'GETSET K 0',
    'MSET free 0 K 0',
    'GETDEL K',
    'DEL free K',
    'DELEX K',
  ];
  await send(['INCRBY api:d 10', 'INCR free']);
  for (const reply of await replies(lowering.map((one) => one.replace(' K', ' api:d'))))
    t.regex(reply, /^NOPERM .*assign/);
  t.is(await send(['MGET free api:d']), '1,10');
  t.is(await send(['DECR api:d', ...times(2, 'INCR api:d')], 'support'), '9 10 OVERLIMIT');
  t.regex(await send(['SET api:d 4', 'TTL api:d', 'DEL api:d'], 'support'), /^OK 7\d{3} 1$/);
  t.like(await logged('counter set', 'api:d'), {
    token: 'support',
    previous: '10',
    value: '4',
    outcome: 'applied',
  });
  t.like(await logged('counter deleted', 'api:d'), { token: 'support', previous: '4' });
});

test('imports, membership changes, failed authentication and dropped periods are logged', async (t) => {
  await nodeAt(0).request('POST', '/import', '{"counters":[{"name":"old","value":"1"}]}', 'ops');
  t.like(await logged('import requested'), { token: 'ops', counters: 1, first: 'old', status: 200 });
  t.like(await logged('membership change requested'), { token: 'ops', outcome: 'configured' });
  await nodeAt(0).request('POST', '/counter/a', '1', 'guess');
  t.like(await logged('authentication failed', 'http'), {
    from: '127.0.0.1',
    token: null,
    reason: 'unknown token',
  });
  t.is(await send(['AUTH ops guess']), 'WRONGPASS');
  t.like(await logged('authentication failed', 'redis'), { from: '127.0.0.1', token: 'ops' });
  const [history, ledger] = [
    { periods: 36, status: 'ended' },
    { allowance: '0', waived: '0', lines: [{ plan: 'a', included: '1', credited: '0', over: '0' }] },
  ];
  const limits = Array.from({ length: 1_600 }, (_, at) => {
    const [calendar, resetsAt] = [`month/${1 + (at % 28)}/UTC`, Date.now() - 3_600_000 * (1_600 - at)];
    return { calendar, used: '1', startedAt: resetsAt - 1_000, resetsAt, history, ledger };
  });
  const counters = [{ name: 'own', value: '70', limits }];
  await nodeAt(0).request('POST', '/import', JSON.stringify({ counters }), 'ops');
  await eventually(
    'the drop is logged',
    async () => cluster.nodes.find(({ process }) => process.log.includes('closed periods dropped')) ?? null,
  );
});

test('a plan binds the next command at another node, but not a retry', async (t) => {
  const assign = async (plan: string, token = 'billing') =>
    (await nodeAt(0).request('PUT', '/counter/paid:a/plan', JSON.stringify({ plan }), token)).status;
  for (const reply of await replies(['INCR paid:a', 'INCREX paid:a'])) t.regex(reply, /^ERR .*has no plan/);
  t.is(await assign('large', 'shop'), 403);
  t.is(await assign('small'), 200);
  t.is(await send(['EXISTS paid:a', 'INCR paid:a', 'INCREX paid:a IDMP k'], 'shop', 1), '0 1 1,0');
  t.is(await assign('large'), 200);
  t.is(await send(['INCREX paid:a IDMP k', ...times(3, 'INCR paid:a')], 'shop', 2), '1,0 2 3 OVERLIMIT');
  t.like(await logged('plan assigned', 'large'), { counter: 'paid:a', token: 'billing' });

  await writeFile(join(directory, 'policies'), POLICIES.replace('large', 'huge'));
  await eventually('the plan is unknown', async () => (await send(['INCR paid:a'])) === 'NOREPLICAS' || null);
  t.like(await logged('plan unknown'), { counter: 'paid:a', policy: 'paid', plan: 'large' });
});

test('SATURATE on an account goes by the earlier commands of its transaction', async (t) => {
  const exec = async (...commands: string[]) =>
    (await replies(['MULTI', ...commands, 'EXEC'], 'support')).at(-1);
  const saturate = 'INCREX kept:saturated BYINT 5 UBOUND 3 SATURATE';
  t.is(await exec('INCRBY kept:saturated 8', saturate), '8,8,0');
  t.is(await exec('DEL kept:saturated', saturate), '1,3,3');
  t.is(await exec('SET kept:saturated 500', saturate), 'OK,500,0');
});
