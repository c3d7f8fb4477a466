/** The domains and keys that Kuadrant and Envoy Gateway generate, on three real nodes (docs/connect/envoy.md). */
import { readFileSync } from 'node:fs';
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { eventually, grpcFlags, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { blocksOf } from '../markdown.ts';
import { rateLimitClient } from '../protocols/grpc/rate-limit-client.ts';

const GUIDE = readFileSync(new URL('../../docs/connect/envoy.md', import.meta.url), 'utf8');
const SECTION = GUIDE.slice(GUIDE.indexOf('## Kuadrant and Envoy Gateway'));
const EVENT = 'descriptor has no policy';

type Sample = readonly [domain: string, entries: Readonly<Record<string, string>>];

/** Envoy Gateway uses the name of a route as both key and value. It ends in the route's host, or in `*` if there is none. */
function envoyGateway(host: string): Sample {
  const route = `httproute/default/backend/rule/0/match/0/${host}`;
  return ['default/eg/http', { [route]: route, 'rule-0-match-0': 'secret' }];
}

const KUADRANT: Sample = ['default/toystore', { 'limit.per_user__4f1c9a2e': '1', user: 'secret' }];
const SAMPLES: readonly Sample[] = [
  KUADRANT,
  ['default/toystore', { 'request.headers["x-api-key"]': 'secret' }],
  envoyGateway('www_example_com'),
  envoyGateway('*'),
  envoyGateway('*_example_com'),
  envoyGateway('a-host-that-makes-the-key-a-digest_'.repeat(4)),
  ['100%=all', { 'a%2Fb': 'secret', 'k=v': '/secret' }],
  ['a\n{"message":"forged"}\n', { '\x1b[2J\x7f\u009b\u202e\u2028 #é\\': 'secret' }],
  ['many/keys', Object.fromEntries(Array.from({ length: 14 }, (_, at) => [`k/${at}`, 'secret']))],
];

async function start(t: ExecutionContext, policies: string) {
  const file = join(await temporaryDirectory(t), 'policies.yaml');
  await writeFile(file, policies);
  const cluster = await ProcessCluster.start(3, (port) => [...grpcFlags(port), '--policies', file]);
  t.teardown(() => cluster.dispose());
  const clients = cluster.nodes.map((node) => rateLimitClient(t, node.grpcAddress));
  /** Sends two calls to each node, and returns how many were admitted. */
  const admitted = async ([domain, fields]: Sample) => {
    const entries = Object.entries(fields).map(([key, value]) => ({
      key: Buffer.from(key),
      value: Buffer.from(value),
    }));
    let count = 0;
    for (const call of [...clients, ...clients])
      if ((await call([{ entries }], { domain })).code === 'OK') count += 1;
    return count;
  };
  return { file, nodes: cluster.nodes, admitted };
}

function logged(node: NodeProcess, event: string, count: number): Promise<string[]> {
  return eventually(`node ${node.id} logs "${event}" ${count} times`, async () => {
    const complete = node.log.split('\n').slice(0, -1);
    const lines = complete.filter((line) => line.includes(`"message":"${event}"`));
    return lines.length >= count ? lines : null;
  });
}

async function unmatchedSeries(node: NodeProcess) {
  return (await node.request('GET', '/metrics')).body.match(/^quorate_unmatched_descriptors_total.*/gm);
}

test('a rule that is pasted from the log limits the descriptor that had none', async (t) => {
  const { file, nodes, admitted } = await start(
    t,
    'policies: { other: { prefix: "other:", expire: 1h, limit: 3/1h } }',
  );
  const node = nodes[0] as NodeProcess;
  t.deepEqual(await unmatchedSeries(node), ['quorate_unmatched_descriptors_total 0']);
  for (const sample of SAMPLES) t.is(await admitted(sample), 6);
  const counted = [`quorate_unmatched_descriptors_total ${2 * SAMPLES.length}`];
  t.deepEqual(await unmatchedSeries(node), counted);

  const lines = await logged(node, EVENT, SAMPLES.length);
  t.is(lines.length, SAMPLES.length);
  t.notRegex(lines.join(''), /secret|[\p{C}\u2028]/u);
  t.like(JSON.parse(lines[0] as string), JSON.parse(blocksOf(SECTION, 'json')[0] as string));

  // A policy file refuses control characters.
  const isPastable = (one: unknown) => !`${one}`.includes('forged');
  const policies = lines.filter(isPastable).map((line, at) => {
    const [, field, text] = /"(name|prefix)":("(?:\\.|[^"\\])*")/.exec(line) ?? [];
    return `  pasted${at}:\n    ${field}: ${text}\n    expire: 1h\n    limit: 3/1h\n`;
  });
  await writeFile(`${file}.new`, `policies:\n${policies.join('')}`);
  await rename(`${file}.new`, file);
  for (const one of nodes) await logged(one, 'policies read', 2);
  for (const sample of SAMPLES.filter(isPastable)) t.is(await admitted(sample), 3, JSON.stringify(sample));
  t.deepEqual(await unmatchedSeries(node), counted);
});

test('the policies in the guide limit each user of both gateways', async (t) => {
  const { admitted } = await start(t, blocksOf(SECTION, 'yaml')[0] as string);
  for (const [domain, entries] of [KUADRANT, envoyGateway('*')]) {
    t.is(await admitted([domain, entries]), 3);
    t.is(await admitted([domain, { ...entries, [Object.keys(entries)[1] as string]: 'another user' }]), 3);
  }
});
