/** `quorate certs`: issues X.509 certificates (RFC 5280) for the cluster's CA and for each node. */
// @peculiar/x509 requires this polyfill to be loaded first.
import 'reflect-metadata';
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  X509Certificate,
} from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { join } from 'node:path';
import * as x509 from '@peculiar/x509';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import { type Address, canonicalHost, nodeEndpoint } from '../../consensus/index.ts';

/** A certificate and its private key, both PEM-encoded. */
export interface KeyPair {
  readonly certificate: string;
  readonly key: string;
}

const ECDSA = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const MAX_COMMON_NAME_LENGTH = 64;
/** Certificates are backdated, because client clocks may be behind. */
const BACKDATE_MS = 3_600_000;
const DAY_MS = 86_400_000;

export function newKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: ECDSA.namedCurve });
  return privateKey.export({ format: 'pem', type: 'pkcs8' }).toString();
}

export async function newAuthority(days: number, now = SYSTEM_CLOCK.wall()): Promise<KeyPair> {
  const key = newKey();
  // The random suffix distinguishes this CA from those of other clusters that a browser may also trust.
  const name = `Quorate cluster ${randomBytes(4).toString('hex')}`;
  const certificate = await issue(key, name, null, days, now, [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
  ]);
  return { certificate, key };
}

/** Issues a node certificate for `key` that is valid for `hosts` (DNS names and IP addresses). Returns PEM. */
export function certify(
  key: string,
  hosts: readonly string[],
  ca: KeyPair,
  days: number,
  now = SYSTEM_CLOCK.wall(),
): Promise<string> {
  return issue(key, hosts[0] ?? '', ca, days, now, [
    new x509.SubjectAlternativeNameExtension(
      hosts.map((value) => ({ type: isIP(value) ? 'ip' : 'dns', value })),
    ),
    // A node is a server to its clients and a client of its peers.
    new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
  ]);
}

/** Without `ca`, the certificate is self-signed. */
async function issue(
  key: string,
  name: string,
  ca: KeyPair | null,
  days: number,
  now: number,
  extensions: readonly x509.Extension[],
): Promise<string> {
  const subject = new x509.Name([{ CN: [name.slice(0, MAX_COMMON_NAME_LENGTH)] }]);
  const publicKey = createPublicKey(key).toCryptoKey(ECDSA, true, ['verify']);
  const issuer = ca === null ? null : new x509.X509Certificate(ca.certificate);
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer?.subjectName ?? subject,
    notBefore: new Date(now - BACKDATE_MS),
    notAfter: new Date(now + days * DAY_MS),
    publicKey,
    signingKey: createPrivateKey(ca?.key ?? key).toCryptoKey(ECDSA, false, ['sign']),
    signingAlgorithm: ECDSA,
    extensions: [
      ...extensions,
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer?.publicKey ?? publicKey),
    ],
  });
  return `${certificate.toString('pem')}\n`;
}

export interface CertsOptions {
  readonly dir: string;
  /** Reissues certificates for existing keys. */
  readonly renew: boolean;
  readonly json?: true;
  readonly clock?: Clock;
}

/** 20 years, because rotating the CA means updating every node and every client. */
const CA_DAYS = 7_300;
/** Two years. Apple platforms reject certificates that are valid for more than 825 days. */
const NODE_DAYS = 730;
/** Included in every certificate, for CLI commands and health checks on the node's own machine. */
const LOOPBACK_HOSTS = ['localhost', '127.0.0.1', '::1'];

/** Each entry of `nodes` lists the addresses of one node. The first address determines the file names. */
export async function makeCertificates(
  nodes: readonly (readonly Address[])[],
  { dir, renew, json, clock = SYSTEM_CLOCK }: CertsOptions,
): Promise<void> {
  // Nodes on the same host share their files, because a certificate doesn't include a port.
  const machines = Map.groupBy(nodes, ([first = '']) => nodeEndpoint(first).host);
  const wanted = [...machines.values()].map((together) => {
    const addresses = together.flat();
    const hosts = addresses.map((address) => nodeEndpoint(address).host);
    const file = join(dir, `${hosts[0]?.replaceAll(':', '-')}`);
    return { address: addresses[0], addresses, hosts, certificate: `${file}.pem`, key: `${file}-key.pem` };
  });
  for (const { addresses, key } of wanted) {
    if (existsSync(key) === renew) continue;
    const advice = `quorate certs ${renew ? '' : '--renew '}${addresses.join(',')}`;
    throw new Error(`${key} ${renew ? 'does not exist' : 'already exists'}. Run: ${advice}`);
  }
  const ca = await loadOrCreateCa(dir, clock.wall(), json ? console.error : console.log);
  for (const { address, hosts, certificate, key } of wanted) {
    if (!renew) await writeFile(key, newKey(), { flag: 'wx', mode: 0o600 });
    const previous = await readFile(certificate, 'utf8').then(hostsOf, () => []);
    const names = [...new Set([...hosts, ...previous, ...LOOPBACK_HOSTS])];
    const issued = await certify(await readFile(key, 'utf8'), names, ca, NODE_DAYS, clock.wall());
    // Replace the file atomically, because a running node can reload it at any time.
    await writeFile(`${certificate}.new`, issued);
    await rename(`${certificate}.new`, certificate);
    const until = expiryOf(issued);
    if (json) console.log(JSON.stringify({ address, certificate, key, ca: join(dir, 'ca.pem'), until }));
    else console.log(`${certificate}, ${key}: certificate and key for ${address}, valid until ${until}`);
  }
}

async function loadOrCreateCa(dir: string, now: number, print: (line: string) => void): Promise<KeyPair> {
  const [certificate, key] = [join(dir, 'ca.pem'), join(dir, 'ca-key.pem')];
  if (!existsSync(certificate) && !existsSync(key)) {
    const issued = await newAuthority(CA_DAYS, now);
    await mkdir(dir, { recursive: true, mode: 0o700 });
    await writeFile(key, issued.key, { flag: 'wx', mode: 0o600 });
    await writeFile(certificate, issued.certificate, { flag: 'wx' });
    print(
      `${certificate}: CA certificate for all nodes and clients, valid until ${expiryOf(issued.certificate)}`,
    );
    print(`${key}: CA private key. Keep it safe and off the nodes: anyone who has it can join the cluster`);
  }
  return { certificate: await readFile(certificate, 'utf8'), key: await readFile(key, 'utf8') };
}

function hostsOf(certificate: string): string[] {
  const names = new X509Certificate(certificate).subjectAltName ?? '';
  const hosts = names.split(', ').map((name) => name.replace(/^(?:DNS|IP Address):/, ''));
  return hosts.map((host) => canonicalHost(host) ?? host);
}

function expiryOf(certificate: string): string {
  return new X509Certificate(certificate).validToDate.toISOString().slice(0, 10);
}
