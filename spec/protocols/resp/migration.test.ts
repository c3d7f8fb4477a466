/** Runs "Move counters from Redis" in docs/redis.md, from a real Redis to three nodes. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import test from 'ava';
import { Redis } from 'ioredis';
import { eventually, toleratePauses } from '../../../testbed/cluster/processes.ts';
import { createDirectory } from '../../consensus/store/temporary.ts';
import { slow } from '../../extent.ts';
import { needing } from '../../needs.ts';
import { RedisCluster } from './nodes.ts';

const guide = await readFile(new URL('../../../docs/redis.md', import.meta.url), 'utf8');
const [section = ''] = /\n## Move counters from Redis\n.*?\n## /s.exec(guide) ?? [];
const RECIPE = [...section.matchAll(/```bash\n(.*?)```/gs)].map(([, block]) => block).join('');
const KEYS = 30_000;
const TIMEOUT_SECONDS = 300;
const POLICIES =
  'policies: { api: { prefix: "api:", expire: never, default: free, plans: { free: { limit: 100/month } } } }';

const version = spawnSync('redis-server', ['--version'], { encoding: 'utf8' }).stdout ?? '';
const installed = needing({ 'Redis 7': Number(/v=(\d+)/.exec(version)?.[1]) >= 7 }, test.serial);

toleratePauses();
const resources = new AsyncDisposableStack();
test.after.always(() => resources.disposeAsync());

async function start() {
  const directory = await createDirectory();
  resources.defer(() => rm(directory, { recursive: true, force: true }));
  const [socket, policies] = [join(directory, 'redis.sock'), join(directory, 'policies.yaml')];
  const flags = [
    '--port',
    '0',
    '--unixsocket',
    socket,
    '--databases',
    '32',
    '--appendonly',
    'yes',
    '--repl-diskless-sync',
    'no',
    '--aof-use-rdb-preamble',
    'no',
  ];
  const server = spawn('redis-server', flags, { cwd: directory, stdio: 'ignore' });
  resources.defer(() => void server.kill('SIGKILL'));
  await writeFile(policies, POLICIES);
  const cluster = resources.adopt(await RedisCluster.start(['--policies', policies]), (one) => one.dispose());
  await eventually('Redis listens', async () => existsSync(socket) || null);
  const [port, otherPort] = cluster.nodes.map(({ redisPort }) => redisPort) as [number, number];
  const redis = resources.adopt(new Redis(socket), (one) => one.disconnect());
  const quorate = resources.adopt(new Redis(otherPort, '127.0.0.1'), (one) => one.disconnect());
  const bash = async (script: string) => {
    const cwd = await mkdtemp(join(directory, 'move-'));
    const child = spawn(
      'timeout',
      [
        String(TIMEOUT_SECONDS),
        'bash',
        '-ec',
        `exec 2>&1; trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n${script}`,
      ],
      { cwd, stdio: ['ignore', 'pipe', 'ignore'] },
    );
    const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
    return { code, output, cwd };
  };
  const move = (database: number, recipe = RECIPE) =>
    bash(
      recipe
        .replace('-h redis.internal -p 6379', `-s ${socket}`)
        .replace('-h quorate.internal -p 6379', `-p ${port}`)
        .replace('database=0', `database=${database}`)
        .replaceAll('sleep 1', 'sleep 0.05'),
    );
  return { redis, quorate, port, bash, move };
}

let started: ReturnType<typeof start> | undefined;
const servers = () => (started ??= start());

installed('replaying an unfiltered AOF never lets another database overwrite database 0', async (t) => {
  const { redis, quorate, port, bash } = await servers();
  await redis
    .pipeline()
    .set('shared', 1)
    .select(1)
    .set('shared', 2, 'EX', 3_600)
    .select(0)
    .incr('shared')
    .incr('shared')
    .exec();
  const { output } = await bash(`cat ../appendonlydir/*.aof | redis-cli -p ${port} --pipe`);
  t.regex(output, /NODB.*errors: 2,/s);
  t.deepEqual([await quorate.get('shared'), await quorate.ttl('shared')], ['3', -1]);
});

slow(installed)('the recipe moves every counter with its expiry time, and nothing else', async (t) => {
  const { redis, quorate, move } = await servers();
  await redis.eval(`for n = 1, ${KEYS} do redis.call('SET', 'k:' .. n, n - 9, 'PX', 3600000 + n) end`, 0);
  await redis.mset({ 'größe "x" y': '9223372036854775807', '-n': '-9223372036854775808', shared: '7' });
  const counters = await redis.keys('*');
  await redis.mset({ float: '1.5', large: 'x'.repeat(100_000), padded: '007' });
  await redis.pipeline().hset('hash', 'a', 1).expire('hash', 3_600).rpush('list', 1).exec();

  const { code, output, cwd } = await move(0);
  t.is(code, 0, output.slice(-2_000));
  t.regex(output, /errors: 0,/);
  const skipped = await readFile(join(cwd, 'skipped.txt'), 'utf8');
  t.deepEqual(skipped.trim().split('\n').sort(), ['float', 'hash', 'large', 'list', 'padded']);
  // The recipe's own `diff` has compared the values.
  const dump = (client: Redis) => client.pipeline(counters.map((key) => ['pexpiretime', key])).exec();
  const [expected, actual] = await Promise.all([dump(redis), dump(quorate)]);
  t.is(
    actual?.findIndex((reply, at) => `${reply}` !== `${expected?.[at]}`),
    -1,
  );
  t.deepEqual(await quorate.mget('k:1', '-n', 'shared'), ['-8', '-9223372036854775808', '7']);
  t.is(await quorate.dbsize(), KEYS + 3);
});

installed('the recipe moves another database, and is safe to repeat', async (t) => {
  const { redis, quorate, move } = await servers();
  await redis.pipeline().select(2).incrby('other', 5).exec();
  for (const _ of [1, 2]) t.regex((await move(2)).output, /errors: 0, replies: 2\n/);
  t.is(await quorate.get('other'), '5');
});

installed('under a policy, a TTL is rejected, and only an increment carries usage over', async (t) => {
  const { redis, quorate, move } = await servers();
  await redis.pipeline().select(3).set('api:set', 90, 'EX', 3_600).exec();
  t.regex((await move(3)).output, /has a policy.*errors: 1,/s);
  t.is(await quorate.incrby('api:set', 100), 190);
  for (const _ of [1, 2])
    t.deepEqual(await quorate.call('INCREX', 'api:added', 'BYINT', 90, 'IDMP', 'moved'), [90, 90]);
  await t.throwsAsync(quorate.incrby('api:added', 11), { message: /^OVERLIMIT/ });
});

installed('the recipe skips and lists names that are empty or too long', async (t) => {
  const { redis, quorate, move } = await servers();
  const [longest, invalid] = ['é'.repeat(256), ['', 'x'.repeat(513), 'x'.repeat(70_000)]];
  await redis
    .pipeline()
    .flushall()
    .select(0)
    .mset([longest, ...invalid].flatMap((key) => [key, 1]))
    .exec();
  const { code, output, cwd } = await move(0);
  t.is(code, 0, output.slice(-2_000));
  t.is(await quorate.get(longest), '1');
  const skipped = await readFile(join(cwd, 'skipped.txt'), 'utf8');
  t.deepEqual(skipped.split('\n').slice(0, -1).sort(), invalid);
});

installed('the recipe verifies counters whose names have control characters', async (t) => {
  const { redis, move } = await servers();
  await redis.pipeline().flushall().select(0).mset('new\nline', 3, 'nul\0byte', 4).exec();
  const { output } = await move(0, RECIPE.replace(/^new --pipe.*/m, ''));
  t.regex(output, /< "new\\nline"\t3/);
  t.regex(output, /< "nul\\x00byte"\t4/);
  t.is((await move(0)).code, 0);
});

installed('the recipe works for a Redis with more than 16 databases', async (t) => {
  const { redis, quorate, move } = await servers();
  await redis.pipeline().select(20).set('high', 20).select(31).set('high', 31).exec();
  t.is((await move(20)).code, 0);
  t.is(await quorate.get('high'), '20');
});

installed("the recipe shows why the copy can't load a newer snapshot", async (t) => {
  const { move } = await servers();
  const { output } = await move(0, RECIPE.replace('old --rdb', 'echo REDIS9999 >'));
  t.regex(output, /Can't handle RDB format version|Wrong signature/);
});
