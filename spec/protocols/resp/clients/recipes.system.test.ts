/** Runs the Python, PHP and Ruby recipes of docs/connect/redis.md against three nodes. Only their addresses and timeouts are replaced. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import test, { type ExecutionContext } from 'ava';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  REDIS_HOST,
  redisFlags,
  toleratePauses,
} from '../../../../testbed/cluster/processes.ts';
import { temporaryDirectory } from '../../../consensus/store/temporary.ts';
import { blocksOf } from '../../../markdown.ts';
import { needing, succeeds } from '../../../needs.ts';
import { primaryAmong } from './topology.ts';

const GUIDE = readFileSync(new URL('../../../../docs/connect/redis.md', import.meta.url), 'utf8');
const POLICIES = 'policies: { quota: { prefix: "quota:", expire: never, limit: 3/1h } }';

/** `loop` increments the key in each line of input, and prints the value, `over limit`, or `failed:` and the error. */
const PHP = {
  language: 'php',
  program: 'php',
  needs: 'php-redis',
  evaluate: '-r',
  probe: 'exit(extension_loaded("redis") ? 0 : 1);',
  loop: `
    ini_set('display_errors', 'stderr');
    while ($line = fgets(STDIN)) {
      try { echo increment(trim($line)), "\\n"; }
      catch (OverLimit) { echo "over limit\\n"; }
      catch (RuntimeException $error) { echo "failed: {$error->getMessage()}\\n"; }
    }`,
};
const RUBY: typeof PHP = {
  language: 'ruby',
  program: 'ruby',
  needs: 'Ruby 3.3 with redis-clustering',
  evaluate: '-e',
  probe: 'require "redis-clustering"; require "securerandom"; SecureRandom.uuid_v7',
  loop: `
    $stdout.sync = true
    $stdin.each_line(chomp: true) do |key|
      puts increment(key)
    rescue OverLimit
      puts "over limit"
    rescue Redis::BaseError => error
      puts "failed: #{error.inspect}"
    end`,
};

/** A line with several keys is passed to `mset` and then to `mget`. */
const DEBIAN_PYTHON: typeof PHP = {
  language: 'python',
  program: '/usr/bin/python3',
  needs: 'python3-redis',
  evaluate: '-c',
  probe: 'import redis',
  loop: `
import logging, sys
from redis.exceptions import RedisClusterException, RedisError
logging.disable()
for line in sys.stdin:
    keys = line.split()
    try:
        if len(keys) == 1:
            print(increment(keys[0]), flush=True)
        else:
            quorate.mset({key: 2 for key in keys})
            print(sum(map(int, quorate.mget(keys))), flush=True)
    except OverLimit:
        print("over limit", flush=True)
    except (RedisError, RedisClusterException) as error:
        print("failed:", repr(error), flush=True)`,
};
const CURRENT_PYTHON: typeof PHP = {
  ...DEBIAN_PYTHON,
  program: process.env.QUORATE_CURRENT_PYTHON ?? 'QUORATE_CURRENT_PYTHON is not set',
  needs: 'redis-py in QUORATE_CURRENT_PYTHON',
};

function testOf({ language, program, needs, evaluate, probe }: typeof PHP) {
  const declare = needing({ [needs]: succeeds(program, evaluate, probe) }, test);
  return (title: string, run: (t: ExecutionContext) => Promise<void>) =>
    declare(`${language}: ${title} (${needs})`, run);
}

/** `redisFlags` makes this the Redis port too. */
const portOf = ({ url }: NodeProcess) => Number(new URL(url).port);

const primaryOf = (nodes: readonly NodeProcess[]) => primaryAmong(nodes, REDIS_HOST, portOf);

/** For a test that freezes no node. Neither the nodes nor the recipe then mistake a busy machine for a failure. */
function patient(t: ExecutionContext, recipe: typeof PHP) {
  t.teardown(toleratePauses());
  const edit = (source: string) =>
    source.replace(/(_timeout=|timeout: )\d+/g, (_, name) => `${name}60`).replace(', 1, 3)', ', 60, 60)');
  return { ...recipe, edit };
}

/** Returns three nodes, starting with the one that they report as the primary. */
async function startNodes(t: ExecutionContext, ...flags: readonly string[]) {
  const file = join(await temporaryDirectory(t), 'policies.yaml');
  await writeFile(file, POLICIES);
  const cluster = await ProcessCluster.start(3, (port) => [
    ...redisFlags(port),
    '--policies',
    file,
    ...flags,
  ]);
  t.teardown(() => cluster.dispose());
  const primary = await primaryOf(cluster.nodes);
  return [primary, ...cluster.nodes.filter((node) => node !== primary)] as [
    NodeProcess,
    NodeProcess,
    NodeProcess,
  ];
}

/** Starts a long-lived process with the recipe, and returns its `increment`. */
function startRecipe(
  t: ExecutionContext,
  recipe: typeof PHP & { readonly edit?: (source: string) => string },
  nodes: readonly NodeProcess[],
  host = REDIS_HOST,
) {
  const { language, program, evaluate, loop, edit = (source: string) => source } = recipe;
  const source = (blocksOf(GUIDE, language)[0] as string).replace(
    /127\.0\.0\.1(:|", )(\d+)/g,
    (_, separator, port) => `${host}${separator}${portOf(nodes[Number(port) - 6379] as NodeProcess)}`,
  );
  const child = spawn(program, [evaluate, edit(source) + loop], { stdio: ['pipe', 'pipe', 'inherit'] });
  t.teardown(() => child.kill());
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return async (key: string): Promise<string> => {
    child.stdin.write(`${key}\n`);
    const { value } = await lines.next();
    if (value === undefined) throw new Error(`${language} has exited`);
    return value;
  };
}

async function valueAt(node: NodeProcess, key: string): Promise<string> {
  return (await node.request('GET', `/counter/${key}/consistent_value`)).body.trim();
}

/** As long as REDIS_HOST, so that it can replace that inside a reply. */
const PROXY_HOST = '127.0.0.4';

/** Puts a proxy in front of each node. Once the fault is armed, the next increment is applied, but its connection breaks before the reply. */
async function startProxies(t: ExecutionContext, nodes: readonly NodeProcess[]) {
  const fault = { isArmed: false };
  for (const port of nodes.map(portOf)) {
    const proxy = createServer((client) => {
      const node = connect(port, REDIS_HOST).setEncoding('latin1');
      let isDoomed = false;
      client.on('data', (command) => {
        if (fault.isArmed && /incr/i.test(`${command}`)) [fault.isArmed, isDoomed] = [false, true];
        node.write(command);
      });
      node.on('data', (reply: string) => {
        if (isDoomed) client.destroy();
        else client.write(reply.replaceAll(REDIS_HOST, PROXY_HOST), 'latin1');
      });
      client.on('error', () => {}).on('close', () => node.destroy());
      node.on('error', () => {}).on('close', () => client.destroy());
    });
    await once(proxy.listen(port, PROXY_HOST), 'listening');
    t.teardown(() => proxy.close());
  }
  return fault;
}

for (const recipe of [DEBIAN_PYTHON, CURRENT_PYTHON, PHP, RUBY]) {
  const check = testOf(recipe);

  for (const fault of ['killed', 'frozen'])
    check(`the recipe keeps counting and enforces a plan while the primary is ${fault}`, async (t) => {
      const used = fault === 'killed' ? patient(t, recipe) : recipe;
      const nodes = await startNodes(t);
      const [primary, survivor] = nodes;
      const increment = startRecipe(t, used, nodes);
      t.is(await increment('quota:a'), '1');
      if (fault === 'killed') await primary.stop('SIGKILL');
      else primary.signal('SIGSTOP');

      // PHP's recipe notices a closed connection before it sends the increment, so it can retry.
      if (recipe !== PHP || fault !== 'killed')
        await eventually('a call succeeds', async () => /^\d+$/.test(await increment('probe')) || null);
      t.is(await increment('calls'), '1');
      await primaryOf(nodes.slice(1));
      const inNewProcess = startRecipe(t, used, nodes);
      const replies = [];
      for (const call of [increment, inNewProcess, increment, inNewProcess])
        replies.push(await call('quota:a'));
      t.deepEqual(replies, ['2', '3', 'over limit', 'over limit']);
      t.deepEqual([await valueAt(survivor, 'calls'), await valueAt(survivor, 'quota:a')], ['1', '3']);

      const blocked = await survivor.request('PUT', '/counter/quota:b/overrides/abuse', '{"blocked":true}');
      t.is(blocked.status, 200, blocked.body);
      t.is(await increment('quota:b'), 'over limit');
    });

  check('the recipe counts an increment once if its reply is lost', async (t) => {
    const used = patient(t, recipe);
    const nodes = await startNodes(t);
    const fault = await startProxies(t, nodes);
    const increment = startRecipe(t, used, nodes, PROXY_HOST);
    t.is(await increment('calls'), '1');
    fault.isArmed = true;
    t.regex(await increment('calls'), recipe === PHP ? /^failed: / : /^2$/);
    t.false(fault.isArmed);
    t.is(await valueAt(nodes[0], 'calls'), '2');
    t.is(await increment('calls'), '3');
  });
}

for (const recipe of [DEBIAN_PYTHON, CURRENT_PYTHON])
  testOf(recipe)('mset and mget take 10,000 keys of any slots while a node is dead', async (t) => {
    const used = patient(t, recipe);
    const nodes = await startNodes(t, '--commit-timeout', '60s', '--read-timeout', '60s');
    await nodes[0].stop('SIGKILL');
    await primaryOf(nodes.slice(1));
    const keys = Array.from({ length: 10_000 }, (_, at) => `customer:${at}`);
    t.is(await startRecipe(t, used, nodes)(keys.join(' ')), '20000');
  });
