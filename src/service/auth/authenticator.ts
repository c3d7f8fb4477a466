/** Authenticates requests by their Authorization header, for HTTP and gRPC. */

import type { Socket } from 'node:net';
import type { Access, Client } from './access.ts';

export type Remote = Pick<Socket, 'remoteAddress'>;

interface Unauthenticated {
  readonly code: 'token-needed' | 'not-allowed';
  readonly reason: string;
}

interface KnownCredentials {
  readonly client: Client;
  readonly isBasic: boolean;
}

/** A token that was read from a file may start with the file's byte order mark. */
const BEARER = /^Bearer +(?:\xef\xbb\xbf)?([^ ]+) *$/i;
const BASIC = /^Basic +([\w+/=-]+) *$/i;
const ADVICE = 'send "Authorization: Bearer TOKEN"';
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

  /** `allowsBasic` is true for a read, and for a write that only the dashboard can have sent. */
  clientOf(
    authorization: string | undefined,
    allowsBasic: boolean,
    socket?: Remote,
  ): Client | Unauthenticated {
    const { anonymous } = this.#access;
    if (anonymous !== null) return anonymous;
    const known = this.#known(authorization ?? '');
    if (known === null) {
      this.reportFailure(authorization, socket);
      const what = authorization ? 'the token is invalid' : 'this node requires a token';
      return { code: 'token-needed', reason: `${what}: ${ADVICE}; nothing was changed` };
    }
    const { client, isBasic } = known;
    // Browsers attach Basic credentials automatically, even to requests forged by another site.
    if (isBasic && !allowsBasic)
      return {
        code: 'not-allowed',
        reason: `Basic authentication is only for reads and the dashboard: ${ADVICE}`,
      };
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
    const { secret, isBasic } = credentialsIn(authorization);
    // A browser asks for a user name too, and people enter their own. Only the token says who they are.
    const client = this.#access.authenticate(secret, null);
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
