/** Who sends a request, by its Authorization field, and the answers to those who may not have what they ask for. */
import type { IncomingMessage } from 'node:http';
import type { Middleware } from 'koa';
import type { Access, Client } from '../api/access.ts';
import { quote } from '../api/quote.ts';
import { HttpProblem, isRead } from './errors.ts';
import { typeOf } from './problems.ts';
import { targetOf } from './target.ts';

interface Known {
  readonly client: Client;
  readonly isBasic: boolean;
}

const BEARER = /^Bearer +([^ ]+) *$/i;
const BASIC = /^Basic +([\w+/=-]+) *$/i;
/** Browsers ask a person for a name and a password if they find `Basic` first. */
const CHALLENGE = 'Basic realm="Quorate", charset="UTF-8", Bearer realm="Quorate"';
/** Fields that are kept, so that a token is hashed once and not for each request. */
const MOST_KEPT = 1_024;

export class Gate {
  readonly #access: Access;
  readonly #lately = new Map<string, Known>();

  constructor(access: Access) {
    this.#access = access;
  }

  /** Throws an HttpProblem if there is no such client. `reads`: the request changes nothing. */
  clientOf(authorization: string | undefined, reads: boolean): Client {
    const { anybody } = this.#access;
    if (anybody !== null) return anybody;
    const known = this.#known(authorization ?? '');
    if (known === null) throw unknown(!authorization);
    const { client, isBasic } = known;
    // Browsers send these by themselves, also with a request that a page from elsewhere has made up.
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
  return new HttpProblem(401, `${what}: send "Authorization: Bearer TOKEN"; nothing was changed`, {
    headers: { 'WWW-Authenticate': CHALLENGE },
    members: { type: typeOf('token-needed') },
  });
}

function forbidden(reason: string): HttpProblem {
  return new HttpProblem(403, `${reason}; nothing was changed`, { members: { type: typeOf('not-allowed') } });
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

/** Health, and texts that everybody can read elsewhere. What nodes ask each other under `/peer/` is no matter of tokens. */
const FOR_ALL = /^\/(?:livez|readyz|openapi\.json|problems\/.*|peer\/.*)$/;
/** The routes look at the names. */
const OF_COUNTERS = /^\/counters?(?:\/|$)/;

/** Lets no client pass without a token. Changes of anything but counters are for administrators, also those of routes to come. */
export function admit(gate: Gate): Middleware {
  return (ctx, next) => {
    const { path } = targetOf(ctx.url);
    if (FOR_ALL.test(path)) return next();
    const client = gate.clientFrom(ctx.req);
    if (!isRead(ctx.method) && !OF_COUNTERS.test(path) && client.rights?.admin !== true)
      throw forbidden(`this is for administrators, and the token ${quote(client.name)} is none of theirs`);
    return next();
  };
}
