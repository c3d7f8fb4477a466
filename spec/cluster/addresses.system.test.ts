import { mkdtemp, rm } from 'node:fs/promises';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { freePorts, NodeProcess } from '../../testbed/cluster/processes.ts';
import { needing } from '../needs.ts';

const hasIPv6 = networkInterfaces().lo?.some(({ family }) => family === 'IPv6') === true;
const onBoth = needing({ 'IPv6 on loopback': hasIPv6 }, test);

/** Starts three nodes that listen on `host` and reach each other at `of(port)`, then writes and reads a counter. */
async function cluster(t: ExecutionContext, host: string, of: (port: number) => string) {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-addresses-'));
  const ports = await freePorts(3);
  const nodes = ports.map(
    (port, index) =>
      new NodeProcess(`${index + 1}`, port, directory, ['--listen', `${host}:${port}`, '--open']),
  );
  t.teardown(async () => {
    await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
    await rm(directory, { recursive: true, force: true });
  });
  await Promise.all(nodes.map((node) => node.start()));
  const [first, second] = nodes;
  if (first === undefined || second === undefined) throw new RangeError('too few nodes');
  const config = JSON.stringify({ actors: ports.map(of) });
  t.like(await first.request('POST', '/config', config), { status: 200 });
  await Promise.all(nodes.map((node) => node.ready()));
  t.is((await first.request('POST', '/counter/a', '5')).body, '5');
  t.is((await second.request('GET', '/counter/a/consistent_value')).body, '5');
  for (const { log } of nodes) t.notRegex(log, /a hello of .* came from/);
}

onBoth('a cluster with IPv6 addresses that listens on [::] also serves IPv4 clients', async (t) => {
  await cluster(t, '[::]', (port) => `[0:0:0:0:0:0:0:1]:${port}`);
});

onBoth('a cluster with IPv4-mapped addresses can listen on [::]', async (t) => {
  await cluster(t, '[::]', (port) => `[::ffff:127.0.0.1]:${port}`);
});
