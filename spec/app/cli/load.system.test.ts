/** `quorate load`, on three nodes of which one dies, and from a real Redis. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { Redis } from 'ioredis';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import { startServer } from '../../../src/app/server/embedded.ts';
import type { Server } from '../../../src/app/server/types.ts';
import { LAUNCHER } from '../../../testbed/built.ts';
import { eventually, freePorts, ProcessCluster, toleratePauses } from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { blocksOf } from '../../markdown.ts';
import { needing, programs } from '../../needs.ts';

toleratePauses();
const ROOT = join(import.meta.dirname, '../../..');
const cluster = await ProcessCluster.start(3, ['--policies', join(ROOT, 'examples/policies.yaml')]);
test.after.always(() => cluster.dispose());
const nodes = cluster.nodes.map(({ url }) => url);
const client = new Quorate({ nodes, timeout: 60_000 });

function start(input: string, ...args: string[]) {
  const child = spawn(process.execPath, [LAUNCHER, 'load', ...args], {
    env: { ...process.env, QUORATE_NODES: nodes.join() },
  });
  child.stdin.on('error', () => {}).end(input);
  const ended = Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return { child, ended: ended.then(([output, errors, [code]]) => ({ output, errors, code })) };
}

const load = (input: string, ...args: string[]) => start(input, ...args).ended;
const namesOf = (prefix: string, length: number) =>
  Array.from({ length }, (_, at) => `${prefix}${10_000 + at}`);

async function valuesOf(names: readonly string[], from = client) {
  return (await from.getMany(names)).map((one) => (one instanceof Error ? one : one?.value));
}

test('a load under traffic is exact, although it and a node are killed, and two runs continue it', async (t) => {
  const names = namesOf('views:', 4_000);
  const [first = '', last = ''] = [names[0], names.at(-1)];
  let [live, isDone] = [0n, false];
  const traffic = (async () => {
    for (; !isDone; live += 1n) await client.add(last, 1);
  })();
  const { child, ended } = start(names.map((name) => `${name},2\n`).join(''), '-', '--add');
  while ((await client.consistentValue(first)) === 0n && child.exitCode === null);
  child.kill('SIGKILL');
  await cluster.nodes[0]?.stop('SIGKILL');
  t.regex((await ended).errors, /Loading 4000 counters, with the ID \w+/);

  const reordered = names.toReversed().map((name) => `${JSON.stringify({ name, amount: 2 })}\n`);
  const results = await Promise.all([1, 2].map(() => load(reordered.join(''), '-', '--add', '--json')));
  for (const { code, output, errors } of results) {
    t.is(code, 0, errors);
    const { loaded, skipped } = JSON.parse(output);
    t.true(skipped > 0 && loaded + skipped === names.length, output);
  }
  isDone = true;
  await traffic;
  t.deepEqual(
    await valuesOf(names),
    names.map((name) => (name === last ? 2n + live : 2n)),
  );
});

test('the examples of docs/build/load.md work', async (t) => {
  const page = await readFile(join(ROOT, 'docs/build/load.md'), 'utf8');
  const cwd = await temporaryDirectory(t);
  for (const block of blocksOf(page, 'console')) {
    const script = block
      .match(/(?<=^\$ ).*/gm)
      ?.join('\n')
      .replace('http://127.0.0.1:7777', `${nodes[1]}`);
    const child = spawn('sh', ['-ec', `quorate() { '${process.execPath}' '${LAUNCHER}' "$@"; }\n${script}`], {
      cwd,
      env: { ...process.env, QUORATE_NODES: nodes.join(), no_proxy: '*' },
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    t.is(await text(child.stdout), block.replace(/^\$ .*\n/gm, ''));
  }
});

test('a row that the cluster finds invalid is reported with its line, and nothing is loaded', async (t) => {
  const rows = namesOf('a:', 1_500).map((name) => `${name},1,,\n`);
  for (const [row, message] of [
    ['api:z,1,,gold', /nothing was loaded: line 1502: .*"gold"/],
    ['api:z,1,1h,', /line 1502: .*rules out a TTL. Pass --no-ttl/],
    [`${'z'.repeat(513)},1,,`, /line 1502: name: .*512 bytes/],
    ['a:10000,1,,', /line 1502: .*repeated from line 2/],
  ] as const) {
    const { code, errors } = await load(`name,amount,ttl,plan\n${rows.join('')}${row}`, '-', '--set');
    t.is(code, 1);
    t.regex(errors, message);
  }
  t.like(await load(rows.join(''), '-', '--add', '--dry-run'), {
    code: 0,
    output: 'Checked 1500 counters, and changed nothing.\n',
  });
  for (const flags of [[], ['--add', '--set'], ['--add', '--match', '*']])
    t.like(await load('a:10000,1', '-', ...flags), { code: 1 });
  t.is(await client.get('a:10000'), null);
});

test('--set sets again, unless it has an ID, and --add adds again only with a new one', async (t) => {
  for (const [flags, expected] of [
    [['--set'], 5n],
    [['--set'], 5n],
    [['--set', '--id', 'a'], 5n],
    [['--set', '--id', 'a'], 6n],
    [['--add'], 12n],
    [['--add'], 13n],
    [['--add', '--id', 'a'], 19n],
  ] as const) {
    t.like(await load('stock,5', '-', ...flags), { code: 0 });
    t.is(await client.consistentValue('stock'), expected, `${flags}`);
    await client.add('stock', 1);
  }
});

test('a row over its limit is listed, and a corrected file loads only that row', async (t) => {
  const file = (amount: number) => `name,amount,plan\napi:ann,3,pro\napi:bob,${amount},free\n`;
  const { code, output, errors } = await load(file(1e12), '-', '--add');
  t.is(code, 4);
  t.regex(errors, /line 3: "api:bob" was not loaded: /);
  const [, id = ''] = /rejected 1.* --id (\w+)/.exec(output) ?? [];
  t.like(await load(file(4), '-', '--add', '--id', id), { code: 0 });
  t.deepEqual(await valuesOf(['api:ann', 'api:bob']), [3n, 4n]);
  t.like(await client.getPlan('api:ann'), { plan: 'pro' });
});

test('a load continues on a cluster that has imported a backup', async (t) => {
  await load('moved:a,1', '-', '--add', '--id', 'moved');
  const backup = join(await temporaryDirectory(t), 'backup');
  t.like(await quorate('export', '--output', backup, '--node', nodes.join()), { code: 0 });
  t.regex(await readFile(backup, 'utf8'), /load:moved/);
  const other = await ProcessCluster.start(1);
  t.teardown(() => other.dispose());
  const url = other.nodes[0]?.url ?? '';
  t.like(await quorate('import', backup, '--node', url), { code: 0 });
  t.like(await load('moved:a,1\nmoved:b,1', '-', '--add', '--id', 'moved', '--node', url), { code: 0 });
  t.deepEqual(await valuesOf(['moved:a', 'moved:b'], new Quorate({ nodes: [url], timeout: 60_000 })), [
    1n,
    1n,
  ]);
});

test('an unfinished load continues after a week and a restart, and never counts again later', async (t) => {
  const options = { nodes: 3, data: await temporaryDirectory(t) };
  const runAt = (server: Server, rows: string) =>
    load(rows, '-', '--add', '--id', 'old', '--json', '--node', server.urls.join());
  {
    await using first = await startServer(options);
    t.like(await runAt(first, 'a,1'), { code: 0 });
    await first.advanceTime('8d');
  }
  await using server = await startServer(options);
  await server.advanceTime('8d');
  await server.nodes[0]?.stop();
  t.like(JSON.parse((await runAt(server, 'a,1\nb,1')).output), { loaded: 1, skipped: 1 });
  await server.advanceTime('400d');
  const { code, errors } = await runAt(server, 'a,1\nb,1');
  t.is(code, 1);
  t.regex(errors, /began at .*pass a new --id/s);
  t.deepEqual(await valuesOf(['a', 'b'], new Quorate({ nodes: server.urls, timeout: 60_000 })), [1n, 1n]);
});

const withRedis = needing(programs('redis-server'), test);

async function startRedis(t: ExecutionContext) {
  const [port = 0] = await freePorts(1);
  const directory = await temporaryDirectory(t);
  await writeFile(join(directory, 'redis.conf'), `port ${port}\nbind 127.0.0.1\nsave ""\nrequirepass p@ss\n`);
  const server = spawn('redis-server', ['redis.conf'], { cwd: directory, stdio: 'ignore' });
  const redis = new Redis(port, '127.0.0.1', { password: 'p@ss' }).on('error', () => {});
  t.teardown(() => {
    redis.disconnect();
    server.kill('SIGKILL');
  });
  await eventually('Redis listens', () => redis.ping().catch(() => null));
  return { redis, url: `redis://:p%40ss@127.0.0.1:${port}` };
}

withRedis(
  'integers and the fields of hashes are copied with their TTLs, and the rest is reported',
  async (t) => {
    const { redis, url } = await startRedis(t);
    const [keys, fields] = [namesOf('r:', 1_200), namesOf('', 1_200)];
    await redis
      .pipeline()
      .mset(keys.flatMap((key) => [key, 1]))
      .mset('r:größe\n\0', '-9223372036854775808', 'other', 1)
      .mset(
        'r:float',
        '1.5',
        'r:long',
        '1'.repeat(100_000),
        'r:padded',
        '007',
        Buffer.from('r:\xff', 'latin1'),
        1,
      )
      .set('r:ttl', 3, 'EX', 3_600)
      .hset('r:post', ...fields.flatMap((field) => [field, 2]), 'title', 'Hello')
      .expire('r:post', 7_200)
      .zadd('r:top', 1, 'a')
      .exec();
    // Redis 7.4 and Valkey 9 have TTLs for fields.
    const hasFieldTtl = await redis.call('HEXPIRE', 'r:post', 1_800, 'FIELDS', 1, '10001').then(
      () => true,
      () => false,
    );
    const { code, errors } = await load('', url, '--match', 'r:*', '--add');
    t.is(code, 0, errors);
    for (const note of [/4 without an integer/, /1 of the type zset: the key "r:top"/, /1 whose name/])
      t.regex(errors, note);
    t.notRegex(errors, /p@ss|p%40ss/);
    const names = [...keys, ...fields.map((field) => `r:post:${field}`), 'r:größe\n\0'];
    const expected = [...keys.map(() => 1n), ...fields.map(() => 2n), -(2n ** 63n)];
    t.deepEqual(await valuesOf([...names, 'other', 'r:float']), [...expected, undefined, undefined]);
    const kiloseconds = async (name: string) => Math.ceil(((await client.get(name))?.ttlMs ?? 0) / 1_000_000);
    t.deepEqual(await Promise.all(['r:ttl', 'r:post:10000', 'r:post:10001', 'r:10000'].map(kiloseconds)), [
      4,
      8,
      hasFieldTtl ? 2 : 8,
      0,
    ]);

    // Keys expire between two runs, and a wider pattern finds the same ones again.
    await redis.del('r:ttl');
    t.like(await load('', url, '--add'), { code: 0 });
    t.deepEqual(await valuesOf([...names, 'other']), [...expected, 1n]);
  },
);

withRedis('a Redis is not added twice through another address, but another Redis is added', async (t) => {
  const [one, other] = [await startRedis(t), await startRedis(t)];
  await Promise.all([one.redis.set('shared', 1), other.redis.set('shared', 1)]);
  const { errors } = await load('', one.url, '--add');
  const [, id = ''] = /with the ID (\S+)/.exec(errors) ?? [];
  const respelled = one.url.replace('127.0.0.1', 'localhost');
  const again = await load('', respelled, '--add');
  t.is(again.code, 1);
  t.regex(again.errors, /through another address.*--id/s);
  t.like(await load('', respelled, '--add', '--id', id), { code: 0 });
  t.is(await client.consistentValue('shared'), 1n);
  t.like(await load('', other.url, '--add'), { code: 0 });
  t.is(await client.consistentValue('shared'), 2n);
});

withRedis('another database is loaded by its number, and a mistake loads nothing', async (t) => {
  const { redis, url } = await startRedis(t);
  await redis.pipeline().set('db', 1).select(2).set('db', 20).set('h:f', 1).hset('h', 'f', 2).exec();
  for (const [source, message] of [
    [`${url}/99`, /DB index is out of range/],
    [url.replace('p%40ss', 'wrong'), /WRONGPASS/],
    [url.replace(':p%40ss@', ''), /NOAUTH/],
    [`redis://127.0.0.1:${await freePorts(1)}`, /ECONNREFUSED/],
    [`${url}/two`, /expected a file, or a URL/],
    [`${url}/3`, /no key .* matches/],
    [`${url}/2`, /"h:f" is repeated from the (key|field)/],
  ] as const) {
    const { code, errors } = await load('', source, '--add');
    t.is(code, 1, source);
    t.regex(errors, message);
  }
  t.is(await client.get('db'), null);
  t.like(await load('', `${url}/2`, '--add', '--separator', '/'), { code: 0 });
  t.deepEqual(await valuesOf(['db', 'h:f', 'h/f']), [20n, 1n, 2n]);
});
