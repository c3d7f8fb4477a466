/**
 * `quorate cluster` and `npm start`. These tests share a file so that they run serially, because each tries port 7777
 * first.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir } from 'node:fs/promises';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import type { TopReport } from '../../../src/protocols/http/routes/activity.ts';
import { LAUNCHER } from '../../../testbed/built.ts';
import { damageCounter } from '../../../testbed/cluster/damaging.ts';
import { eventually, freePorts } from '../../../testbed/cluster/processes.ts';
import { GrpcClient } from '../../../testbed/grpc-client.ts';
import { connectRaw } from '../../base/net/raw-client.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { fullTest } from '../../extent.ts';
import { npm } from '../../npm.ts';
import { command } from '../../protocols/resp/harness.ts';
import { examineTraces } from '../../trace/examine.ts';

/** Starts `quorate cluster` and waits for its example commands. */
async function startCluster(
  t: ExecutionContext,
  flags: readonly string[] = [],
  environment: Readonly<Record<string, string>> = {},
) {
  const child = spawn(process.execPath, [LAUNCHER, 'cluster', ...flags], {
    env: { ...process.env, ...environment },
  });
  t.teardown(() => {
    child.kill('SIGKILL');
  });
  const running = { child, output: '' };
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      running.output += chunk.toString();
    });
  }
  await eventually('the cluster is ready', async () => {
    if (child.exitCode !== null) throw new Error(`the cluster exited: ${running.output}`);
    return running.output.includes('Ctrl-C') ? true : null;
  });
  return running;
}

test('quorate cluster prints working examples and cleans up on exit', async (t) => {
  const temporaries = await temporaryDirectory(t);
  const { child, output } = await startCluster(t, ['--policies', 'examples/policies.yaml'], {
    TMPDIR: temporaries,
  });
  const urls = [...output.matchAll(/^ {2}curl .*?(http:[^\s;']+)/gm)].map(([, url]) => url);
  const [add = '', read = '', limited = '', plan = '', call = ''] = urls;
  t.is((await fetch(limited, { method: 'POST', body: '4' })).status, 409);
  t.is((await fetch(plan, { method: 'PUT', body: /-d '(.*?)'/.exec(output)?.[1] ?? '' })).status, 200);
  t.is(await (await fetch(call, { method: 'POST', body: '1' })).text(), '1');
  t.regex(output, /run: quorate cluster --demo/);
  t.is(await (await fetch(add, { method: 'POST', body: '5' })).text(), '5');
  t.is(await (await fetch(read)).text(), '5');
  const redisPorts = [...output.matchAll(/redis:\/\/127\.0\.0\.1:(\d+) +\(pid/g)].map(([, port]) =>
    Number(port),
  );
  t.is(new Set(redisPorts).size, 3);
  const redis = await connectRaw(t, redisPorts[2] ?? 0);
  redis.write(command('INCR apples'));
  t.is(await redis.received('\r\n'), ':6\r\n');
  const pids = [...output.matchAll(/pid (\d+)/g)].map(([, pid]) => Number(pid));
  t.is(pids.length, 3);
  child.kill('SIGINT');
  const [code] = await once(child, 'exit');
  t.is(code, 0);
  for (const pid of pids) t.throws(() => process.kill(pid, 0), { code: 'ESRCH' });
  t.deepEqual(await readdir(temporaries), []);
});

fullTest('the demo rejects five customers until the cause is removed, even with a dead node', async (t) => {
  const temporaries = await temporaryDirectory(t);
  // As under `npm start`.
  const environment = { TMPDIR: temporaries, QUORATE_POLICIES: 'examples/policies.yaml' };
  const { child, output } = await startCluster(t, ['--demo'], environment);
  const members = [...output.matchAll(/(http:\S+) .*\(pid (\d+)\)/g)];
  const nodes = members.map(([, url = '']) => url);
  const quorate = new Quorate({ nodes, timeout: 60_000 });
  const names = ['api:globex', 'llm:hooli', 'llm:umbrella', 'api:initech', 'llm:wonka'];
  await eventually('exactly these customers are rejected', async () => {
    const tops = await Promise.all(nodes.map(async (node) => (await fetch(`${node}/top`)).json()));
    const rejected = (tops as TopReport[]).flatMap((top) => top.rejected.map(({ name }) => name));
    return `${[...new Set(rejected)].sort()}` === `${names.toSorted()}` ? true : null;
  });
  t.is((await quorate.quota('llm:umbrella')).remaining, 4_000n);
  const pastMonths = async () => (await quorate.usage('api:acme')).periods.filter(({ open }) => !open);
  t.deepEqual(new Set((await pastMonths()).map(({ plan }) => plan)), new Set(['free', 'basic', 'pro']));

  process.kill(Number(members[0]?.[2]), 'SIGKILL');
  const before = await Promise.all(names.map((name) => quorate.consistentValue(name)));
  await quorate.reset('api:globex');
  await quorate.grantCredits('llm:hooli', 'goodwill', 1_000_000);
  await quorate.setPlan('llm:umbrella', { plan: 'team' });
  await quorate.setPlan('api:initech', { plan: 'pro' });
  await quorate.setPlan('llm:wonka', { plan: 'starter' });
  await eventually('their calls are counted', async () => {
    const values = await Promise.all(names.map((name) => quorate.consistentValue(name)));
    return values.every((value, at) => value > 0n && value !== before[at]) ? true : null;
  });
  child.kill('SIGINT');
  t.deepEqual(await once(child, 'exit'), [0, null]);
  t.deepEqual(await readdir(temporaries), []);
});

test("the demo never uses a user's data or policies", async (t) => {
  for (const flag of ['--data', '--policies']) {
    const run = promisify(execFile)(process.execPath, [LAUNCHER, 'cluster', '--demo', flag, 'mine']);
    await t.throwsAsync(run, { code: 1, message: new RegExp(`cannot be used with option '${flag} `) });
  }
});

test('quorate cluster uses the given ports, and fails if they are in use', async (t) => {
  const [port, redisPort, grpcPort] = await freePorts(3);
  const flags = [
    '--nodes',
    '1',
    '--port',
    `${port}`,
    '--redis-port',
    `${redisPort}`,
    '--grpc-port',
    `${grpcPort}`,
  ];
  const { child, output } = await startCluster(t, flags);
  t.true(
    output.includes(`http://127.0.0.1:${port}  redis://127.0.0.1:${redisPort}  gRPC 127.0.0.1:${grpcPort}`),
    output,
  );
  t.is(await new GrpcClient(`127.0.0.1:${grpcPort}`).check(), 'SERVING');
  t.notRegex(output, /another node|the others/, 'the examples must suit a single node');
  const second = promisify(execFile)(process.execPath, [LAUNCHER, 'cluster', ...flags]);
  await t.throwsAsync(second, { code: 1, message: /address already in use/ });
  child.kill('SIGTERM');
  await once(child, 'exit');
});

for (const source of ['--trace', 'QUORATE_TRACE'])
  test(`with ${source}, each node writes its own trace, and the traces pass the check`, async (t) => {
    const traces = join(await temporaryDirectory(t), 'traces');
    const { child, output } = await (source === '--trace'
      ? startCluster(t, ['--trace', traces])
      : startCluster(t, [], { QUORATE_TRACE: traces }));
    const [, url = ''] = /curl -d 5 (\S+);/.exec(output) ?? [];
    t.true((await fetch(url, { method: 'POST', body: '5' })).ok);
    child.kill('SIGTERM');
    await once(child, 'exit');
    const names = await readdir(traces);
    t.deepEqual(names, ['1.ndjson', '2.ndjson', '3.ndjson']);
    const files = names.map((name) => join(traces, name));
    t.deepEqual(examineTraces(files, [], false), []);
  });

test('traces continue with their data, and never with other data', async (t) => {
  const directory = await temporaryDirectory(t);
  const [data, traces] = [join(directory, 'data'), join(directory, 'traces')];
  for (let run = 0; run < 2; run += 1) {
    const { child } = await startCluster(t, ['--nodes', '1', '--data', data, '--trace', traces]);
    child.kill('SIGTERM');
    await once(child, 'exit');
  }
  const file = join(traces, '1.ndjson');
  t.deepEqual(examineTraces([file], [], false), []);
  for (const [flags, message] of [
    [['--trace', traces], /1\.ndjson is the trace of an earlier cluster/],
    [['--data', data, '--trace', join(directory, 'other')], /a trace must begin with its node's first start/],
    [['--trace', file], /--trace and QUORATE_TRACE must name a directory/],
  ] as const) {
    const run = promisify(execFile)(process.execPath, [LAUNCHER, 'cluster', '--nodes', '1', ...flags]);
    await t.throwsAsync(run, { code: 1, message });
  }
  t.deepEqual(await readdir(directory), ['data', 'traces']);
});

fullTest('traffic within the cluster ignores proxy settings', async (t) => {
  const proxied: (string | undefined)[] = [];
  const proxy = createServer((request, response) => {
    proxied.push(request.url);
    response.writeHead(502).end();
  });
  proxy.on('connect', ({ url }, socket) => {
    proxied.push(url);
    socket.destroy();
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => {
    proxy.close();
  });
  const address = proxy.address();
  const url = `http://127.0.0.1:${typeof address === 'object' ? address?.port : ''}`;
  const NO_PROXY = '127.0.0.0/8';
  const environment = {
    NODE_USE_ENV_PROXY: '1',
    HTTP_PROXY: url,
    http_proxy: url,
    NO_PROXY,
    no_proxy: NO_PROXY,
  };
  const { child } = await startCluster(t, [], environment);
  child.kill('SIGTERM');
  await once(child, 'exit');
  t.deepEqual(proxied, []);
});

fullTest('quorate cluster fails when all of its nodes have exited', async (t) => {
  const running = await startCluster(t, ['--data', await temporaryDirectory(t)]);
  const closed = once(running.child, 'close');
  for (const [, pid] of running.output.matchAll(/\(pid (\d+)\)/g)) process.kill(Number(pid), 'SIGKILL');
  const [code] = await closed;
  t.is(code, 1);
  t.regex(running.output, /all nodes have exited/);
});

for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGKILL'] as const) {
  (signal === 'SIGINT' ? test : fullTest)(
    `${signal} to \`npm start\` shuts the cluster down gracefully`,
    async (t) => {
      const temporaries = await temporaryDirectory(t);
      const running = npm(t, ['start', '--', '--nodes', '1'], temporaries);
      await eventually('the cluster is ready', async () => (running.output.includes('Ctrl-C') ? true : null));
      running.child.kill(signal);
      await eventually('all processes have exited', async () => (running.ended ? true : null));
      const left = await readdir(temporaries);
      t.deepEqual(
        left.filter((name) => name.startsWith('quorate-')),
        [],
      );
    },
  );
}

test('quorate cluster restarts a node that finds damage, which then repairs itself', async (t) => {
  const data = await temporaryDirectory(t);
  const [port = 0] = await freePorts(3);
  const flags = ['--data', data, '--port', `${port}`];
  const get = (path: string) =>
    fetch(`http://127.0.0.1:${port}${path}`).then(
      (response) => response.text(),
      () => '',
    );
  const first = await startCluster(t, flags);
  await fetch(`http://127.0.0.1:${port}/counter/apples`, { method: 'POST', body: '5' });
  first.child.kill('SIGINT');
  await once(first.child, 'exit');
  await damageCounter(`${data}/1`, 'apples');

  const { child } = await startCluster(t, flags);
  await eventually(
    'it has replaced its data',
    async () => /"ready": true.*"1\.damaged"/s.test(await get('/status')) || null,
  );
  t.is(await get('/counter/apples/consistent_value'), '5');
  child.kill('SIGINT');
  await once(child, 'exit');
});

test('the cluster says which variables it ignores, and applies the others', async (t) => {
  const directory = await temporaryDirectory(t);
  const variables = { QUORATE_BACKUP: directory, QUORATE_GRPC: '0.0.0.0:8081', QUORATE_LOG_LEVEL: 'info' };
  const { output } = await startCluster(t, ['--nodes', '1'], variables);
  t.regex(output, /ignores QUORATE_BACKUP, because/);
  t.regex(output, /ignores QUORATE_GRPC, because its nodes listen only on loopback/);
  t.regex(output, /backups disabled/);
});
