/** Reads and validates the certificates and the secret that a node authenticates with. */

import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { MIN_SECRET_BYTES } from '../limits.ts';
import { clientContext, type Tls } from './handshake.ts';

/** File paths. */
export interface CredentialFiles {
  readonly tlsCert?: string | undefined;
  readonly tlsKey?: string | undefined;
  readonly tlsCa?: string | undefined;
  readonly secret?: string | undefined;
}

export interface Credentials {
  readonly tls: Tls | null;
  readonly secret: Buffer | null;
  readonly certificates: readonly CertificateFromFile[];
}

export interface CertificateFromFile {
  readonly file: string;
  readonly certificate: X509Certificate;
}

export const NO_CREDENTIALS: Credentials = { tls: null, secret: null, certificates: [] };

interface LoadedFile {
  readonly file: string;
  readonly text: string;
}

export type LoadedFiles = Readonly<Record<keyof CredentialFiles, LoadedFile | null>>;

/** Rejects with an error that names the file. */
export async function readCredentials(files: CredentialFiles): Promise<LoadedFiles> {
  const [tlsCert, tlsKey, tlsCa, secret] = await Promise.all(
    [files.tlsCert, files.tlsKey, files.tlsCa, files.secret].map(async (file) =>
      file === undefined ? null : { file, text: await textOf(file) },
    ),
  );
  return { tlsCert: tlsCert ?? null, tlsKey: tlsKey ?? null, tlsCa: tlsCa ?? null, secret: secret ?? null };
}

/** A secret may be random bytes, so only UTF-16 is rejected. It would differ from the same secret on the other nodes. */
async function textOf(file: string): Promise<string> {
  const bytes = await readFile(file);
  if (/^(?:fffe|feff)$/.test(bytes.toString('hex', 0, 2)))
    throw new Error(`${file} is UTF-16; save it as UTF-8`);
  return new TextDecoder().decode(bytes);
}

/** Throws an error that says which file is invalid, and why. */
export function checkCredentials({ tlsCert, tlsKey, tlsCa, secret }: LoadedFiles): Credentials {
  if ((tlsCert === null) !== (tlsKey === null))
    throw new Error('--tls-cert and --tls-key must be used together');
  const chain = tlsCert === null ? [] : certificatesIn(tlsCert);
  const cas = tlsCa === null ? [] : certificatesIn(tlsCa);
  if (tlsCert !== null && tlsKey !== null && chain[0]?.certificate.checkPrivateKey(keyIn(tlsKey)) !== true)
    throw new Error(`the key in ${tlsKey.file} does not match the certificate in ${tlsCert.file}`);
  const isIssued = cas.some((ca) => chain.some((one) => hasIssued(ca, one)));
  if (tlsCert !== null && tlsCa !== null && !isIssued)
    throw new Error(`the certificate in ${tlsCert.file} was not issued by a CA in ${tlsCa.file}`);
  const pem = {
    ...(tlsCert === null ? {} : { cert: tlsCert.text }),
    ...(tlsKey === null ? {} : { key: tlsKey.text }),
    ...(tlsCa === null ? {} : { ca: tlsCa.text }),
  };
  const expiresAt = chain[0] === undefined ? null : expiryOf(chain[0], [...chain.slice(1), ...cas]);
  return {
    tls: tlsCert === null && tlsCa === null ? null : { pem, context: clientContext(pem), expiresAt },
    secret: secret === null ? null : secretIn(secret),
    certificates: [...chain, ...cas],
  };
}

function certificatesIn({ file, text }: LoadedFile): CertificateFromFile[] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  if (blocks.length === 0) throw new Error(`${file} contains no complete PEM certificate`);
  // node:tls would silently ignore a truncated certificate.
  if (text.split('-----BEGIN').length !== blocks.length + 1)
    throw new Error(`${file} contains a truncated certificate`);
  return blocks.map((block) => ({ file, certificate: parsed(file, () => new X509Certificate(block)) }));
}

function keyIn({ file, text }: LoadedFile): KeyObject {
  return parsed(file, () => createPrivateKey(text));
}

function secretIn({ file, text }: LoadedFile): Buffer {
  // Editors add a trailing newline, and Kubernetes doesn't.
  const secret = Buffer.from(text.trim());
  if (secret.length >= MIN_SECRET_BYTES) return secret;
  throw new Error(`${file} has ${secret.length} bytes; a secret needs at least ${MIN_SECRET_BYTES}`);
}

function parsed<T>(file: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw new Error(`${file} is not valid PEM: ${error instanceof Error ? error.message : String(error)}`);
  }
}

function hasIssued(
  { certificate: issuer }: CertificateFromFile,
  { certificate }: CertificateFromFile,
): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

/** Ignores CAs outside the chain. If a CA was reissued with the same key, its longest-lived certificate counts. */
function expiryOf(subject: CertificateFromFile, others: readonly CertificateFromFile[]): Date {
  const own = subject.certificate.validToDate;
  const issuers = others.filter((other) => hasIssued(other, subject));
  const [issuer] = issuers.toSorted((a, b) => +b.certificate.validToDate - +a.certificate.validToDate);
  if (issuer === undefined) return own;
  const above = expiryOf(
    issuer,
    others.filter((other) => !issuers.includes(other)),
  );
  return new Date(Math.min(+above, +own));
}
