/** Finds the client of a request by its Authorization field, and refuses clients that lack the right. */
import type { IncomingMessage } from 'node:http';
import type { Middleware } from 'koa';
import { quote } from '../api/quote.ts';
import type { Access, Client } from '../auth/access.ts';
import { HttpProblem, isRead } from './errors.ts';
import { targetOf } from './target.ts';

interface Known {
  readonly client: Client;
  readonly isBasic: boolean;
}

const BEARER = /^Bearer +([^ ]+) *$/i;
const BASIC = /^Basic +([\w+/=-]+) *$/i;
/** Browsers ask a person for a name and a password if they find `Basic` first. */
const CHALLENGE = 'Basic realm="Quorate", charset="UTF-8", Bearer realm="Quorate"';
/** The most Authorization fields in the cache, which saves hashing a token for each request. */
const MOST_KEPT = 1_024;

export class Authenticator {
  readonly #access: Access;
  readonly #lately = new Map<string, Known>();

  constructor(access: Access) {
    this.#access = access;
  }

  get requiresToken(): boolean {
    return this.#access.anybody === null;
  }

  /** Throws an HttpProblem if there is no such client. `reads`: the request changes nothing. */
  clientOf(authorization: string | undefined, reads: boolean): Client {
    const { anybody } = this.#access;
    if (anybody !== null) return anybody;
    const known = this.#known(authorization ?? '');
    if (known === null) throw unknown(!authorization);
    const { client, isBasic } = known;
    // Browsers send Basic credentials by themselves, even with a request that a foreign page has forged.
    if (isBasic && !reads)
      throw forbidden(
        'a request with a name and a password can only read: send "Authorization: Bearer TOKEN"',
      );
    return client;
  }

  clientFrom({ headers, method }: IncomingMessage): Client {
    return this.clientOf(headers.authorization, isRead(method));
  }

  /** The name of the token. Null if this node does not know it, or asks for none. */
  tokenIn(authorization: string): string | null {
    return this.#access.anybody === null ? (this.#known(authorization)?.client.name ?? null) : null;
  }

  #known(authorization: string): Known | null {
    const lately = this.#lately.get(authorization);
    if (lately !== undefined && lately.client.rights !== null) return lately;
    const [, secret] = BEARER.exec(authorization) ?? [];
    const [, encoded] = BASIC.exec(authorization) ?? [];
    const [, name = null, password = null] =
      /^([^:]*):(.*)$/s.exec(Buffer.from(encoded ?? '', 'base64').toString()) ?? [];
    const client = this.#access.clientWith(secret ?? password ?? '', name === '' ? null : name);
    if (client === null) return null;
    if (this.#lately.size >= MOST_KEPT) this.#lately.clear();
    const known = { client, isBasic: secret === undefined };
    this.#lately.set(authorization, known);
    return known;
  }
}

function unknown(isMissing: boolean): HttpProblem {
  const what = isMissing ? 'this node asks for a token' : 'this node does not know that token';
  return new HttpProblem('token-needed', `${what}: send "Authorization: Bearer TOKEN"; nothing was changed`, {
    headers: { 'WWW-Authenticate': CHALLENGE },
  });
}

function forbidden(reason: string): HttpProblem {
  return new HttpProblem('not-allowed', `${reason}; nothing was changed`);
}

const VERBS = { read: 'read', add: 'change' };

/** Throws an HttpProblem unless the client may do that with all counters whose names begin with `names`. */
export function demand(client: Client, right: 'read' | 'add', names: string): void {
  if (client.may(right, names)) return;
  const what = names === '' ? 'all counters' : quote(names);
  const beginnings = client.rights?.[right].map(quote).join(' or ') ?? '';
  const others = beginnings === '' ? '' : `, only what begins with ${beginnings}`;
  throw forbidden(`the token ${quote(client.name)} may not ${VERBS[right]} ${what}${others}`);
}

/** Paths that need no token: health, public documents, and `/peer/`, which nodes use among themselves. */
const FOR_ALL = /^\/(?:livez|readyz|openapi\.json|problems\/.*|peer\/.*)$/;
/** On these paths, the routes check the rights by the names of the counters. */
const OF_COUNTERS = /^\/counters?(?:\/|$)/;

/** Refuses requests without a valid token. Only administrators may change anything but counters, also on future routes. */
export function admit(authenticator: Authenticator): Middleware {
  return (ctx, next) => {
    const { path } = targetOf(ctx.url);
    if (FOR_ALL.test(path)) return next();
    const client = authenticator.clientFrom(ctx.req);
    if (!isRead(ctx.method) && !OF_COUNTERS.test(path) && client.rights?.admin !== true)
      throw forbidden(
        `this is for administrators, and the token ${quote(client.name)} is not an administrator's`,
      );
    return next();
  };
}
