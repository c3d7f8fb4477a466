/** Real nodes that restart or join with a policy file which drops the rule of a billed policy. */
import { existsSync } from 'node:fs';
import { mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { startNode } from '../../src/app/server/index.ts';
import {
  configOf,
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { fullTest } from '../extent.ts';

toleratePauses();

const policy = (prefix: string, fields: string) =>
  `policies: { api: { prefix: "${prefix}", expire: never, ${fields} } }`;
const BILLED = policy('api:', 'history: 2, limit: 5/year');
const MISTYPED = policy('apii:', 'history: 2, limit: 5/year');
const UNBILLED = policy('api:', 'limit: 5/year');
const RETIRED = 'policies: { other: { prefix: "other:", expire: 1h } }';
const COPY = 'last-policies.yaml';

async function policyFile(t: ExecutionContext) {
  const file = join(await temporaryDirectory(t), 'policies.yaml');
  const write = async (text: string) => {
    await writeFile(`${file}.new`, text);
    await rename(`${file}.new`, file);
  };
  await write(BILLED);
  return { file, write };
}

/** A cluster in which every node has a billed counter. */
async function clusterOf(t: ExecutionContext, size: number) {
  const { file, write } = await policyFile(t);
  const cluster = await ProcessCluster.start(size, ['--policies', file]);
  t.teardown(() => cluster.dispose());
  const nodes = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  for (const node of nodes) t.is(await add(node, 1), 200);
  return { cluster, nodes, write, copyOf: (node: NodeProcess) => join(cluster.home(node), COPY) };
}

test('a node that is not configured yet has no counters, and accepts any rule', async (t) => {
  const { file, write } = await policyFile(t);
  const cluster = await ProcessCluster.spawn(1, ['--policies', file]);
  t.teardown(() => cluster.dispose());
  await reloaded(cluster.nodes, () => write(MISTYPED));
  t.pass();
});

async function add({ url }: { url: string }, amount: number): Promise<number> {
  const init = { method: 'POST', body: `${amount}`, headers: { connection: 'close' } };
  return (await fetch(`${url}/counter/api:acme`, init)).status;
}

const isLimited = async (node: { url: string }) => (await add(node, 100)) !== 200;

const statusOf = async (node: NodeProcess) => JSON.parse((await node.request('GET', '/status')).body);

async function restart(node: NodeProcess, signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<void> {
  await node.stop(signal);
  await node.start();
  await node.ready();
}

async function reloaded(nodes: readonly NodeProcess[], change: () => Promise<void>): Promise<void> {
  const before = await Promise.all(nodes.map(statusOf));
  await change();
  for (const [at, node] of nodes.entries())
    await eventually('a reload', async () => (await statusOf(node)).policies !== before[at].policies || null);
}

test('a rolling restart with a mistyped prefix keeps limiting and billing', async (t) => {
  const { nodes, write } = await clusterOf(t, 3);
  const [a] = nodes;
  await write(MISTYPED);
  for (const node of [...nodes, a]) {
    await restart(node, node === a ? 'SIGTERM' : 'SIGKILL');
    t.true(await isLimited(node));
    t.true((await statusOf(node)).policiesRejected);
    t.regex((await node.request('GET', '/metrics')).body, /file_rejected\{file="policies"\} 1/);
    t.regex(node.log, /policies not read.*api would go unbilled.*delete \S+last-policies\.yaml/);
  }
  t.is(await add(a, 1), 200);
  t.like(JSON.parse((await a.request('GET', '/counter/api:acme/usage')).body).periods, [{ used: '4' }]);

  await reloaded(nodes, () => write(policy('api:', 'history: 2, limit: 500/year')));
  t.false((await statusOf(a)).policiesRejected);
  t.false(await isLimited(a));
});

fullTest('a wiped node with a mistyped prefix cannot rejoin until the file is fixed', async (t) => {
  const { cluster, nodes, write } = await clusterOf(t, 3);
  const [a, , wiped] = nodes;
  await wiped.stop('SIGKILL');
  await cluster.lose(wiped);
  await write(MISTYPED);
  await wiped.start();
  const { status, body } = await a.request('POST', '/config', configOf(nodes));
  t.is(status, 409);
  t.regex(body, /has other policies.*could go unbilled.*nothing was changed/);
  t.is(await add(wiped, 100), 503);

  await reloaded([wiped], () => write(BILLED));
  t.is((await a.request('POST', '/config', configOf(nodes))).status, 200);
  await wiped.ready();
  t.is(await add(wiped, 100), 409);
});

fullTest('only a node that missed the first step of a retirement rejects the second', async (t) => {
  const { nodes, write, copyOf } = await clusterOf(t, 3);
  const [reloading, restarting, absent] = nodes;
  await absent.stop('SIGTERM');
  await restarting.stop('SIGTERM');
  await reloaded([reloading], () => write(UNBILLED));
  await restart(restarting);
  await Promise.all([reloading.stop('SIGKILL'), restarting.stop('SIGKILL')]);
  await write(RETIRED);
  await Promise.all(nodes.map((node) => node.start()));
  await absent.ready();
  const isRefusing = async () => /lacks the policy/.test((await statusOf(reloading)).reason) || null;
  await eventually('the others notice that a member bills again', isRefusing);
  const rejections = async () => (await Promise.all(nodes.map(statusOf))).map((one) => one.policiesRejected);
  t.deepEqual(await rejections(), [false, false, true]);

  await rm(copyOf(absent));
  await restart(absent);
  t.deepEqual(await rejections(), [false, false, false]);
  t.false(await isLimited(absent));
});

fullTest('a node ignores a damaged copy, and keeps no outdated one if it cannot save', async (t) => {
  const { nodes, write, copyOf } = await clusterOf(t, 1);
  const [node] = nodes;
  await mkdir(`${copyOf(node)}.new`);
  await reloaded([node], () => write(policy('api:', 'history: 2, limit: 6/year')));
  t.false(existsSync(copyOf(node)));

  await node.stop('SIGTERM');
  t.regex(node.log, /policies not saved/);
  await writeFile(copyOf(node), BILLED.slice(0, -9));
  await write(RETIRED);
  await restart(node);
  t.false(await isLimited(node));
});

fullTest('an embedded server fails to start only if its counters would go unbilled', async (t) => {
  const { file, write } = await policyFile(t);
  const data = await temporaryDirectory(t);
  const run = async (policies: string | undefined, amount?: number) => {
    const server = await startNode({ data, policies, nodes: 3 });
    try {
      return amount === undefined ? null : await add(server, amount);
    } finally {
      await server.stop();
    }
  };
  await write(MISTYPED);
  await run(file);
  await run(undefined);
  t.false(existsSync(join(data, '1', COPY)));
  await write(MISTYPED);
  await run(file);
  await write(BILLED);
  t.not(await run(file, 100), 200);
  t.is(await run(file, 1), 200);

  await write(MISTYPED);
  const failure = { code: 'start-failed', message: /api would go unbilled.*delete \S+last-policies\.yaml/ };
  await t.throwsAsync(run(file), failure);
  await t.throwsAsync(run(undefined), failure);
  await write(UNBILLED);
  await run(file);
  t.is(await run(undefined, 100), 200);
});
