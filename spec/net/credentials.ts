/** Credentials for tests, and the Security objects that are made of them. */
import { certify, type Identity, newAuthority, newKey } from '../../src/commands/certificates.ts';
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
  const log = (level: string, event: string, fields: Logged['fields']) =>
    logged.push({ level, event, fields });
  return Object.assign(new Security(checkCredentials(contentsOf(given)), { log, ...options }), { logged });
}
