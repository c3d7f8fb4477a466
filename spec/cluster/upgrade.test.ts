/** The rolling upgrade that docs/compatibility.md promises. `QUORATE_UPGRADE_FROM=COMMIT` starts from any commit of 1.0. */
import { randomUUID } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { checkOut, hasCommit, PREVIOUS_RELEASE } from '../check-out.ts';
import { quorate } from '../cli/quorate.ts';
import { chargeBoth, type Keyed, KeyedLoad, PLAN, settle } from './keyed-load.ts';
import { configOf, eventually, freePorts, NodeProcess, ProcessCluster } from './processes.ts';

const from = process.env.QUORATE_UPGRADE_FROM ?? PREVIOUS_RELEASE;
const withRelease = hasCommit(PREVIOUS_RELEASE) ? test : test.skip;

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

/** What a retry after a plan upgrade gets, which shows the cluster version: 422 at 1.0, and a replay at 1.1. */
async function replanned(node: NodeProcess): Promise<string> {
  const key = randomUUID();
  await outcomes(node, key);
  return outcomes(node, key, '200000/month');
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

/** The statuses of requests that need cluster version 1.1. */
async function policyStatuses(node: NodeProcess): Promise<number[]> {
  const requests: [method: 'GET' | 'POST' | 'PUT', path: string, body?: string][] = [
    ['PUT', '/counter/api:acme/plan', '{"limit": "5/year"}'],
    ['POST', '/counter/api:acme', '5'],
    ['POST', '/counter/api:acme', '1'],
    ['POST', '/counter/kept?limit=9/year&history=2', '1'],
    ['POST', '/counter/warned?limit=9/year&warn=10%25', '1'],
    ['POST', '/import', '{"counters": [{"name": "assigned", "value": null, "assignment": "opaque"}]}'],
    ['GET', '/usage?ended=2020-01-01..2020-02-01'],
  ];
  const statuses = [];
  for (const request of requests) statuses.push((await node.request(...request)).status);
  return statuses;
}

/** The data directory of a stopped node passes the check, and has the assignment and the history. */
async function checkOffline(t: ExecutionContext, cluster: ProcessCluster, node: NodeProcess): Promise<void> {
  t.is(await node.stop('SIGTERM'), 0);
  t.like(await quorate('check', node.id, '--data', cluster.directory), { code: 0 });
  const { output } = await quorate('export', '--data', cluster.home(node));
  t.regex(output, /"api:acme","value":"5".*"history":.*"assignment":/);
  t.regex(output, /"assigned","value":null,"assignment":"opaque"/);
}

async function checkCannotJoin(
  t: ExecutionContext,
  { nodes, directory }: ProcessCluster,
  program: string,
): Promise<void> {
  const [port = 0] = await freePorts(1);
  const outdated = new NodeProcess('outdated', port, directory, [], program);
  nodes.push(outdated);
  await outdated.start();
  const { status, body } = await settle(nodes.slice(0, 1), ['POST /config', configOf(nodes), 'join']);
  t.regex(`${status} ${body}`, /^409 .* runs Quorate 1.0, but the cluster version is 1.2/);
}

withRelease('a rolling upgrade keeps serving, and keeps all data (needs the git history)', async (t) => {
  // On a busy machine, this test alone can outlast AVA's idle timeout. Its steps have their own.
  t.timeout(900_000);
  const directory = await mkdtemp(join(tmpdir(), 'quorate-upgrade-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const program = join(checkOut(from, directory), 'src/quorate.mjs');
  const cluster = await ProcessCluster.start(3, [], false, program);
  t.teardown(() => cluster.dispose());
  const { nodes } = cluster;
  const first = () => nodes[0] as NodeProcess;

  let placed = await order(t, nodes, 0);
  t.is(await retry(first(), 'PUT /counter/stock/holds/cart?max=10&ttl=1h', '4', 'hold'), '200 0');
  t.is(await retry(first(), 'PUT /counter/session?ttl=1h', '7', 'set'), '200 7');
  t.is(await outcomes(first(), 'old'), '200');
  const backup = join(directory, 'backup.ndjson');
  await writeFile(backup, (await first().request('GET', '/export')).body);

  const policies = join(directory, 'policies.yaml');
  await writeFile(policies, POLICIES);

  const load = new KeyedLoad(nodes);
  t.teardown(() => load.stop());
  for (const [index, old] of [...nodes].entries()) {
    await load.progress();
    t.is(await replanned(first()), '422');
    if (index > 0) t.deepEqual(new Set(await policyStatuses(first())), new Set([503]));
    t.is(await old.stop('SIGTERM'), 0);
    // With the second node down, the only majority has one node of each version.
    placed = await order(t, nodes.toSpliced(index, 1), placed);
    await load.progress();
    if (index > 0) t.is(await replanned(first()), '422', 'a member that is down holds the version back too');
    const port = Number(new URL(old.url).port);
    const upgraded = new NodeProcess(old.id, port, cluster.directory, ['--policies', policies]);
    nodes[index] = upgraded;
    await upgraded.start();
    await upgraded.ready();
    t.regex(`${(await upgraded.request('POST', '/counter/plain', '1')).status}`, /^20[02]$/);
    placed = await order(t, nodes, placed);
  }

  for (const node of nodes) {
    await eventually('the cluster version rises', async () => (await replanned(node)) === 'replay' || null);
    t.is(await outcomes(node, 'old'), 'replay');
  }
  await load.progress();
  await load.stop();
  await checkTotals(t, first(), load);
  t.deepEqual(await policyStatuses(first()), [200, 200, 409, 200, 200, 200, 200]);

  t.is((await read(first(), '/counter/plain/consistent_value?nodes=all')).body, '3');
  t.is((await read(first(), '/counter/orders/quota?limit=1000/1d')).body, `${1_000 - placed}`);
  const session = await read(first(), '/counter/session/consistent_value');
  t.deepEqual([session.body, session.headers.has('counter-ttl-ms')], ['7', true]);
  t.regex(await retry(first(), 'POST /counter/stock?max=10', '7', 'too many'), /^409 /);
  t.is(await retry(first(), 'PUT /counter/stock/holds/new?ttl=1h', '1', 'hold'), '200 0');
  const { holds } = JSON.parse((await read(first(), '/counter/stock/holds')).body);
  t.deepEqual(holds.map(({ id }: { id: unknown }) => id).sort(), ['new', null]);
  t.is(await retry(first(), 'POST /counter/stock/holds/cart/commit', '', 'commit'), '200 4');
  t.like(await quorate('import', '--overwrite', backup, '--node', first().node), { code: 0 });
  t.is((await read(first(), '/counter/orders/consistent_value')).body, '3');
  t.is(await outcomes(first(), 'old'), 'replay');
  await checkCannotJoin(t, cluster, program);
  await checkOffline(t, cluster, first());
});
