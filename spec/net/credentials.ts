/** Credentials for tests, and the Security objects that are made of them. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { BasicConstraints, Certificate, Extension, ExtKeyUsage } from 'pkijs';
import { certify, type Identity, newAuthority, newKey } from '../../src/cli/certificates.ts';
import { type Contents, checkCredentials } from '../../src/net/credentials.ts';
import { Security, type SecurityOptions } from '../../src/net/security.ts';

export interface Logged {
  readonly level: string;
  readonly event: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

export const authority = await newAuthority(10);
export const foreignAuthority = await newAuthority(10);

export const HOSTS = ['127.0.0.1', '127.0.0.2'];

export async function identity(by = authority, hosts = HOSTS, days = 10): Promise<Identity> {
  const key = newKey();
  return { key, certificate: await certify(key, hosts, by, days) };
}

export const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';
export const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';
const EXTENDED_KEY_USAGE = '2.5.29.37';
const BASIC_CONSTRAINTS = '2.5.29.19';
const AUTHORITY_KEY_ID = '2.5.29.35';

interface Changes {
  /** Days from now. */
  readonly validFrom?: number;
  readonly validUntil?: number;
  readonly purposes?: readonly string[];
  /** Makes it a CA that may issue other CAs. */
  readonly isCa?: true;
}

/** The same subject and key with other properties, signed by `by`. */
export async function reissued(own: Identity, by: Identity, changes: Changes): Promise<Identity> {
  const parse = (pem: string) => Certificate.fromBER(new Uint8Array(new X509Certificate(pem).raw));
  const certificate = parse(own.certificate);
  const replace = (extnID: string, value?: BasicConstraints | ExtKeyUsage) => {
    certificate.extensions = certificate.extensions?.filter((one) => one.extnID !== extnID) ?? [];
    if (value) certificate.extensions.push(new Extension({ extnID, extnValue: value.toSchema().toBER() }));
  };
  const { validFrom = -2, validUntil = 10, purposes, isCa } = changes;
  certificate.notBefore.value = new Date(Date.now() + validFrom * 86_400_000);
  certificate.notAfter.value = new Date(Date.now() + validUntil * 86_400_000);
  certificate.issuer = parse(by.certificate).subject;
  replace(AUTHORITY_KEY_ID);
  if (purposes) replace(EXTENDED_KEY_USAGE, new ExtKeyUsage({ keyPurposes: [...purposes] }));
  if (isCa) replace(BASIC_CONSTRAINTS, new BasicConstraints({ cA: true }));
  const key = createPrivateKey(by.key).toCryptoKey({ name: 'ECDSA', namedCurve: 'P-256' }, false, ['sign']);
  await certificate.sign(key, 'SHA-256');
  const der = Buffer.from(certificate.toSchema(true).toBER());
  return { key: own.key, certificate: new X509Certificate(der).toString() };
}

/** A CA that may issue other CAs: an intermediate one below `by`, or a root. */
export async function newCa(by: Identity | null, changes: Changes = {}): Promise<Identity> {
  const own = await newAuthority(10);
  return reissued(own, by ?? own, { ...changes, isCa: true });
}

const named = (file: string, text: string | undefined) => (text === undefined ? null : { file, text });

export interface Given {
  readonly own?: Identity;
  readonly ca?: string;
  readonly secret?: string;
}

export function contentsOf({ own, ca, secret }: Given): Contents {
  return {
    tlsCert: named('cert.pem', own?.certificate),
    tlsKey: named('key.pem', own?.key),
    tlsCa: named('ca.pem', ca),
    secret: named('secret', secret),
  };
}

/** With all that it logs. */
export function securityOf(
  given: Given,
  options: SecurityOptions = {},
): Security & { readonly logged: Logged[] } {
  const logged: Logged[] = [];
  const log = (level: string, event: string, fields: Logged['fields'] = {}) =>
    logged.push({ level, event, fields });
  return Object.assign(new Security(checkCredentials(contentsOf(given)), { log, ...options }), { logged });
}
