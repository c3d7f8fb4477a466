/** Authenticates requests by their Authorization header, and enforces the token's permissions. */

import type { Socket } from 'node:net';
import type { Access, Client } from '../auth/access.ts';
import { quote } from '../observe/quote.ts';
import { HttpProblem, rejection } from './errors.ts';

export type Remote = Pick<Socket, 'remoteAddress'>;

interface KnownCredentials {
  readonly client: Client;
  readonly isBasic: boolean;
}

const BEARER = /^Bearer +([^ ]+) *$/i;
const BASIC = /^Basic +([\w+/=-]+) *$/i;
/** Browsers prompt for a user name and password only if `Basic` comes first. */
const CHALLENGE = 'Basic realm="Quorate", charset="UTF-8", Bearer realm="Quorate"';
/** The size of the Authorization header cache, which avoids hashing the token on every request. */
const MAX_CACHED = 1_024;

export class Authenticator {
  readonly #access: Access;
  readonly #protocol: 'http' | 'grpc';
  readonly #cache = new Map<string, KnownCredentials>();

  constructor(access: Access, protocol: 'http' | 'grpc' = 'http') {
    this.#protocol = protocol;
    this.#access = access;
  }

  get requiresToken(): boolean {
    return this.#access.anonymous === null;
  }

  /** Throws an HttpProblem if authentication fails. `reads` is true for read-only requests. */
  clientOf(authorization: string | undefined, reads: boolean, socket?: Remote): Client {
    const { anonymous } = this.#access;
    if (anonymous !== null) return anonymous;
    const known = this.#known(authorization ?? '');
    if (known === null) {
      this.reportFailure(authorization, socket);
      throw unknown(!authorization);
    }
    const { client, isBasic } = known;
    // Browsers attach Basic credentials automatically, even to requests forged by another site.
    if (isBasic && !reads)
      throw rejection('not-allowed', 'Basic authentication is read-only: send "Authorization: Bearer TOKEN"');
    return client;
  }

  reportFailure(authorization = '', socket?: Remote): void {
    const { secret, name } = credentialsIn(authorization);
    this.#access.reportFailure({ protocol: this.#protocol, from: socket?.remoteAddress, secret, name });
  }

  /** Null if the token is unknown or authentication is disabled. */
  tokenIn(authorization: string): Client | null {
    return this.#access.anonymous === null ? (this.#known(authorization)?.client ?? null) : null;
  }

  #known(authorization: string): KnownCredentials | null {
    const cache = this.#cache.get(authorization);
    if (cache !== undefined && cache.client.permissions !== null) return cache;
    const { secret, name, isBasic } = credentialsIn(authorization);
    const client = this.#access.authenticate(secret, name);
    if (client === null) return null;
    if (this.#cache.size >= MAX_CACHED) this.#cache.clear();
    const known = { client, isBasic };
    this.#cache.set(authorization, known);
    return known;
  }
}

function credentialsIn(authorization: string) {
  const [, secret] = BEARER.exec(authorization) ?? [];
  const [, encoded] = BASIC.exec(authorization) ?? [];
  const [, name, password] = /^([^:]*):(.*)$/s.exec(Buffer.from(encoded ?? '', 'base64').toString()) ?? [];
  return { secret: secret ?? password ?? '', name: name || null, isBasic: secret === undefined };
}

function unknown(isMissing: boolean): HttpProblem {
  const what = isMissing ? 'this node requires a token' : 'the token is invalid';
  return new HttpProblem('token-needed', `${what}: send "Authorization: Bearer TOKEN"; nothing was changed`, {
    headers: { 'WWW-Authenticate': CHALLENGE },
  });
}

const VERBS = { read: 'read', add: 'change', assign: 'assign a plan to' };

/** Throws an HttpProblem unless the client has `right` on all counters with the prefix `names`. */
export function authorize(client: Client, right: keyof typeof VERBS, names: string): void {
  if (client.may(right, names)) return;
  const what = names === '' ? 'all counters' : quote(names);
  const prefixes = client.permissions?.[right]?.map(quote).join(' or ') ?? '';
  const others = prefixes === '' ? '' : `, only names that start with ${prefixes}`;
  throw rejection('not-allowed', `the token ${quote(client.name)} may not ${VERBS[right]} ${what}${others}`);
}
