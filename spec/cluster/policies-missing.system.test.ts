/** Real nodes, of which some lack a policy by which the cluster bills. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { rename, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import {
  commandOf,
  eventually,
  grpcFlags,
  type NodeProcess,
  ProcessCluster,
  REDIS_HOST,
  redisFlags,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { descriptor, rateLimitClient } from '../protocols/grpc/rate-limit-client.ts';

toleratePauses();

const OTHER = 'other: { prefix: "other:", expire: never, history: 1, limit: 1500/year }';
const withApi = (fields: string) =>
  `policies: { ${OTHER}, api: { prefix: "edge/api=", expire: never, limit: 1500/year, ${fields} } }`;
const [BILLED, UNBILLED, WITHOUT] = [withApi('history: 1'), withApi(''), `policies: { ${OTHER} }`];
const ACME = '/counter/edge%2Fapi=acme';
const LACKS = /lacks the policy \\?"api\\?", by which \S+ bills/;

/** Three unconfigured nodes with these files. Null stands for no --policies. A 202 would be a way to go unbilled too. */
async function spawn(t: ExecutionContext, files: readonly (string | null)[]) {
  const flags = (port: number) => [...redisFlags(port), ...grpcFlags(port), '--minority', 'accept'];
  const cluster = await ProcessCluster.spawn(0, flags);
  t.teardown(() => cluster.dispose());
  const write = async (id: string, policies: string) => {
    const file = join(cluster.directory, `${id}.yaml`);
    await writeFile(`${file}.new`, policies);
    await rename(`${file}.new`, file);
    return file;
  };
  const restart = async (node: NodeProcess, policies: string | null) => {
    await node.stop('SIGKILL');
    node.extraFlags = policies === null ? [] : ['--policies', await write(node.id, policies)];
    await node.start();
  };
  const reload = async (node: NodeProcess, policies: string) => {
    const before = (await statusOf(node)).policies;
    await write(node.id, policies);
    await eventually('a reload', async () => (await statusOf(node)).policies !== before || null);
  };
  const nodes = (await cluster.add(3)) as [NodeProcess, NodeProcess, NodeProcess];
  await Promise.all(nodes.map((node, at) => (files[at] ? restart(node, files[at]) : null)));
  return { cluster, nodes, restart, reload };
}

const statusOf = async (node: NodeProcess) => JSON.parse((await node.request('GET', '/status')).body);
const add = async (node: NodeProcess, path = ACME) => (await node.request('POST', path, '1')).status;

function untilRefusing(node: NodeProcess, reason = LACKS) {
  return eventually(`node ${node.id} says what it lacks`, async () => {
    const { status, body } = await node.request('GET', '/readyz');
    return (status === 503 && reason.test(body)) || null;
  });
}

async function redis(node: NodeProcess, ...command: string[]): Promise<string> {
  const socket = connect(Number(new URL(node.url).port), REDIS_HOST);
  await once(socket, 'connect');
  const encode = (args: string[]) =>
    `*${args.length}\r\n${args.map((a) => `$${a.length}\r\n${a}\r\n`).join('')}`;
  socket.write(encode(command) + encode(['QUIT']));
  return text(socket);
}

test('a founder without the policy file admits no usage, through any interface', async (t) => {
  const { cluster, nodes, restart } = await spawn(t, [BILLED, BILLED, null]);
  const [a, b, lacking] = nodes;
  await lacking.request('POST', '/config', cluster.config);
  t.is(await add(lacking), 503, 'before it has heard from a peer');
  await Promise.all([a.ready(), b.ready(), untilRefusing(lacking, /lacks the policy/)]);

  const name = 'edge/api=acme';
  const counters = [name, 'pears'].map((one) => ({ name: one, amount: 1 }));
  const post = (path: string, body: unknown) =>
    fetch(`${lacking.url}${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', accept: 'application/json' },
      body: JSON.stringify(body),
    }).then((response) => response.text());
  t.regex((await lacking.request('POST', ACME, '50000')).body, LACKS);
  t.regex((await lacking.request('PUT', `${ACME}/holds/h`, '5')).body, LACKS);
  t.regex(await post('/counters', { counters }), LACKS);
  t.regex(await post('/counters?all', { counters }), LACKS);
  t.regex(await redis(lacking, 'INCRBY', name, '5'), LACKS);
  t.regex(await redis(lacking, 'CL.THROTTLE', name, '5', '5', '60'), LACKS);
  t.regex(await redis(lacking, 'EVAL', 'return redis.call("INCR", KEYS[1])', '1', name), LACKS);
  const call = rateLimitClient(t, lacking.grpcAddress);
  for (const one of [descriptor('api=acme'), descriptor('api=acme', 0), descriptor('api=acme', 1, '5/HOUR')])
    t.is((await call([one])).code, 'UNAVAILABLE');
  for (const options of ['id=X-Customer', 'id=X-Customer&limit=5/1m&cost=0']) {
    const headers = { 'Quorate-Limit': options, 'X-Customer': 'acme' };
    t.is((await fetch(`${lacking.url}/gateway/edge%2Fapi=`, { headers })).status, 503);
  }
  t.is((await a.request('GET', `${ACME}/consistent_value`)).body.trim(), '0');
  t.is(await add(lacking, '/counter/apples'), 200);
  t.regex((await statusOf(lacking)).reason, /lacks the policy "other"/);
  await eventually('a log line', async () => /policy missing.*other:/.test(lacking.log) || null);

  await restart(lacking, BILLED);
  await lacking.ready();
  t.is(await add(lacking), 200);
});

test('two founders without the policy file do not outvote the one that has it', async (t) => {
  const { cluster, nodes } = await spawn(t, [null, null, BILLED]);
  const [a, b, billing] = nodes;
  await Promise.all([a, b].map((node) => node.request('POST', '/config', cluster.config)));
  t.deepEqual(await Promise.all([add(a), add(b)]), [503, 503]);
  await billing.ready();
  t.is(await add(billing), 200);
});

test('a node that restarts alone remembers a policy that has no customers yet', async (t) => {
  const { cluster, nodes, restart } = await spawn(t, [BILLED, BILLED, BILLED]);
  const [a, b, alone] = nodes;
  await cluster.configure();
  await Promise.all([a.stop('SIGKILL'), b.stop('SIGKILL')]);
  const mistyped = BILLED.replace('api=', 'apii=');
  for (const file of [WITHOUT, mistyped, UNBILLED, withApi('history: 1, mode: shadow'), null]) {
    await restart(alone, file);
    t.regex((await alone.request('POST', ACME, '1')).body, LACKS);
    t.regex((await alone.request('GET', '/readyz')).body, /no majority.*lacks the policy/);
  }
  t.is(await add(alone, '/counter/apples'), 202);
});

test('a policy is added and removed node by node, even while a node is down', async (t) => {
  const { cluster, nodes, reload } = await spawn(t, [WITHOUT, WITHOUT, WITHOUT]);
  const [a, b, c] = nodes;
  await cluster.configure();
  await reload(a, BILLED);
  await untilRefusing(b);
  t.deepEqual([await add(a), await add(b), await add(b, '/counter/other:acme')], [200, 503, 200]);
  await Promise.all([reload(b, BILLED), reload(c, BILLED)]);
  await Promise.all(nodes.map((node) => node.ready()));
  t.deepEqual([await add(b), await add(c)], [200, 200]);

  await c.stop('SIGKILL');
  await reload(a, UNBILLED);
  t.deepEqual([await add(a), await add(b)], [503, 200]);
  await reload(b, UNBILLED);
  await Promise.all([a.ready(), b.ready()]);
  for (const node of [a, b]) {
    await reload(node, WITHOUT);
    t.is((await node.request('GET', '/readyz')).status, 200);
    t.is((await node.request('POST', ACME, '5000')).status, 200);
  }
});

test('a restored cluster admits no usage until it has a policy for its customers', async (t) => {
  const old = await spawn(t, [BILLED, BILLED, BILLED]);
  await old.cluster.configure();
  t.is(await add(old.nodes[0]), 200);
  const backup = (await old.nodes[0].request('GET', '/export')).body;
  await Promise.all(old.nodes.map((node) => node.stop('SIGKILL')));

  const { cluster, nodes, restart, reload } = await spawn(t, [null, WITHOUT, WITHOUT]);
  const [a, b, c] = nodes;
  const file = join(cluster.directory, 'backup.ndjson');
  await writeFile(file, backup);
  const members = nodes.map(({ node }) => node).join();
  const restore = [...commandOf(b.program), 'restore', file, '--members', members, '--node', b.node];
  const { stderr } = await promisify(execFile)(restore[0] as string, restore.slice(1));
  t.regex(stderr, /Warning: \S+ is not ready: this node lacks a policy/);
  for (const node of nodes)
    t.deepEqual([await add(node), await add(node, '/counter/edge%2Fapi=new')], [503, 503]);
  t.is((await b.request('GET', `${ACME}/consistent_value`)).body.trim(), '1');
  await restart(c, WITHOUT);
  await untilRefusing(c, /lacks a policy for customers whom the restored backup billed/);

  await reload(b, BILLED);
  await Promise.all([b.ready(), untilRefusing(c)]);
  await Promise.all([restart(a, BILLED), reload(c, BILLED)]);
  await Promise.all(nodes.map((node) => node.ready()));
  for (const node of nodes) t.is(await add(node), 200);
});
