/** Test credentials, and Security objects built from them. */
import 'reflect-metadata';
import { createPrivateKey } from 'node:crypto';
import * as x509 from '@peculiar/x509';
import { certify, type KeyPair, newAuthority, newKey } from '../../../src/app/cli/certificates.ts';
import { checkCredentials, type LoadedFiles } from '../../../src/base/security/credentials.ts';
import { Security, type SecurityOptions } from '../../../src/base/security/security.ts';
import { FakeClock } from '../../fake-clock.ts';

export interface Logged {
  readonly level: string;
  readonly event: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

/** OpenSSL checks a certificate against the real date, so ours count their days from the start of this process. */
export const ISSUED_AT = Math.floor(performance.timeOrigin);

export const authority = await newAuthority(10, ISSUED_AT);
export const foreignAuthority = await newAuthority(10, ISSUED_AT);

export const HOSTS = ['127.0.0.1', '127.0.0.2'];

export async function identity(by = authority, hosts = HOSTS, days = 10): Promise<KeyPair> {
  const key = newKey();
  return { key, certificate: await certify(key, hosts, by, days, ISSUED_AT) };
}

export const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';
export const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';
const AUTHORITY_KEY_ID = '2.5.29.35';

interface Changes {
  /** Days from now. */
  readonly validFrom?: number;
  readonly validUntil?: number;
  readonly purposes?: readonly string[];
  /** Makes it a CA that may issue other CAs. */
  readonly isCa?: true;
}

/** Reissues a certificate with the same subject and key but different properties, signed by `by`. */
export async function reissued(own: KeyPair, by: KeyPair, changes: Changes): Promise<KeyPair> {
  const { validFrom = -2, validUntil = 10, purposes, isCa } = changes;
  const { subjectName, publicKey, extensions } = new x509.X509Certificate(own.certificate);
  const replacements = [
    ...(purposes ? [new x509.ExtendedKeyUsageExtension([...purposes])] : []),
    ...(isCa ? [new x509.BasicConstraintsExtension(true)] : []),
  ];
  const dropped = [AUTHORITY_KEY_ID, ...replacements.map(({ type }) => type)];
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
  const certificate = await x509.X509CertificateGenerator.create({
    subject: subjectName,
    issuer: new x509.X509Certificate(by.certificate).subjectName,
    notBefore: new Date(ISSUED_AT + validFrom * 86_400_000),
    notAfter: new Date(ISSUED_AT + validUntil * 86_400_000),
    publicKey,
    signingKey: createPrivateKey(by.key).toCryptoKey(algorithm, false, ['sign']),
    signingAlgorithm: algorithm,
    extensions: [...extensions.filter(({ type }) => !dropped.includes(type)), ...replacements],
  });
  return { key: own.key, certificate: `${certificate.toString('pem')}\n` };
}

/** A CA that may issue other CAs: an intermediate one below `by`, or a root. */
export async function newCa(by: KeyPair | null, changes: Changes = {}): Promise<KeyPair> {
  const own = await newAuthority(10, ISSUED_AT);
  return reissued(own, by ?? own, { ...changes, isCa: true });
}

const named = (file: string, text: string | undefined) => (text === undefined ? null : { file, text });

export interface Given {
  readonly own?: KeyPair;
  readonly ca?: string;
  readonly secret?: string;
}

export function loadedFilesOf({ own, ca, secret }: Given): LoadedFiles {
  return {
    tlsCert: named('cert.pem', own?.certificate),
    tlsKey: named('key.pem', own?.key),
    tlsCa: named('ca.pem', ca),
    secret: named('secret', secret),
  };
}

/** The result also collects its log lines. */
export function securityOf(
  given: Given,
  options: SecurityOptions = {},
): Security & { readonly logged: Logged[] } {
  const logged: Logged[] = [];
  const log = (level: string, event: string, fields: Logged['fields'] = {}) =>
    logged.push({ level, event, fields });
  return Object.assign(
    new Security(checkCredentials(loadedFilesOf(given)), { log, clock: new FakeClock(), ...options }),
    { logged },
  );
}
