import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { setDefaultCACertificates } from 'node:tls';
import {
  eventually,
  freePorts,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { fullTest } from '../extent.ts';

toleratePauses();

const PACE_MS = 20;

/** Waiting for a majority is not enough, because it may include the next node to be restarted. */
function reachesAll(node: NodeProcess): Promise<unknown> {
  return eventually(`node ${node.id} reaches all peers`, async () => {
    const { body } = await node.request('GET', '/readyz');
    return body.includes('3 of 3') ? true : null;
  });
}

fullTest('TLS can be enabled and certificates rotated while clients keep writing', async (t) => {
  const cluster = await ProcessCluster.start(3, ['--commit-timeout', '1m']);
  t.teardown(() => cluster.dispose());
  const { nodes } = cluster;
  const [first, second, last] = nodes as [NodeProcess, NodeProcess, NodeProcess];
  const certs = async (name: string, ...flags: string[]) => {
    const dir = join(cluster.directory, name);
    const { code, errors } = await quorate('certs', '--dir', dir, ...flags, '127.0.0.1');
    t.is(code, 0, errors);
    const file = join(dir, '127.0.0.1');
    const ca = join(dir, 'ca.pem');
    return { ca, flags: ['--tls-cert', `${file}.pem`, '--tls-key', `${file}-key.pem`, '--tls-ca', ca] };
  };
  const { ca, flags } = await certs('certs');
  // `fetch` has no per-request CA option.
  setDefaultCACertificates([await readFile(ca, 'utf8')]);

  let expected = 0;
  async function restartEach(...more: readonly string[]): Promise<void> {
    for (const node of nodes) {
      node.extraFlags = more;
      let isReady = false;
      const restarted = node.stop('SIGTERM').then(() => node.start());
      const ready = restarted.then(() => reachesAll(node)).finally(() => (isReady = true));
      const others = nodes.filter((other) => other !== node);
      while (!isReady) {
        for (const other of others) {
          const { status, body } = await other.request('POST', '/counter/a', '1');
          expected += 1;
          t.deepEqual([status, body], [200, String(expected)], cluster.logs);
        }
        // Leave CPU for the node that is starting.
        await pause(PACE_MS);
      }
      await ready;
    }
  }
  await restartEach(...flags, '--unsecured', 'accept');
  for (const node of nodes) node.protocol = 'https:';
  await restartEach(...flags);
  t.true(expected > 0);

  t.is((await fetch(first.url.replace('https', 'http'))).status, 400);
  const shown = await quorate('members', '--node', first.node, '--tls-ca', ca);
  t.is([...shown.output.matchAll(/ yes +100%$/gm)].length, 3, shown.errors);
  const counted = await quorate('add', 'b', '5', '--node', first.node, '--tls-ca', ca);
  t.is(counted.output, '5\n', counted.errors);
  const { others } = JSON.parse((await second.request('GET', '/dashboard/nodes')).body);
  t.is(others[last.node].node, last.node);

  const [port = 0] = await freePorts(1);
  const outsider = cluster.another('4', port);
  t.teardown(() => outsider.stop('SIGKILL'));
  const foreign = await certs('foreign');
  outsider.extraFlags = foreign.flags;
  outsider.protocol = 'https:';
  setDefaultCACertificates([await readFile(ca, 'utf8'), await readFile(foreign.ca, 'utf8')]);
  await outsider.start();
  const added = await quorate('members', 'add', outsider.node, '--node', first.node, '--tls-ca', ca);
  t.is(added.code, 1);
  t.regex(added.errors, /failed peer authentication: TLS handshake failed: .*; nothing was changed$/m);

  await certs('certs', '--renew');
  await eventually('all nodes reload the certificate', async () =>
    nodes.every(({ log }) => log.includes('credentials reloaded')) ? true : null,
  );
  t.is((await first.request('POST', '/counter/a', '1')).body, String(expected + 1));
});
