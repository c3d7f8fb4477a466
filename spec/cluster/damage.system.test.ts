/** One flipped bit in a node's data file, on three real nodes. Compare nats-io/nats-server#7549. */

import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setDefaultCACertificates } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import { Manifest } from '../../src/consensus/store/directory/manifest.ts';
import { DamageError } from '../../src/consensus/store/errors.ts';
import { QUERY_PATH } from '../../src/consensus/transport/peer-routes.ts';
import { damageCounter } from '../../testbed/cluster/damaging.ts';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { countersIn, fileWith } from '../app/cli/backups.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';

toleratePauses();

const POLICIES = `policies:
  api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 100/year }, pro: { limit: 10000/year } } }`;

type Three = [NodeProcess, NodeProcess, NodeProcess];

async function statusOf(node: NodeProcess, token?: string) {
  return JSON.parse((await node.request('GET', '/status', undefined, token)).body);
}

function nodesOf(t: ExecutionContext, cluster: ProcessCluster): Three {
  t.teardown(() => cluster.dispose());
  return cluster.nodes as Three;
}

/** Nothing asks the node for the counter, so only its scrub can find the damage. */
async function damage(t: ExecutionContext, cluster: ProcessCluster, node: NodeProcess, counter: string) {
  await node.stop('SIGTERM');
  await damageCounter(cluster.home(node), counter);
  await node.start().catch(() => {});
  t.is(await node.exited(), 74);
}

test('a damaged node replaces itself without harming a customer, and says that it did', async (t) => {
  const cluster = await ProcessCluster.start(3, ['--policies', await fileWith(t, POLICIES)]);
  const [a, b, c] = nodesOf(t, cluster);
  const succeed = async (...command: string[]) => {
    const result = await quorate(...command, '--node', a.node);
    t.is(result.code, 0, result.errors);
    return result.output;
  };
  await a.request('POST', '/counter/other', '1');
  await succeed('plan', 'set', 'api:acme', 'pro');
  await succeed('credits', 'grant', 'api:acme', 'first', '5000');
  await c.request('POST', '/counter/api:acme', '9000');
  await c.request('GET', '/export');
  await damage(t, cluster, c, 'api:acme');
  t.regex(c.log, /registers\/api:acm[de] is damaged.*quorate check 3/);
  await succeed('credits', 'grant', 'api:acme', 'second', '10');
  t.regex((await quorate('check', '3', '--data', cluster.directory)).output, /Start the node\. It renames/);

  await c.start();
  await c.ready();
  await eventually(
    'it leads',
    async () => (await quorate('move-leader', c.node, '--node', c.node)).code === 0 || null,
  );
  for (const node of [a, b, c]) {
    t.is((await node.request('GET', '/counter/api:acme/consistent_value?nodes=all')).body, '9000');
    t.like(JSON.parse((await node.request('GET', '/counter/api:acme/plan')).body), { plan: 'pro' });
    t.regex((await node.request('GET', '/counter/api:acme/credits')).body, /5010/);
  }
  t.regex(
    await succeed('status'),
    /found damage in its data, and has replaced it.*\n.*quorate check 3\.damaged/,
  );
  t.regex((await c.request('GET', '/metrics')).body, /^quorate_damaged_data 1$/m);
  const left = await quorate('export', '--data', `${cluster.home(c)}.damaged`);
  t.deepEqual(await countersIn(left.output), [{ name: 'other', value: '1' }]);
  // The record under the wrong name, and the one that its witness says is missing.
  t.regex(left.output, /"damaged":2/);
  t.is(left.code, 5);

  await damage(t, cluster, c, 'other');
  await t.throwsAsync(c.start(), { message: /3\.damaged is left from an earlier repair/ });
  t.is(await c.exited(), 74);
});

test('a repair needs no token, and a stranger cannot ask for one', async (t) => {
  const dir = await temporaryDirectory(t);
  await quorate('certs', '--dir', dir, '127.0.0.1');
  const [ca, tokens, file] = ['ca.pem', 'tokens.json', '127.0.0.1'].map((name) => join(dir, name)) as [
    string,
    string,
    string,
  ];
  const added = await quorate('tokens', 'add', 'ops', '--admin', '--file', tokens);
  t.is(added.code, 0, added.errors);
  const token = added.output.trim();
  setDefaultCACertificates([await readFile(ca, 'utf8')]);
  const tls = ['--tls-cert', `${file}.pem`, '--tls-key', `${file}-key.pem`, '--tls-ca', ca];
  const flags = [...tls, '--tokens', tokens, '--policies', await fileWith(t, POLICIES)];
  const cluster = await (await ProcessCluster.spawn(3, flags)).configure(token);
  const [a, , c] = nodesOf(t, cluster);
  await c.request('POST', '/counter/apples', '5', token);
  await damage(t, cluster, c, 'apples');
  const { id } = (await statusOf(a, token)).nodes.find(
    ({ address }: { address: string }) => address === c.node,
  );
  t.is((await a.request('POST', QUERY_PATH, JSON.stringify({ type: 'repair', id }))).status, 403);

  // Without its counters, the node would accept a file that leaves their usage unbilled.
  c.extraFlags = ['--policies', await fileWith(t, POLICIES.replace('"api:"', '"ipa:"'))];
  await c.start();
  await eventually(
    'it is kept out',
    async () => /other policies/.test((await statusOf(c, token)).reason) || null,
  );
  await c.stop('SIGKILL');
  c.extraFlags = [];
  await c.start();
  await c.ready();
  t.is((await c.request('GET', '/counter/apples/consistent_value', undefined, token)).body, '5');
});

test('two damaged nodes serve no empty database, and the commands that they name restore it', async (t) => {
  const cluster = await ProcessCluster.start(3);
  const [a, b, c] = nodesOf(t, cluster);
  await b.request('POST', '/counter/apples', '5');
  for (const node of [a, c]) await node.request('GET', '/export');
  await a.stop('SIGTERM');
  for (const node of [b, c]) await damage(t, cluster, node, 'apples');
  for (const node of [b, c]) await node.start();
  for (const node of [b, c]) t.is((await node.request('POST', '/config', cluster.config)).status, 409);
  t.is((await b.request('GET', '/counter/apples/consistent_value')).status, 503);
  await a.start();
  await eventually(
    'the survivor says so',
    async () =>
      (await quorate('status', '--node', a.node)).output.includes('2 of 3 nodes are damaged') || null,
  );

  const file = join(cluster.directory, 'left.ndjson');
  for (const node of [a, b, c]) await node.stop('SIGTERM');
  t.like(await quorate('export', '--data', cluster.home(a), '--output', file), { code: 0 });
  for (const node of [a, b, c]) await rm(cluster.home(node), { recursive: true });
  await Promise.all([a, b, c].map((node) => node.start()));
  const restored = await quorate('restore', file, '--members', [a, b, c].map(({ node }) => node).join());
  t.is(restored.code, 0, restored.errors);
  await c.ready();
  t.is((await c.request('GET', '/counter/apples/consistent_value')).body, '5');
  t.true(existsSync(`${cluster.home(c)}.damaged`));
});

test('a false verdict on all nodes is undone with quorate reinstate', async (t) => {
  const cluster = await ProcessCluster.start(3);
  const nodes = nodesOf(t, cluster);
  const [a] = nodes;
  await a.request('POST', '/counter/apples', '5');
  await Promise.all(nodes.map((node) => node.stop('SIGTERM')));
  for (const node of nodes) {
    const manifest = new Manifest(cluster.home(node));
    manifest.markDamaged(new DamageError('a false alarm'));
    manifest.release();
  }
  await Promise.all(nodes.map((node) => node.start()));
  t.regex((await quorate('status', '--node', a.node)).output, /^This node found damage.*\n.*quorate restore/);
  await Promise.all(nodes.map((node) => node.stop('SIGTERM')));
  const checked = await quorate('check', '1.damaged', '--data', cluster.directory);
  t.regex(checked.output, /Every record is intact now.*\n {2}quorate reinstate 1 --data/);
  for (const { id } of nodes)
    t.like(await quorate('reinstate', id, '--data', cluster.directory), { code: 0 });
  await Promise.all(nodes.map((node) => node.start()));
  await a.ready();
  t.is((await a.request('GET', '/counter/apples/consistent_value')).body, '5');
  t.is((await statusOf(a)).epoch, 1);
});
