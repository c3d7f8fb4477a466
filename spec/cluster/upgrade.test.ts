/** The rolling upgrade that docs/compatibility.md promises. `QUORATE_UPGRADE_FROM=COMMIT` starts from any commit of 1.1. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../client/src/quorate.ts';
import { checkOut, hasCommit, PREVIOUS_RELEASE } from '../check-out.ts';
import { quorate } from '../cli/quorate.ts';
import { chargeBoth, type Keyed, KeyedLoad, PLAN, settle } from './keyed-load.ts';
import { configOf, eventually, freePorts, NodeProcess, ProcessCluster } from './processes.ts';

const from = process.env.QUORATE_UPGRADE_FROM ?? PREVIOUS_RELEASE;
const withRelease = hasCommit(PREVIOUS_RELEASE) ? test.serial : test.skip;

const ORDERS = '/counter/orders?limit=1000/1d';

/** Sends an idempotent request until it has an outcome, and returns the status and the body. */
async function retry(node: NodeProcess, ...request: Keyed): Promise<string> {
  const { status, body } = await settle([node], request);
  return `${status} ${body}`;
}

function read(node: NodeProcess, path: string) {
  return eventually(`${path} is available`, async () => {
    const response = await node.request('GET', path);
    return response.status === 503 ? null : response;
  });
}

/** Places an order at each of `nodes`, and retries all earlier ones there, which must get their original responses. */
async function order(t: ExecutionContext, nodes: readonly NodeProcess[], placed: number): Promise<number> {
  for (const [index, node] of nodes.entries()) {
    for (let number = 1; number <= placed + index + 1; number += 1)
      t.is(await retry(node, `POST ${ORDERS}`, '1', `order ${number}`), `200 ${number}`, `node ${node.id}`);
  }
  return placed + nodes.length;
}

/** One request of each kind that stores a digest. */
function requestsWith(key: string, limit: string): Keyed[] {
  const [, holds] = chargeBoth(key, limit, ['d', 'e']);
  return [
    [`POST /counter/a?limit=${limit}`, '1', key],
    [`PUT /counter/a/holds/${key}?limit=${limit}&ttl=1h`, '1', key],
    chargeBoth(key, limit, ['b', 'c']),
    [`POST /counters?all&hold=${key}&ttl=1h`, holds, key],
  ];
}

/** Sends those requests, and returns their distinct outcomes. */
async function outcomes(node: NodeProcess, key: string, limit = '100000/month'): Promise<string> {
  const responses = await Promise.all(requestsWith(key, limit).map((request) => settle([node], request)));
  const all = responses.map(({ status, headers }) =>
    status === 200 && headers.has('Idempotent-Replayed') ? 'replay' : status,
  );
  return [...new Set(all)].join();
}

async function versionAt(node: NodeProcess): Promise<string> {
  return JSON.parse((await node.request('GET', '/status')).body).clusterVersion;
}

async function awaitVersion(nodes: readonly NodeProcess[], version: string): Promise<void> {
  for (const node of nodes)
    await eventually(
      `the cluster version is ${version}`,
      async () => (await versionAt(node)) === version || null,
    );
}

async function checkTotals(t: ExecutionContext, node: NodeProcess, { totals }: KeyedLoad): Promise<void> {
  t.log(totals);
  for (const [name, total] of Object.entries(totals)) {
    const { body, headers } = await read(node, `/counter/${name}/consistent_value`);
    t.deepEqual([body, headers.get('Counter-Held'), total > 0], [`${total}`, null, true], name);
  }
  for (const name of ['calls', 'tokens'] as const)
    t.is((await read(node, `/counter/${name}/quota?${PLAN}`)).body, `${1_000_000 - totals[name]}`, name);
}

const POLICIES = 'policies: { api: { prefix: "api:", expire: never, limit: 1/year, history: 2 } }';

/** Charges a customer at each of `nodes`, and returns the billed total according to the last one. */
async function bill(t: ExecutionContext, nodes: readonly NodeProcess[], round: number): Promise<string> {
  for (const node of nodes)
    t.regex(await retry(node, 'POST /counter/api:acme', '1', `${round} ${node.id}`), /^200/);
  const { body } = await read(nodes.at(-1) as NodeProcess, '/usage?prefix=api:');
  return JSON.parse(body).used;
}

/**
 * Makes concurrent calls through one URL that rotates among `nodes`, and loses the first response, so that a batch is retried
 * at the next node. Returns the status of the first batch, and the values.
 */
async function addThroughProxy(nodes: readonly NodeProcess[], name: string): Promise<string> {
  const statuses: number[] = [];
  let count = 0;
  const proxy: typeof fetch = async (url, request) => {
    const response = await fetch(
      String(url).replace('http://proxy', `${nodes[count++ % nodes.length]?.url}`),
      request,
    );
    if (statuses.push(response.status) > 1 || response.status !== 200) return response;
    await response.text();
    return new Response('the proxy timed out', { status: 504 });
  };
  const client = new Quorate({ nodes: ['http://proxy'], timeout: 60_000, fetch: proxy });
  const added = await Promise.all(
    [undefined, undefined, 'é'].map((key) => client.add(name, 1, { max: 9, key })),
  );
  return `${statuses[0]}: ${added.map(({ value }) => value).sort()} of ${await client.consistentValue(name)}`;
}

/** The data directory of a stopped node passes the check, and has the assignment and the history. */
async function checkOffline(t: ExecutionContext, cluster: ProcessCluster, node: NodeProcess): Promise<void> {
  t.is(await node.stop('SIGTERM'), 0);
  t.like(await quorate('check', node.id, '--data', cluster.directory), { code: 0 });
  const { output } = await quorate('export', '--data', cluster.home(node));
  t.regex(output, /"api:acme","value":"9".*"history":.*"assignment":/);
}

async function checkCannotJoin(
  t: ExecutionContext,
  { nodes, directory }: ProcessCluster,
  program: string,
  policies: string,
): Promise<void> {
  const [port = 0] = await freePorts(1);
  const outdated = new NodeProcess('outdated', port, directory, ['--policies', policies], program);
  nodes.push(outdated);
  await outdated.start();
  const { status, body } = await settle(nodes.slice(0, 1), ['POST /config', configOf(nodes), 'join']);
  t.regex(`${status} ${body}`, /^409 .* runs Quorate 1.1, but the cluster version is 1.2/);
}

withRelease('a new cluster starts at the newest version that its first members share', async (t) => {
  t.timeout(900_000);
  const cluster = await ProcessCluster.spawn(3);
  t.teardown(() => cluster.dispose());
  const [first, , old] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  await old.stop('SIGTERM');
  await rm(cluster.home(old), { recursive: true });
  await first.request('POST', '/config', cluster.config);
  await first.ready();
  t.is(await versionAt(first), '1.1', 'the member that is down may run the previous release');
  t.is(await retry(first, 'POST /counter/api?limit=5/day&history=2', '1', 'first'), '200 1');
  old.program = join(checkOut(from, cluster.directory), 'src/quorate.mjs');
  await old.start();
  await awaitVersion(cluster.nodes, '1.1');
  t.is(await retry(old, 'POST /counter/api?limit=5/day&history=2', '1', 'second'), '200 2');
});

withRelease('a rolling upgrade keeps serving, and keeps all data (needs the git history)', async (t) => {
  // On a busy machine, this test alone can outlast AVA's idle timeout. Its steps have their own.
  t.timeout(900_000);
  const directory = await mkdtemp(join(tmpdir(), 'quorate-upgrade-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const program = join(checkOut(from, directory), 'src/quorate.mjs');
  const policies = join(directory, 'policies.yaml');
  await writeFile(policies, POLICIES);
  const cluster = await ProcessCluster.start(3, ['--policies', policies], false, program);
  t.teardown(() => cluster.dispose());
  const { nodes } = cluster;
  const first = () => nodes[0] as NodeProcess;

  await awaitVersion(nodes, '1.1');
  let placed = await order(t, nodes, 0);
  t.is(await addThroughProxy(nodes, 'proxied'), '404: 1,2,3 of 3');
  t.is(await retry(first(), 'PUT /counter/stock/holds/cart?max=10&ttl=1h', '4', 'hold'), '200 0');
  t.is(await retry(first(), 'PUT /counter/session?ttl=1h', '7', 'set'), '200 7');
  t.is(await outcomes(first(), 'old'), '200');
  const backup = join(directory, 'backup.ndjson');
  await writeFile(backup, (await first().request('GET', '/export')).body);

  t.regex(await retry(first(), 'PUT /counter/api:acme/plan', '{"limit": "9/year"}', 'plan'), /^200/);

  const load = new KeyedLoad(nodes);
  t.teardown(() => load.stop());
  for (const [index, old] of [...nodes].entries()) {
    await load.progress();
    t.is(await old.stop('SIGTERM'), 0);
    // With the second node down, the only majority has one node of each version.
    placed = await order(t, nodes.toSpliced(index, 1), placed);
    await load.progress();
    if (index > 0) t.is(await versionAt(first()), '1.1', 'a member that is down holds the version back too');
    const port = Number(new URL(old.url).port);
    const upgraded = new NodeProcess(old.id, port, cluster.directory, ['--policies', policies]);
    nodes[index] = upgraded;
    await upgraded.start();
    await upgraded.ready();
    t.regex(`${(await upgraded.request('POST', '/counter/plain', '1')).status}`, /^20[02]$/);
    placed = await order(t, nodes, placed);
    t.is(await addThroughProxy(nodes, `proxied ${index}`), '200: 1,2,3 of 3');
    t.is(await bill(t, nodes, index), `${3 * (index + 1)}`);
    t.is(await retry(upgraded, 'PUT /counter/brief?ttl=1ms', '1', `brief ${index}`), '200 1');
  }

  await awaitVersion(nodes, '1.2');
  for (const node of nodes) {
    t.is(await outcomes(node, 'old', '200000/month'), 'replay');
    await eventually('an expired counter is purged', async () =>
      /^quorate_purged_total [1-9]/m.exec((await node.request('GET', '/metrics')).body),
    );
  }
  await load.progress();
  await load.stop();
  await checkTotals(t, first(), load);
  t.regex(await retry(first(), 'POST /counter/api:acme', '1', 'over the limit'), /^409 /);

  t.is((await read(first(), '/counter/plain/consistent_value?nodes=all')).body, '3');
  t.is((await read(first(), '/counter/orders/quota?limit=1000/1d')).body, `${1_000 - placed}`);
  const session = await read(first(), '/counter/session/consistent_value');
  t.deepEqual([session.body, session.headers.has('counter-ttl-ms')], ['7', true]);
  t.regex(await retry(first(), 'POST /counter/stock?max=10', '7', 'too many'), /^409 /);
  t.is(await retry(first(), 'PUT /counter/stock/holds/new?ttl=1h', '1', 'hold'), '200 0');
  const { holds } = JSON.parse((await read(first(), '/counter/stock/holds')).body);
  t.deepEqual(holds.map(({ id }: { id: unknown }) => id).sort(), ['cart', 'new']);
  t.is(await retry(first(), 'POST /counter/stock/holds/cart/commit', '', 'commit'), '200 4');
  t.like(await quorate('import', '--overwrite', backup, '--node', first().node), { code: 0 });
  t.is((await read(first(), '/counter/orders/consistent_value')).body, '3');
  t.is(await outcomes(first(), 'old'), 'replay');
  await checkCannotJoin(t, cluster, program, policies);
  await checkOffline(t, cluster, first());
});
