import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setDefaultCACertificates } from 'node:tls';
import test from 'ava';
import { ProcessCluster } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { pickVictim } from '../../testbed/gateways/faults.ts';
import { needsOf } from '../../testbed/gateways/proxies.ts';
import { GATEWAYS, HOSTILE, type RunningGateway, startGateway } from '../../testbed/gateways/recipes.ts';
import { foreignAuthority, identity } from '../base/security/credentials.ts';
import { needing } from '../needs.ts';

const gatewayTest = needing(needsOf(...GATEWAYS), test);

gatewayTest(
  'gateways with TLS fail over from a frozen node, and from one with an untrusted certificate',
  async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'quorate-certs-'));
    t.teardown(() => rm(directory, { recursive: true }));
    t.is((await quorate('certs', '--dir', directory, '127.0.0.1')).code, 0);
    const [own, caFile] = [join(directory, '127.0.0.1'), join(directory, 'ca.pem')];
    const ca = await readFile(caFile, 'utf8');
    // `fetch` has no per-request CA option.
    setDefaultCACertificates([ca]);
    const flags = ['--tls-cert', `${own}.pem`, '--tls-key', `${own}-key.pem`, '--tls-ca', caFile];
    const cluster = await ProcessCluster.start(3, flags);
    t.teardown(() => cluster.dispose());
    const { victim, addresses } = await pickVictim(cluster, 'a follower');

    async function startAll(): Promise<RunningGateway[]> {
      const gateways = [];
      for (const gateway of GATEWAYS)
        gateways.push(await startGateway(t, gateway, addresses, { variants: ['with TLS'], ca }));
      return gateways;
    }
    async function expectAdmitted({ name, send, log }: RunningGateway): Promise<void> {
      const order = { headers: { ...HOSTILE, 'X-Api-Key': name }, body: 'pears' };
      for (const reply of await Promise.all(Array.from({ length: 6 }, () => send(order))))
        t.like(reply, { status: 200, text: 'app pears' }, `${name}\n${log()}`);
    }

    const gateways = await startAll();
    victim.signal('SIGSTOP');
    await Promise.all(gateways.map(expectAdmitted));

    await victim.stop('SIGKILL');
    const { key, certificate } = await identity(foreignAuthority, ['127.0.0.1', 'localhost']);
    const leaked: unknown[] = [];
    const impostor = createServer({ key, cert: certificate }, ({ headers }, response) => {
      leaked.push(headers);
      response.end();
    });
    await once(impostor.listen(Number(new URL(victim.url).port), '127.0.0.1'), 'listening');
    t.teardown(() => impostor.close().closeAllConnections());
    await Promise.all((await startAll()).map(expectAdmitted));
    t.deepEqual(leaked, []);
  },
);
