/** Reads a gateway's request: the options in Quorate-Limit, and the counter of the end user. */

import { hash } from 'node:crypto';
import { MAX_OPERATION_DIGITS } from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import type { Add } from '../../../counter/ops/add.ts';
import { cached } from '../../../service/api/cache.ts';
import { CHECK_EXPIRY } from '../../../service/api/decision.ts';
import { type KeyName, requestIdError, requestKey } from '../../../service/api/keys.ts';
import { InvalidName, nameFromBytes } from '../../../service/api/names.ts';
import type { OverloadScope } from '../../../service/api/service.ts';
import { subscriberOf } from '../client-address.ts';
import { invalid } from '../errors.ts';
import { type Arguments, choice, type Parameter, parseQuery } from '../query.ts';
import type { Call, HeaderFields } from '../route.ts';
import { decodeName } from '../target.ts';
import { withoutTrailingSpace } from './keys.ts';
import { addOperationOf } from './operations.ts';
import { LIMIT_PARAMETERS } from './parameters.ts';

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

const COST: Parameter<bigint> = {
  name: 'cost',
  parse(text) {
    if (/^\d+$/.test(text) && text.length <= MAX_OPERATION_DIGITS) return BigInt(text);
    throw invalid(
      `cost must be a non-negative integer of at most ${MAX_OPERATION_DIGITS} digits; got ${quote(text)}`,
    );
  },
  description:
    'The amount to add, by default 1. A cost of 0 adds nothing, and is rejected if nothing remains, or if the last reported cost did not fit.',
  schema: { type: 'integer', minimum: 0 },
};

const REPORT = choice(
  'report',
  ['true', 'false'],
  'Set to `false` if the cost is charged before the work. Its rejection then leaves later checks of 0 alone.',
);

function idParameter(name: string, description: string): Parameter<string> {
  const parse = (text: string) => {
    const error = requestIdError(name, text);
    if (error === null) return text;
    throw invalid(error);
  };
  return { name, parse, description, schema: { type: 'string' } };
}

const REQUEST = idParameter(
  'request',
  'A unique ID that the gateway generates, so that a check counts once even if it is sent to several nodes. The end user must not be able to choose it.',
);
const HOLD = idParameter(
  'hold',
  'Like `request`, but places a hold with this ID for 60 seconds instead of adding, so that the caller can commit or void it. Requires a cost above 0.',
);

/** The parameters of Quorate-Limit. The other bounds are left out, because they could make a counter permanent. */
export const OPTIONS = [...LIMIT_PARAMETERS, KEY, ID, ADDRESS, COST, REPORT, REQUEST, HOLD, STATUS];

const NODE = choice(
  'node',
  ['404'],
  'The status if only this node is overloaded. nginx then tries another without marking it as down.',
);
const CLUSTER = choice(
  'cluster',
  ['529'],
  'The status if other nodes are overloaded too, so that the gateway must not retry.',
);

/** The parameters of Quorate-Overload. */
export const OVERLOAD_OPTIONS = [NODE, CLUSTER];

const parseOverload = cached((text) => {
  const options = parseQuery(withoutTrailingSpace(text), OVERLOAD_OPTIONS);
  return { node: Number(options.get(NODE) ?? 503), cluster: Number(options.get(CLUSTER) ?? 503) };
});

export interface GatewayRequest {
  /** Null if the end user's ID is not valid. */
  readonly counter: string | null;
  readonly add: Add;
  /** Null without a request ID. */
  readonly key: KeyName | null;
  /** The ID of the hold to place, or null to add. */
  readonly hold: string | null;
  readonly isUpfront: boolean;
  /** The status of a rejection. */
  readonly status: number;
  readonly overloadStatus: Readonly<Record<OverloadScope, number>>;
}

/** Throws if the request is invalid. */
export function gatewayRequestOf({
  app: { service },
  raw: { fields, segments },
  name,
}: Call): GatewayRequest {
  const { options, cost, key, hold } = optionsIn(limitHeaderOf(fields));
  const id = idOf(fields, options);
  const identity = id === '' ? identityOf(fields, options) : null;
  // Decoding the whole name checks its length.
  const prefix = identity === null ? name : decodeName(`${segments[0]}/${identity}`);
  const add = { ...addOperationOf(prefix, options, cost, service), expiry: CHECK_EXPIRY };
  const policy = service.policyOf(prefix);
  const counter = id === '' ? prefix : withId(prefix, id);
  const hasLimit = policy !== null || add.limits.length > 0 || service.shadowOf(prefix) !== null;
  // If another node has the policy, the check fails with a 503, which sends the gateway there.
  if (!hasLimit && service.billing.refusal(counter ?? prefix) === null)
    throw invalid('Quorate-Limit requires limit or rate, like limit=100/1m, unless the counter has a policy');
  // An ID that completes a more specific rule would let the end user choose a policy.
  const isValid = counter !== null && (id === '' || service.policyOf(counter) === policy);
  const status = Number(options.get(STATUS) ?? 429);
  return {
    counter: isValid ? counter : null,
    add,
    key,
    hold,
    isUpfront: options.get(REPORT) === 'false',
    status,
    overloadStatus: parseOverload(fields.valuesOf('quorate-overload').join('&')),
  };
}

const parseOptions = cached((text) => parseQuery(text, OPTIONS));

/** The values that differ between requests. They are replaced by a constant before the lookup, or they would flush the cache. */
const PER_REQUEST = /(?<=^|&)(cost|request|hold)=([^&]*)/g;

function optionsIn(header: string) {
  let [cost, hold] = [undefined as bigint | undefined, null as string | null];
  const options = parseOptions(
    header.replace(PER_REQUEST, (_, name: string, value: string) => {
      if (name === COST.name) cost = COST.parse(value, name);
      else if (name === HOLD.name) hold = HOLD.parse(value, name);
      else REQUEST.parse(value, name);
      return `${name}=1`;
    }),
  );
  cost ??= options.get(COST) ?? 1n;
  hold ??= options.get(HOLD);
  if (hold !== null && (cost === 0n || options.has(REQUEST)))
    throw invalid('hold cannot be combined with request or a cost of 0');
  // The key covers the whole header, because a gateway may check one request again with another cost or limit.
  return { options, cost, hold, key: options.has(REQUEST) ? requestKey(header) : null };
}

/** Requiring a custom header also prevents CSRF: a page needs a preflight to send one, and that preflight fails here. */
function limitHeaderOf(fields: HeaderFields): string {
  const [text, other] = fields.valuesOf('quorate-limit');
  // Without "=", it is a bare limit like "100/1m", which would be reported as an unknown query parameter.
  if (text?.includes('=') && other === undefined) return withoutTrailingSpace(text);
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

function networkOf(header: string, addresses: string): string {
  // The gateway appends the last address of X-Forwarded-For. The end user can forge the others.
  const last = addresses.slice(addresses.lastIndexOf(',') + 1).trim();
  const subscriber = subscriberOf(last);
  if (subscriber === null) throw invalid(`the gateway must send the client's IP address in ${header}`);
  return subscriber;
}
