/** Issues X.509 certificates (RFC 5280): a self-signed one for the cluster's CA, and one for each node. */
// @peculiar/x509 requires this polyfill to be loaded first.
import 'reflect-metadata';
import { createPrivateKey, createPublicKey, generateKeyPairSync, randomBytes } from 'node:crypto';
import { isIP } from 'node:net';
import * as x509 from '@peculiar/x509';

/** A certificate and its private key, both PEM-encoded. */
export interface Identity {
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

export async function newAuthority(days: number): Promise<Identity> {
  const key = newKey();
  // The random suffix distinguishes this CA from those of other clusters that a browser may also trust.
  const name = `Quorate cluster ${randomBytes(4).toString('hex')}`;
  const certificate = await issue(key, name, null, days, [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
  ]);
  return { certificate, key };
}

/** Issues a node certificate for `key` that is valid for `hosts` (DNS names and IP addresses). Returns PEM. */
export function certify(key: string, hosts: readonly string[], ca: Identity, days: number): Promise<string> {
  return issue(key, hosts[0] ?? '', ca, days, [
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
  ca: Identity | null,
  days: number,
  extensions: readonly x509.Extension[],
): Promise<string> {
  const subject = new x509.Name([{ CN: [name.slice(0, MAX_COMMON_NAME_LENGTH)] }]);
  const publicKey = createPublicKey(key).toCryptoKey(ECDSA, true, ['verify']);
  const issuer = ca === null ? null : new x509.X509Certificate(ca.certificate);
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer?.subjectName ?? subject,
    notBefore: new Date(Date.now() - BACKDATE_MS),
    notAfter: new Date(Date.now() + days * DAY_MS),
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
