/** `quorate certs`: an authority for one cluster, and a certificate for each node. */
import { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { canonicalHost, nodeEndpoint } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { certify, type Identity, newAuthority, newKey } from './certificates.ts';

export interface CertsOptions {
  readonly dir: string;
  /** Makes new certificates for the keys that are there. */
  readonly renew: boolean;
  readonly json?: true;
}

/** 20 years. Before another authority takes over, each node and each client has to know it. */
const AUTHORITY_DAYS = 7_300;
/** Two years. Apple's systems refuse certificates for more than 825 days. */
const NODE_DAYS = 730;
/** For commands and health checks on the machine of the node. */
const THIS_MACHINE = ['localhost', '127.0.0.1', '::1'];

/** Each of `nodes` is a list of addresses of one node. The first one names its files. */
export async function makeCertificates(
  nodes: readonly (readonly Address[])[],
  { dir, renew, json }: CertsOptions,
): Promise<void> {
  // Nodes on one machine share their files: a certificate names no port.
  const machines = Map.groupBy(nodes, ([first = '']) => nodeEndpoint(first).host);
  const wanted = [...machines.values()].map((together) => {
    const addresses = together.flat();
    const hosts = addresses.map((address) => nodeEndpoint(address).host);
    const file = join(dir, `${hosts[0]?.replaceAll(':', '-')}`);
    return { address: addresses[0], hosts, certificate: `${file}.pem`, key: `${file}-key.pem` };
  });
  for (const { address, key } of wanted) {
    if (existsSync(key) === renew) continue;
    const advice = `quorate certs ${renew ? '' : '--renew '}${address}`;
    throw new Error(`${key} is ${renew ? 'missing' : 'there already'}: ${advice}`);
  }
  const authority = await authorityIn(dir, json ? console.error : console.log);
  for (const { address, hosts, certificate, key } of wanted) {
    if (!renew) await writeFile(key, newKey(), { flag: 'wx', mode: 0o600 });
    const former = await readFile(certificate, 'utf8').then(hostsOf, () => []);
    const names = [...new Set([...hosts, ...former, ...THIS_MACHINE])];
    const made = await certify(await readFile(key, 'utf8'), names, authority, NODE_DAYS);
    // A running node may look at the file at any moment.
    await writeFile(`${certificate}.new`, made);
    await rename(`${certificate}.new`, certificate);
    const until = endOf(made);
    if (json) console.log(JSON.stringify({ address, certificate, key, ca: join(dir, 'ca.pem'), until }));
    else console.log(`${certificate}, ${key}: for ${address}, until ${until}`);
  }
}

async function authorityIn(dir: string, tell: (line: string) => void): Promise<Identity> {
  const [certificate, key] = [join(dir, 'ca.pem'), join(dir, 'ca-key.pem')];
  if (!existsSync(certificate) && !existsSync(key)) {
    const made = await newAuthority(AUTHORITY_DAYS);
    await mkdir(dir, { recursive: true, mode: 0o700 });
    await writeFile(key, made.key, { flag: 'wx', mode: 0o600 });
    await writeFile(certificate, made.certificate, { flag: 'wx' });
    tell(`${certificate}: the authority, for all nodes and clients, until ${endOf(made.certificate)}`);
    tell(`${key}: its key, for no node. Keep it safe: it makes nodes`);
  }
  return { certificate: await readFile(certificate, 'utf8'), key: await readFile(key, 'utf8') };
}

function hostsOf(certificate: string): string[] {
  const names = new X509Certificate(certificate).subjectAltName ?? '';
  const hosts = names.split(', ').map((name) => name.replace(/^(?:DNS|IP Address):/, ''));
  return hosts.map((host) => canonicalHost(host) ?? host);
}

function endOf(certificate: string): string {
  return new X509Certificate(certificate).validToDate.toISOString().slice(0, 10);
}
