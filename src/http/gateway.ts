/**
 * The forward-auth endpoint, which lets a gateway enforce a rate limit. See docs/gateways.md.
 *
 * Gateways build their request from the end user's, so the method, the rest of the path, the query and the standard
 * headers are untrusted, and are ignored. Everything that the operator decides is in the first path segment and in two
 * headers that the gateway overwrites. The response may reach the end user, so an error reveals nothing about the cluster.
 */
import { hash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import type { Middleware } from 'koa';
import type { CounterRequest, CounterResult } from '../api/execute.ts';
import { quote } from '../api/quote.ts';
import type { Client } from '../auth/access.ts';
import { type Answer, type Headers, problem, reasonPhrase, respond } from './answer.ts';
import { type Authenticator, demand } from './authenticator.ts';
import { answerOf, type RouteOptions } from './counter-routes.ts';
import { GATEWAY_PREFIX, isGatewayCheck, rejection, withoutHost } from './errors.ts';
import { addOperationOf } from './operations.ts';
import { invalid, only, parametersOf } from './parameters.ts';
import { decodeName } from './target.ts';

/** Passed on to the add operation. The other bounds are left out, because they could make a counter permanent. */
const LIMIT_PARAMETERS = ['limit', 'zone', 'anchor', 'rate', 'burst'];
const PARAMETERS = [...LIMIT_PARAMETERS, 'key', 'address', 'status', 'unavailable'];

/** How long an idle counter is kept. It also stays until its limits have reset. */
const EXPIRY = 'expire=1m';

/** The parsed Quorate-Limit header. */
interface Policy {
  /** The query of the add operation. */
  readonly query: string;
  /** The lowercase names of the headers that identify the end user. */
  readonly keyHeader: string | null;
  readonly addressHeader: string | null;
  readonly rejectionStatus: number;
  readonly failsOpen: boolean;
}

export function gateway({ api, authenticator }: RouteOptions): Middleware {
  const check = async (incoming: IncomingMessage): Promise<Answer> => {
    const client = clientOf(authenticator, incoming);
    const policy = policyOf(incoming);
    const counter = counterOf(incoming, policy);
    demand(client, 'add', counter);
    const add = addOperationOf(policy.query, '1', api.service);
    const request: CounterRequest = { type: 'operations', counter, operations: [add] };
    const result = await new Promise<CounterResult>((done) => client.limit(api)(request, done));
    return verdictOf(answerOf(request, result, api.service), policy);
  };
  return (ctx, next) =>
    isGatewayCheck(ctx.url) ? check(ctx.req).then((answer) => respond(ctx, answer)) : next();
}

/** A request's credentials for this node. In a gateway's request, the Authorization header is the end user's. */
export function authorizationOf({ url = '', headers }: IncomingMessage): string | undefined {
  return isGatewayCheck(url) ? `Bearer ${headers['quorate-token'] ?? ''}` : headers.authorization;
}

/** Never responds with 401, which a gateway would pass on as a request for the end user's password. */
function clientOf(authenticator: Authenticator, request: IncomingMessage): Client {
  const authorization = authorizationOf(request) ?? '';
  if (authenticator.requiresToken && authenticator.tokenIn(authorization) === null)
    throw rejection('not-allowed', 'the gateway must send a valid token in the Quorate-Token header');
  return authenticator.clientOf(authorization, false);
}

/** Requiring a custom header also prevents CSRF: a page needs a preflight to send one, and that preflight fails here. */
function policyOf({ headersDistinct }: IncomingMessage): Policy {
  const [text, ...others] = headersDistinct['quorate-limit'] ?? [];
  // Without "=", it is a bare limit like "100/1m", which would be reported as an unknown query parameter.
  if (text === undefined || !text.includes('=') || others.length > 0)
    throw invalid(
      'the gateway must send exactly one Quorate-Limit header, like "Quorate-Limit: limit=100/1m"',
    );
  const parameters = parametersOf(text, PARAMETERS);
  if (!parameters.has('limit') && !parameters.has('rate'))
    throw invalid('Quorate-Limit requires limit or rate, like limit=100/1m');
  const limits = new URLSearchParams([...parameters].filter(([name]) => LIMIT_PARAMETERS.includes(name)));
  return {
    query: `${limits}&${EXPIRY}`,
    keyHeader: headerNameOf(parameters, 'key'),
    addressHeader: headerNameOf(parameters, 'address'),
    rejectionStatus: Number(choiceOf(parameters, 'status', ['429', '403'])),
    failsOpen: choiceOf(parameters, 'unavailable', ['deny', 'allow']) === 'allow',
  };
}

function headerNameOf(parameters: URLSearchParams, name: string): string | null {
  const text = only(parameters, name);
  if (text === null || /^[\w-]+$/.test(text)) return text?.toLowerCase() ?? null;
  throw invalid(`${name} must be the name of a request header; got ${quote(text)}`);
}

/** The first of `choices` is the default. */
function choiceOf(parameters: URLSearchParams, name: string, choices: readonly [string, string]): string {
  const text = only(parameters, name) ?? choices[0];
  if (choices.includes(text)) return text;
  throw invalid(`${name} must be ${choices.join(' or ')}; got ${quote(text)}`);
}

/** The name in the path, followed by the end user's identity if the policy has one. */
function counterOf(request: IncomingMessage, policy: Policy): string {
  // Not `targetOf`, because the end user's URL may be longer than it allows.
  const [segment = ''] = withoutHost(request.url ?? '')
    .slice(GATEWAY_PREFIX.length)
    .split(/[/?]/, 1);
  const name = decodeName(segment);
  const identity = identityOf(request, policy);
  // Decoding the whole name checks its length.
  return identity === null ? name : decodeName(`${segment}/${identity}`);
}

function identityOf(
  { headersDistinct }: IncomingMessage,
  { keyHeader, addressHeader }: Policy,
): string | null {
  const field = (header: string) => headersDistinct[header]?.join(',') ?? '';
  if (keyHeader !== null && field(keyHeader) !== '') return digestOf(keyHeader, field(keyHeader));
  if (addressHeader !== null) return networkOf(addressHeader, field(addressHeader));
  return keyHeader === null ? null : 'anonymous';
}

/** 128 bits of SHA-256. Names appear in lists, logs and backups, so they must not contain a secret. */
function digestOf(header: string, key: string): string {
  // The application might use only one of several keys, and varying the others would evade the limit.
  if (key.includes(',')) throw invalid(`the ${header} header must have one value, without a comma`);
  return hash('sha256', Buffer.from(key, 'latin1')).slice(0, 32);
}

/** An IPv4 address, or the /64 of an IPv6 address, because one subscriber can use all addresses in it. */
function networkOf(header: string, addresses: string): string {
  // The gateway appends the last address of X-Forwarded-For. The end user can forge the others.
  const last = addresses.slice(addresses.lastIndexOf(',') + 1).trim();
  const address = last.replace(/^::ffff:(?=\d+\.)|%.*/gi, '');
  if (isIP(address) === 0) throw invalid(`the gateway must send the client's IP address in ${header}`);
  if (isIP(address) === 4) return address;
  const canonical = new URL(`http://[${address}]`).hostname.slice(1, -1);
  const [head = [], tail = []] = canonical.split('::').map((part) => part.match(/\w+/g) ?? []);
  const groups = [...head, ...Array(8 - head.length - tail.length).fill('0'), ...tail];
  return `${groups.slice(0, 4).join(':')}::/64`;
}

/** Translates the response to the addition for a gateway, which forwards the end user's request only after a 200. */
function verdictOf(answer: Answer, { rejectionStatus: status, failsOpen }: Policy): Answer {
  if (answer.status === 200) return answer;
  if (['quota-exceeded', 'out-of-bounds', 'contention'].includes(`${answer.json.code}`)) {
    const headers = pick(answer.headers, ['RateLimit', 'RateLimit-Policy', 'Retry-After']);
    const members = { status, title: reasonPhrase(status) };
    return { ...problem('rate-limited', 'rate limit exceeded', headers, members), status };
  }
  const outcome = answer.headers['Counter-Outcome'] === 'unknown' ? 'unknown' : 'not-counted';
  const headers = { 'Counter-Outcome': outcome };
  const closes = answer.closes === true;
  if (failsOpen) return { status: 200, headers, text: outcome, json: { outcome }, closes };
  const detail = 'the rate limit cannot be checked right now';
  return { ...problem('limit-unavailable', detail, { ...headers, 'Retry-After': '1' }), closes };
}

function pick(headers: Headers, names: readonly string[]): Headers {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => names.includes(name)));
}
