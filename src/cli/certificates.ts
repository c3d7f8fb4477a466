/** Makes X.509 certificates (RFC 5280): one for an authority, and those that it issues to nodes. */
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  X509Certificate,
} from 'node:crypto';
import { isIP } from 'node:net';
import { BitString, Integer, OctetString, Utf8String } from 'asn1js';
import ipaddr from 'ipaddr.js';
import {
  AttributeTypeAndValue,
  AuthorityKeyIdentifier,
  BasicConstraints,
  Certificate,
  Extension,
  ExtKeyUsage,
  GeneralName,
  GeneralNames,
} from 'pkijs';

/** A certificate and its key, as PEM. */
export interface Identity {
  readonly certificate: string;
  readonly key: string;
}

const ECDSA = { name: 'ECDSA', namedCurve: 'P-256' };
const COMMON_NAME = '2.5.4.3';
const MAX_COMMON_NAME = 64;
/** A node is a server to its clients, and a client of other nodes. */
const PURPOSES = new ExtKeyUsage({ keyPurposes: ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'] });
/** Bits of the key usage. */
const DIGITAL_SIGNATURE = 0x80;
const SIGN_CERTIFICATES_AND_LISTS = 0x06;
/** Clocks of clients may be behind. */
const BEFORE_NOW_MS = 3_600_000;
const DAY_MS = 86_400_000;

export function newKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: ECDSA.namedCurve });
  return privateKey.export({ format: 'pem', type: 'pkcs8' }).toString();
}

export async function newAuthority(days: number): Promise<Identity> {
  const key = newKey();
  // The random name tells this authority from those of other clusters, which a browser may know, too.
  const certificate = await begin(key, `Quorate cluster ${randomBytes(4).toString('hex')}`, days);
  const constraints = new BasicConstraints({ cA: true, pathLenConstraint: 0 });
  certificate.extensions?.push(
    extension('2.5.29.19', constraints, true),
    keyUsage(SIGN_CERTIFICATES_AND_LISTS, 1),
  );
  return { certificate: await finish(certificate, certificate, key), key };
}

/** `hosts`: where the node is reached. */
export async function certify(
  key: string,
  hosts: readonly string[],
  authority: Identity,
  days: number,
): Promise<string> {
  const certificate = await begin(key, hosts[0] ?? '', days);
  const names = new GeneralNames({ names: hosts.map(nameOf) });
  certificate.extensions?.push(
    extension('2.5.29.17', names),
    extension('2.5.29.37', PURPOSES),
    keyUsage(DIGITAL_SIGNATURE, 7),
  );
  return finish(certificate, parse(authority.certificate), authority.key);
}

/** Parses the first certificate in `pem`. */
function parse(pem: string): Certificate {
  return Certificate.fromBER(new Uint8Array(new X509Certificate(pem).raw));
}

async function begin(key: string, name: string, days: number): Promise<Certificate> {
  const certificate = new Certificate({ version: 2, extensions: [] });
  // Positive, and as good as unique.
  certificate.serialNumber = new Integer({ valueHex: Buffer.concat([Buffer.of(1), randomBytes(15)]) });
  certificate.subject.typesAndValues.push(
    new AttributeTypeAndValue({
      type: COMMON_NAME,
      value: new Utf8String({ value: name.slice(0, MAX_COMMON_NAME) }),
    }),
  );
  const now = Date.now();
  certificate.notBefore.value = new Date(now - BEFORE_NOW_MS);
  certificate.notAfter.value = new Date(now + days * DAY_MS);
  await certificate.subjectPublicKeyInfo.importKey(createPublicKey(key).toCryptoKey(ECDSA, true, ['verify']));
  const keyId = new OctetString({ valueHex: await certificate.getKeyHash() });
  certificate.extensions?.push(extension('2.5.29.14', { toSchema: () => keyId }));
  return certificate;
}

async function finish(certificate: Certificate, issuer: Certificate, key: string): Promise<string> {
  certificate.issuer = issuer.subject;
  const keyIdentifier = new OctetString({ valueHex: await issuer.getKeyHash() });
  certificate.extensions?.push(extension('2.5.29.35', new AuthorityKeyIdentifier({ keyIdentifier })));
  await certificate.sign(createPrivateKey(key).toCryptoKey(ECDSA, false, ['sign']), 'SHA-256');
  const lines =
    Buffer.from(certificate.toSchema(true).toBER())
      .toString('base64')
      .match(/.{1,64}/g) ?? [];
  return `-----BEGIN CERTIFICATE-----\n${lines.join('\n')}\n-----END CERTIFICATE-----\n`;
}

function extension(extnID: string, value: { toSchema(): { toBER(): ArrayBuffer } }, critical = false) {
  return new Extension({ extnID, critical, extnValue: value.toSchema().toBER() });
}

function keyUsage(bits: number, unusedBits: number): Extension {
  const value = new BitString({ valueHex: Uint8Array.of(bits), unusedBits });
  return extension('2.5.29.15', { toSchema: () => value }, true);
}

function nameOf(host: string): GeneralName {
  if (isIP(host) === 0) return new GeneralName({ type: 2, value: host });
  const bytes = Uint8Array.from(ipaddr.parse(host).toByteArray());
  return new GeneralName({ type: 7, value: new OctetString({ valueHex: bytes }) });
}
