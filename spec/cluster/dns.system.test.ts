/** Real nodes with the system's resolver and a faulty DNS server. Each node has its own mount namespace, which needs root. */
import { spawnSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { LOOKUPS_PER_PROCESS } from '../../src/base/net/system-lookup.ts';
import type { ConfigReport } from '../../src/service/api/service.ts';
import { eventually, NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { needing, succeeds } from '../needs.ts';

const canMount = succeeds('unshare', '--mount', 'mount', '--bind', '/etc/hosts', '/etc/resolv.conf');
const rootTest = needing({ 'mount namespaces': canMount }, test);

/** resolv.conf can't name a port, so each process uses its own loopback address. */
const SERVER = `127.${64 + (process.pid >> 16)}.${(process.pid >> 8) & 255}.${process.pid & 255}`;
const FILES = {
  'resolv.conf': `nameserver ${SERVER}\nsearch other.test cluster.test\noptions ndots:5 timeout:30 attempts:5\n`,
  hosts: '127.0.0.1 localhost listed\n',
};
/** An A record that maps the question's name to 127.0.0.1 (RFC 1035, section 4.1.3). */
const RECORD = Buffer.from('c00c000100010000000000047f000001', 'hex');

/** Resolves every name in cluster.test, except that it ignores those that match `silent`. */
async function startDns(t: ExecutionContext) {
  const dns = { delayMs: 0, silent: /dead/ };
  const socket = createSocket('udp4');
  const timers: NodeJS.Timeout[] = [];
  socket.on('message', (query, { port, address }) => {
    const end = query.indexOf(0, 12);
    const name = query.toString('latin1', 12, end);
    if (dns.silent.test(name)) return;
    const exists = name.includes('cluster');
    const records = exists && query.readUInt16BE(end + 1) === 1 ? [RECORD] : [];
    const header = Buffer.of(0x81, exists ? 0x80 : 0x83, 0, 1, 0, records.length, 0, 0, 0, 0);
    const response = [query.subarray(0, 2), header, query.subarray(12, end + 5), ...records];
    timers.push(setTimeout(() => socket.send(response, port, address), exists ? dns.delayMs : 0));
  });
  await once(socket.bind(53, SERVER), 'listening');
  const directory = await mkdtemp(join(tmpdir(), 'quorate-dns-'));
  for (const [file, text] of Object.entries(FILES)) await writeFile(join(directory, file), text);
  const mounts = Object.keys(FILES).map((file) => `mount --bind "$0/${file}" /etc/${file}`);
  NodeProcess.wrapper = ['unshare', '--mount', 'sh', '-c', `${mounts.join(' && ')} && exec "$@"`, directory];
  t.teardown(async () => {
    for (const timer of timers) clearTimeout(timer);
    socket.close();
    await rm(directory, { recursive: true });
  });
  return dns;
}

async function start(t: ExecutionContext, names: readonly string[], absent: readonly string[] = []) {
  const cluster = await ProcessCluster.spawn(names.length);
  t.teardown(() => cluster.dispose());
  const actors = [
    ...cluster.nodes.map(({ node }, index) => node.replace('127.0.0.1', `${names[index]}`)),
    ...absent,
  ];
  const responses = await Promise.all(
    cluster.nodes.map((node) => node.request('POST', '/config', JSON.stringify({ actors }))),
  );
  for (const { status, body } of responses) t.is(status, 200, body);
  for (const node of cluster.nodes) await reaches(node, names.length);
  return cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
}

function reports(node: NodeProcess, field: 'reachableSince' | 'lookupError', count: number) {
  return eventually(`node ${node.id} reports ${field} for ${count} nodes`, async () => {
    const { nodes }: ConfigReport = JSON.parse((await node.request('GET', '/config')).body);
    return nodes.filter((each) => field in each).length === count || null;
  });
}

const reaches = (node: NodeProcess, count: number) => reports(node, 'reachableSince', count);

/** Pauses `node` until `witness` drops its link, and waits for all `size` nodes to be reachable again. */
async function interrupt(node: NodeProcess, witness: NodeProcess, size: number): Promise<void> {
  node.signal('SIGSTOP');
  await reaches(witness, size - 1);
  node.signal('SIGCONT');
  await reaches(witness, size);
}

function childrenOf({ pid }: NodeProcess): number[] {
  const { stdout } = spawnSync('sh', ['-c', `grep -l '^PPid:.${pid}$' /proc/[0-9]*/status`], {
    encoding: 'utf8',
  });
  return (stdout.match(/\d+/g) ?? []).map(Number);
}

rootTest(
  'nodes reconnect while lookups are slow, and while those of a dead node go unanswered',
  async (t) => {
    const dns = await startDns(t);
    const [a, b, c] = await start(t, ['node-a', 'node-b', 'node-c']);
    dns.delayMs = 1_000;
    await interrupt(b, a, 3);
    await interrupt(c, a, 3);
    await eventually('the log mentions DNS', async () => a.log.includes('dns lookup is slow') || null);

    Object.assign(dns, { delayMs: 0, silent: /node-c/ });
    await c.stop('SIGKILL');
    await reports(a, 'lookupError', 1);
    await interrupt(b, a, 2);
    await a.ready();

    dns.silent = /node/;
    t.is(await a.stop('SIGTERM'), 0, 'a lookup in flight does not block the exit');
    await a.start();
    await a.ready();
  },
);

rootTest('unanswered lookups block no other name, and the lookup processes end with the node', async (t) => {
  await startDns(t);
  const dead = Array.from({ length: LOOKUPS_PER_PROCESS + 1 }, (_, index) => `dead-${index}`);
  const [a] = await start(t, ['listed', 'node-b.nodes'], dead);
  await reports(a, 'lookupError', dead.length);
  const killed = childrenOf(a);
  t.is(killed.length, 2);
  for (const pid of killed) process.kill(pid, 'SIGKILL');
  const pid = await eventually(
    'a new lookup process starts',
    async () => childrenOf(a).find((pid) => !killed.includes(pid)) ?? null,
  );
  await a.stop('SIGKILL');
  await eventually(
    'it ends',
    async () => (await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')) === '' || null,
  );
});
