/**
 * The forward-auth endpoint, which lets a gateway enforce a rate limit. See docs/gateways.md.
 *
 * Gateways build their request from the end user's, so the method, the rest of the path, the query and the standard
 * headers are untrusted, and are ignored. Everything that the operator decides is in the first path segment and in two
 * headers that the gateway overwrites. The response may reach the end user, so an error reveals nothing about the cluster.
 */

import { hash } from 'node:crypto';
import { isIP } from 'node:net';
import { decide } from '../../api/decision.ts';
import type { Result } from '../../api/execute.ts';
import { InvalidName, nameFromBytes } from '../../api/names.ts';
import { type Outcome, promisedOutcome } from '../../api/outcome.ts';
import type { Add } from '../../counter/ops/add.ts';
import { quote } from '../../observe/quote.ts';
import { authorize } from '../authenticator.ts';
import { cached } from '../cache.ts';
import { invalid } from '../errors.ts';
import { gatewayDocs } from '../openapi/gateway.ts';
import { type Arguments, choice, type Parameter, parseQuery } from '../query.ts';
import {
  type Headers,
  type HttpResponse,
  NO_HEADERS,
  problem,
  type Respond,
  reasonPhrase,
  withOutcome,
} from '../response.ts';
import type { Call, HeaderFields, Route } from '../route.ts';
import { decodeName } from '../target.ts';
import { withoutTrailingSpace } from './keys.ts';
import { type Applied, addOperationOf, addResponse, onlyReply, operationRequest } from './operations.ts';
import { EXPIRE, LIMIT_PARAMETERS } from './parameters.ts';
import { OVER_LIMIT } from './quotas.ts';
import { type NodeInfo, RETRY_AFTER } from './values.ts';

/** The name of a header that identifies the end user, in lowercase. */
function headerParameter(name: string, description: string): Parameter<string> {
  const parse = (text: string) => {
    if (/^[\w-]+$/.test(text)) return text.toLowerCase();
    throw invalid(`${name} must be the name of a request header; got ${quote(text)}`);
  };
  return { name, parse, description, schema: { type: 'string' } };
}

const KEY = headerParameter('key', 'One counter per value of this header, named after its hash.');
const ID = headerParameter(
  'id',
  'One counter per value of this header, which is appended to the name as it is. Cannot be combined with `key`.',
);
const ADDRESS = headerParameter(
  'address',
  'One counter per IPv4 address or IPv6 /64, taken from the end of this header. With `key` or `id`, it applies to requests without one.',
);
const STATUS = choice(
  'status',
  ['429', '403'],
  'Set to `403` to reject with that instead of 429, for nginx.',
);
const UNAVAILABLE = choice(
  'unavailable',
  ['deny', 'allow'],
  'Set to `allow` to respond with 200 instead of 503 if the limit cannot be checked.',
);

/** The parameters of Quorate-Limit. The other bounds are left out, because they could make a counter permanent. */
const OPTIONS = [...LIMIT_PARAMETERS, KEY, ID, ADDRESS, STATUS, UNAVAILABLE];

/** How long an idle counter is kept. It also stays until its limits have reset. */
const EXPIRY = { expire: '1m' };

export const gatewayRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/gateway/{name}',
    summary: 'Enforce a rate limit for a gateway',
    permission: 'add',
    scope: 'handler',
    isForwarded: true,
    lane: () => 'operation',
    docs: gatewayDocs(OPTIONS),
    serve: check,
  },
];

function check({ app, client, raw: { fields, segments }, name }: Call, done: Respond): void {
  const { service } = app;
  const options = optionsOf(fields);
  const id = idOf(fields, options);
  const identity = id === '' ? identityOf(fields, options) : null;
  // Decoding the whole name checks its length.
  const prefix = identity === null ? name : decodeName(`${segments[0]}/${identity}`);
  const add = addOperationOf(prefix, options, 1n, service);
  const policy = service.policyOf(prefix);
  if (policy === null && add.limits.length === 0)
    throw invalid('Quorate-Limit requires limit or rate, like limit=100/1m, unless the counter has a policy');
  const counter = id === '' ? prefix : withId(prefix, id);
  // An ID that completes a longer prefix would let the end user choose a policy.
  if (counter === null || (id !== '' && service.policyOf(counter) !== policy))
    return void done(denied('the ID is not valid', NO_HEADERS, options));
  authorize(client, 'add', counter);
  client.limit(app)(operationRequest(counter, add, null), (result) => {
    const reply = result.type === 'applied' ? onlyReply(result.replies) : null;
    const decision = reply?.type === 'applied' ? decisionOf(counter, service, add, reply, options) : null;
    done(decision ?? unchecked(result, promisedOutcome(result, false), options));
  });
}

const parseOptions = cached((text) => parseQuery(text, OPTIONS).withFields(EXPIRY, [EXPIRE], []));

/** Requiring a custom header also prevents CSRF: a page needs a preflight to send one, and that preflight fails here. */
function optionsOf(fields: HeaderFields): Arguments {
  const [text, other] = fields.valuesOf('quorate-limit');
  // Without "=", it is a bare limit like "100/1m", which would be reported as an unknown query parameter.
  if (text?.includes('=') && other === undefined) return parseOptions(text);
  throw invalid(
    'the gateway must send exactly one Quorate-Limit header, like "Quorate-Limit: limit=100/1m", or under a policy, "Quorate-Limit: status=429"',
  );
}

/** The end user's ID, with one character per byte. Empty if there is none. */
function idOf(fields: HeaderFields, options: Arguments): string {
  const header = options.get(ID);
  if (header === null) return '';
  if (options.has(KEY)) throw invalid('id and key cannot be combined');
  return withoutTrailingSpace(fields.valuesOf(header).join(','));
}

/** The counter of an ID, or null if the ID is not valid. */
function withId(name: string, id: string): string | null {
  // A comma joins several IDs, and a leading slash would reach the counters of the requests without one.
  if (id.includes(',') || id.startsWith('/')) return null;
  try {
    return nameFromBytes(Buffer.from(name).toString('latin1') + id);
  } catch (error) {
    if (error instanceof InvalidName) return null;
    throw error;
  }
}

/** Who sent a request that has no ID. Null if all end users share one counter. */
function identityOf(fields: HeaderFields, options: Arguments): string | null {
  const [keyHeader, addressHeader] = [options.get(KEY), options.get(ADDRESS)];
  if (keyHeader !== null) {
    const key = fields.valuesOf(keyHeader).join(',');
    if (key !== '') return digestOf(keyHeader, key);
  }
  if (addressHeader !== null) return networkOf(addressHeader, fields.valuesOf(addressHeader).join(','));
  return keyHeader === null && !options.has(ID) ? null : 'anonymous';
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

/** Null if the addition failed for a reason that is not the end user's. */
function decisionOf(
  counter: string,
  node: NodeInfo,
  add: Add,
  reply: Applied,
  options: Arguments,
): HttpResponse | null {
  const { result, resolved } = reply;
  const decision = decide(add, reply, node.clusterVersion);
  if (decision.type === 'failed') return null;
  if (decision.type === 'no plan') return denied('no plan allows this request', NO_HEADERS, options);
  if (decision.type === 'over limit') {
    if (result.type !== 'counted') return denied(EXCEEDED, decision.headers, options);
    return withOutcome(denied(EXCEEDED, { ...decision.headers, ...OVER_LIMIT }, options), 'counted');
  }
  const shown =
    resolved && decision.type === 'shadow' ? { ...reply, resolved: { ...resolved, limits: [] } } : reply;
  return withOutcome(addResponse(counter, node, add, shown), 'counted');
}

const EXCEEDED = 'rate limit exceeded';

function denied(detail: string, headers: Headers, options: Arguments): HttpResponse {
  const status = Number(options.get(STATUS) ?? 429);
  return {
    ...problem('rate-limited', detail, headers, { status, title: reasonPhrase(status) }),
    status,
  };
}

/** The limit could not be checked. A gateway forwards the end user's request only after a 200. */
function unchecked(result: Result<'operations'>, promised: Outcome, options: Arguments): HttpResponse {
  const outcome = promised === 'refused' ? 'not-counted' : promised;
  const closes = result.type === 'unavailable' && result.isIsolated;
  if (options.get(UNAVAILABLE) === 'allow')
    return { status: 200, headers: {}, text: outcome, json: { outcome }, outcome, closes };
  const detail = 'the rate limit cannot be checked right now';
  return { ...problem('limit-unavailable', detail, { 'Retry-After': RETRY_AFTER }), outcome, closes };
}
