/** Parts of the OpenAPI document that several operations use: headers, schemas and common answers. */

import { ERROR_HEADER, ERRORS, type ErrorCode, problemType } from '../../error-codes.ts';
import {
  MAX_HEADER_BYTES,
  MAX_INCREMENT_BODY,
  MAX_NAME_BYTES,
  MAX_URL_BYTES,
  REQUEST_TIMEOUT_MS,
} from '../../limits.ts';
import { problem } from '../answer.ts';

type Json = Readonly<Record<string, unknown>>;

export const TEXT = { type: 'string' };
const INTEGER = { type: 'string', pattern: '^-?[0-9]+$' };
export const NAME = { type: 'string', minLength: 1, maxLength: MAX_NAME_BYTES };

const CODES = Object.keys(ERRORS) as ErrorCode[];

const HEADERS = {
  [ERROR_HEADER]: {
    description: 'The stable error code. Match on it, not on the message.',
    schema: { enum: CODES },
  },
  'Counter-Outcome': {
    description: `What became of the change.

- \`counted\`: a majority has it.
- \`recorded\`: this node has it, and it counts when a majority can be reached.
- \`refused\`: a bound left no room. Nothing was changed.
- \`not-counted\`: nothing was changed.
- \`unknown\`: it counts once or not at all.`,
    schema: { enum: ['counted', 'recorded', 'refused', 'not-counted', 'unknown'] },
  },
  'Counter-Slot': {
    description: 'How many states the counter has had; 0 if none.',
    schema: { type: 'integer', minimum: 0 },
  },
  'Counter-Consistency': {
    description: '`linearizable`: from a majority. `local`: as this node knows it, possibly stale.',
    schema: { enum: ['linearizable', 'local'] },
  },
  'Counter-Node': {
    description: 'The address of the node that answered. It is missing before the node has a config.',
    schema: TEXT,
    example: '10.0.0.1',
  },
  'Counter-Stale': {
    description: 'The node has no majority, so it learns of no changes. Another node may have a newer value.',
    schema: { const: 'true' },
    example: 'true',
  },
  'Counter-Unreachable': {
    description: 'The nodes that did not answer a consistent read.',
    schema: TEXT,
    example: '10.0.0.2, 10.0.0.3',
  },
  'Counter-Applied': {
    description: 'With `saturate`: by how much the value has changed.',
    schema: INTEGER,
    example: '5',
  },
  'Counter-TTL-Ms': {
    description:
      'Milliseconds until the counter expires. Absent if it has no TTL, and for an increment without parameters or an idempotency key.',
    schema: { type: 'integer', minimum: 0 },
    example: 59_874,
  },
  'Counter-Exists': {
    description: 'Sent only if the counter does not exist or, for `DELETE`, did not exist.',
    schema: { const: 'false' },
  },
  'Retry-After': {
    description: 'Seconds after which a repeat can succeed.',
    schema: { type: 'integer', minimum: 1 },
  },
  'RateLimit-Policy': {
    description: 'With `window` or `limit`: each quota `q` and its window `w` in seconds.',
    schema: TEXT,
    example: '"1m";q=100;w=60',
  },
  RateLimit: {
    description:
      'With `window` or `limit`: what remains of each quota (`r`), and for how many seconds (`t`).',
    schema: TEXT,
    example: '"1m";r=99;t=60',
  },
  'WWW-Authenticate': {
    description: 'How a client can show a token.',
    schema: TEXT,
    example: 'Basic realm="Quorate", charset="UTF-8", Bearer realm="Quorate"',
  },
  Link: {
    description: 'The next page. It is missing on the last one.',
    schema: { type: 'string', pattern: '^<[^>]+>; rel="next"$' },
    example: '</counters?prefix=shop%2F&after=shop%2Fpears&limit=2>; rel="next"',
  },
};

type HeaderName = keyof typeof HEADERS;

/** A question mark after a name: some of these answers do not have the header. */
export type Header = HeaderName | `${HeaderName}?`;

function headersOf(names: readonly Header[]): Json {
  return Object.fromEntries(
    names.map((written) => {
      const name = written.replace('?', '') as HeaderName;
      return [name, { ...HEADERS[name], required: name === written }];
    }),
  );
}

interface Told {
  readonly headers?: readonly Header[];
  /** Examples of both forms. */
  readonly text: string;
  readonly json: unknown;
  readonly schema: Json;
  /** Media types beside text and JSON. */
  readonly more?: Json;
}

/** An answer as text, or as JSON if the client prefers that. */
export function answer(description: string, { headers = [], text, json, schema, more = {} }: Told): Json {
  return {
    description,
    headers: headersOf(headers),
    content: {
      'text/plain': { schema: TEXT, example: text },
      'application/json': { schema, example: json },
      ...more,
    },
  };
}

interface Refused {
  readonly headers?: readonly Header[];
  /** Fields of the example beside those of RFC 9457. */
  readonly fields?: Json;
}

/** An answer that says why the request was not served. `detail` is an example. */
export function refused(
  code: ErrorCode,
  description: string,
  detail: string,
  { headers = [], fields = {} }: Refused = {},
): Json {
  const { text, json } = problem(code, detail);
  return {
    description,
    headers: headersOf([ERROR_HEADER, ...headers]),
    content: {
      'text/plain': { schema: TEXT, example: text },
      'application/problem+json': { schema: schema('Problem'), example: { ...json, ...fields } },
    },
  };
}

export function object(properties: Json, optional: Json = {}): Json {
  return { type: 'object', required: Object.keys(properties), properties: { ...properties, ...optional } };
}

const COUNTER = { name: NAME, value: INTEGER };
const SLOT = { type: 'integer', minimum: 0 };
const PROBLEM = {
  type: {
    description: 'The paths are those of `GET /problems/{name}`.',
    enum: CODES.map(problemType),
  },
  code: HEADERS[ERROR_HEADER].schema,
  title: TEXT,
  status: { type: 'integer' },
  detail: { type: 'string', description: 'What is wrong, for a person.' },
};
const TIME = { type: 'string', format: 'date-time', description: 'Cluster time at the node.' };
const NODE = { address: TEXT, id: TEXT };

/** Fields of a schema. */
export const CONFIG = {
  actors: { type: 'array', items: TEXT, description: 'As `POST /config` takes them.' },
  epoch: { type: 'integer', minimum: 0, description: 'How many lists were in force; 0 before the first.' },
  nodes: {
    type: 'array',
    items: object(
      {
        ...NODE,
        carriedOver: {
          type: 'number',
          minimum: 0,
          maximum: 1,
          description: 'The share of the counters that the node holds since the last change.',
        },
      },
      {
        reachableSince: { type: 'string', format: 'date-time' },
        unreachableSince: { type: 'string', format: 'date-time' },
        redis: { type: 'string', description: 'Where it serves clients of Redis.' },
      },
    ),
  },
  leavers: {
    type: 'array',
    description: 'Removed nodes.',
    items: object({
      ...NODE,
      drained: { type: 'boolean', description: 'Whether all increments of the node are counted.' },
    }),
  },
};

export const SCHEMAS = {
  Integer: { ...INTEGER, description: 'A string, since it can be larger than a JSON number.' },
  Counter: object(COUNTER),
  Value: object({ ...COUNTER, slot: SLOT }, { applied: INTEGER }),
  Problem: {
    ...object(PROBLEM, {
      ...COUNTER,
      min: INTEGER,
      max: INTEGER,
      time: TIME,
      rejectedBy: TEXT,
      counters: { type: 'array' },
    }),
    description:
      'RFC 9457. A refusal by a bound also has the value and the bounds. A failed import has the outcome of each counter.',
  },
  /** The outcome of one line of `POST /counters`. */
  Line: object(
    { name: NAME, outcome: HEADERS['Counter-Outcome'].schema },
    { value: INTEGER, slot: SLOT, applied: INTEGER, ...PROBLEM, time: TIME },
  ),
  Config: object(CONFIG),
};

export function schema(name: keyof typeof SCHEMAS): Json {
  return { $ref: `#/components/schemas/${name}` };
}

/** Refusals that come before a route sees the request. Only some of them tell the outcome of a change. */
const EARLY = { headers: ['Counter-Outcome?'] } as const;

export const RESPONSES = {
  NoToken: refused(
    'token-needed',
    'The node was started with `--tokens`, and knows no token like that of the request. Nothing was changed.',
    'this node asks for a token: send "Authorization: Bearer TOKEN"; nothing was changed',
    { headers: ['Counter-Outcome?', 'WWW-Authenticate'] },
  ),
  NoRight: refused(
    'not-allowed',
    'The token has no right to this, or a web page sent it from an origin or host name that is not allowed. Nothing was changed.',
    'the token "shop" may not read "pears", only what begins with "shop/"; nothing was changed',
    EARLY,
  ),
  Late: refused(
    'request-timeout',
    `The head or the body took longer than ${REQUEST_TIMEOUT_MS / 1_000} seconds. Nothing was changed.`,
    'the request did not arrive in time',
    EARLY,
  ),
  BodyTooLong: refused(
    'body-too-large',
    'The body is too long. Nothing was changed.',
    `the body may have at most ${MAX_INCREMENT_BODY} bytes`,
    EARLY,
  ),
  PathTooLong: refused(
    'uri-too-long',
    `The path and query have more than ${MAX_URL_BYTES} bytes, or a name has more than ${MAX_NAME_BYTES}. Nothing was changed.`,
    `a counter's name may have at most ${MAX_NAME_BYTES} bytes; this one has 600`,
    EARLY,
  ),
  Compressed: refused(
    'unsupported-encoding',
    'The body is compressed. Nothing was changed.',
    'a body must not be compressed; send it without Content-Encoding',
    EARLY,
  ),
  Expectation: refused(
    'expectation-failed',
    'The request has an `Expect` header other than `100-continue`. Nothing was changed.',
    'the only expectation that is met is 100-continue',
    EARLY,
  ),
  HeadTooLong: refused(
    'headers-too-large',
    `The head has more than ${MAX_HEADER_BYTES} bytes. Nothing was changed.`,
    `the head of a request may have at most ${MAX_HEADER_BYTES} bytes`,
    EARLY,
  ),
  Bug: refused(
    'internal-error',
    'A bug: please report it. Nothing was changed.',
    'internal error; nothing was changed',
  ),
};

function response(name: keyof typeof RESPONSES): Json {
  return { $ref: `#/components/responses/${name}` };
}

/** Each request can be answered with these. */
export const ALWAYS = {
  408: response('Late'),
  414: response('PathTooLong'),
  417: response('Expectation'),
  431: response('HeadTooLong'),
};
export const BUG = { 500: response('Bug') };
/** The answers of a route that needs any token. */
export const WITH_TOKEN = { ...ALWAYS, 401: response('NoToken') };
/** The answers of a route that needs a token with a right. */
export const WITH_RIGHT = { ...WITH_TOKEN, 403: response('NoRight') };
export const WITH_BODY = { ...WITH_RIGHT, 413: response('BodyTooLong'), 415: response('Compressed') };
export const READ = { ...WITH_RIGHT, ...BUG };
