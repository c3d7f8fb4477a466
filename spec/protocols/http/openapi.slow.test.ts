/** Checks the OpenAPI document against real responses, in both directions. */

import { registerSchema, validate } from '@hyperjump/json-schema/openapi-3-1';
import test, { type ExecutionContext } from 'ava';
import { ERRORS } from '../../../src/base/error-codes.ts';
import {
  MAX_HEADER_BYTES,
  MAX_IMPORT_BODY,
  MAX_URL_BYTES,
  REQUEST_TIMEOUT_MS,
} from '../../../src/base/limits.ts';
import { FIRST_CURSOR } from '../../../src/consensus/sync/changes.ts';
import type { KeyError } from '../../../src/counter/entries/keys.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { type Rejection, rejected } from '../../../src/counter/result.ts';
import { zero } from '../../../src/counter/state/state.ts';
import { DOCUMENT } from '../../../src/protocols/http/openapi/document.ts';
import { ROUTES } from '../../../src/protocols/http/routes/table.ts';
import type { Result } from '../../../src/service/api/execute.ts';
import { encodeCursor } from '../../../src/service/api/feed-cursor.ts';
import { NO_TOKENS } from '../../../src/service/auth/access.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { RESPONSE } from '../../app/cli/backups.ts';
import { plain, responding, type TestServiceOptions } from '../../app/node/test-service.ts';
import { START_TIME } from '../../fake-clock.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { type Ask, ask, exported, keyError, type Reply, serve } from './harness.ts';

type Json = ReturnType<typeof JSON.parse>;

const OPENAPI = 'https://spec.openapis.org/oas/3.1';
const URI = 'https://quorate.test/openapi';

/** The document as clients see it, except that objects may not have undocumented properties. */
const document: Json = JSON.parse(JSON.stringify(DOCUMENT), (_, value) =>
  value?.type === 'object' && value.properties !== undefined
    ? { ...value, additionalProperties: false }
    : value,
);
registerSchema(document, URI, `${OPENAPI}/dialect/base`);

interface Operation {
  /** Like `GET /counter/{name}`. */
  readonly title: string;
  readonly method: string;
  readonly path: string;
  readonly parameters: readonly Json[];
  readonly json: Json;
}

const operations: readonly Operation[] = Object.entries<Json>(document.paths).flatMap(
  ([path, { parameters: shared = [], ...methods }]) =>
    Object.entries<Json>(methods).map(([name, json]) => {
      const method = name.toUpperCase();
      const parameters = [...shared, ...(json.parameters ?? [])];
      return { title: `${method} ${path}`, method, path, parameters, json };
    }),
);

/** Asserts that `value` matches the schema at the given path in the document. */
async function checkSchema(t: ExecutionContext, location: readonly string[], value: Json, what: string) {
  const pointer = location.map((key) => encodeURIComponent(key.replaceAll('~', '~0').replaceAll('/', '~1')));
  const result = await validate(`${URI}#/${pointer.join('/')}`, value, 'BASIC');
  t.true(result.valid, `${what}: ${JSON.stringify(value)} ${JSON.stringify(result)}`);
}

test('the document is valid OpenAPI 3.1 and is served unchanged', async (t) => {
  const { port } = await serve(t);
  const { headers, text } = await ask(port, 'GET', '/openapi.json');
  t.is(headers['content-type'], 'application/json');
  t.deepEqual(JSON.parse(text), JSON.parse(JSON.stringify(DOCUMENT)));
  const result = await validate(`${OPENAPI}/schema-base`, JSON.parse(text), 'BASIC');
  t.true(result.valid, JSON.stringify(result));
  const ids = operations.map(({ json }) => json.operationId);
  t.is(new Set(ids).size, ids.length);
});

test('each example matches its schema', async (t) => {
  let count = 0;
  const visit = async (value: Json, location: readonly string[]): Promise<void> => {
    if (typeof value !== 'object' || value === null) return;
    if (value.schema !== undefined && value.example !== undefined) {
      count += 1;
      await checkSchema(t, [...location, 'schema'], value.example, location.join(' '));
    }
    for (const [key, child] of Object.entries(value)) await visit(child, [...location, key]);
  };
  await visit(document, []);
  t.true(count > 100);
});

test('the error for an unknown parameter lists the documented ones', async (t) => {
  const { port } = await serve(t);
  for (const [title, path] of [
    ['POST /counter/{name}', '/counter/c'],
    ['PUT /counter/{name}/holds/{id}', '/counter/c/holds/h'],
    ['GET /counter/{name}/quota', '/counter/c/quota'],
    ['GET /counters', '/counters'],
  ] as const) {
    const { parameters = [], method = '' } = operations.find((one) => one.title === title) ?? {};
    const names = parameters.flatMap((parameter) => (parameter.in === 'query' ? [parameter.name] : []));
    const { text } = await ask(port, method, `${path}?unknown=1`, method === 'GET' ? {} : { body: '1' });
    t.is(/; expected ([^;\n"]*)/.exec(text)?.[1], names.join(', '));
  }
});

test('each error code has a description at /problems/CODE', async (t) => {
  const { port } = await serve(t);
  for (const [name, { description: text }] of Object.entries(ERRORS))
    t.like(await ask(port, 'GET', `/problems/${name}`), { status: 200, text: `${text}\n` });
});

interface Sent extends Ask {
  /** Overrides the path from the document. */
  readonly path?: string;
  readonly query?: string;
  readonly service?: TestServiceOptions;
  readonly authenticator?: Authenticator;
  /** Requests to send first, each with a method, a path and a body. */
  readonly after?: readonly (readonly [string, string, string])[];
}

/** A service that responds to every request with `result`. */
function answering(result: Result): Sent {
  return { service: { intercept: responding(() => result) } };
}

const UNAVAILABLE = { type: 'unavailable', reason: 'no majority' } as const;
const KEY = { 'Idempotency-Key': 'order-1234' };

function keyed(error: KeyError): Sent {
  return {
    ...answering(keyError(error)),
    headers: KEY,
  };
}

const LOST_KEYS = [keyed('superseded'), keyed('too old')];

const EVENTS: Sent = {
  headers: { Accept: 'text/event-stream' },
  service: {
    watch(_name, watcher) {
      setImmediate(watcher, UNAVAILABLE);
      watcher({ type: 'read', state: zero, slot: null, time: 0, unresponsive: [] });
      return () => {};
    },
  },
};
const NO_STREAM: Sent = { ...EVENTS, ...answering(UNAVAILABLE) };
const CHANGES = [
  { path: '/counter/%zz' },
  keyed('reused'),
  keyed('too many keys'),
  answering(UNAVAILABLE),
  ...LOST_KEYS,
];
const READS = [{ path: '/counter/%zz' }, answering(UNAVAILABLE), EVENTS, NO_STREAM];

const VALUES = [
  ['a', 1n],
  ['b', -1n],
] as const;

const HOLD = '/counter/apples/holds/job-7';
const PLACE = ['PUT', `${HOLD}?max=5`, '5'] as const;
const COMMITTED: Sent = { after: [PLACE, ['POST', `${HOLD}/commit`, '4']] };
const VOIDED: Sent = { after: [PLACE, ['DELETE', HOLD, '']] };
const HOLD_READS: readonly Sent[] = [
  { after: [] },
  COMMITTED,
  VOIDED,
  { after: [['DELETE', HOLD, '']] },
  answering(UNAVAILABLE),
  answering({ type: 'unknown' }),
];
const HOLD_WRITES = [...HOLD_READS, { query: 'ttl=1ms' }, keyed('too many keys')];
/** A DELETE takes no body, but it reads it to check that. */
const NO_BODY: readonly Sent[] = [
  { body: '1'.repeat(MAX_IMPORT_BODY + 1), headers: { 'Content-Length': MAX_IMPORT_BODY + 1 } },
  { headers: { 'Content-Encoding': 'gzip' } },
];

const POLICIES = parsePolicies(`policies:
  api:
    prefix: "api:"
    expire: never
    plans: { pro: { max: 99, limit: 9/month, zone: Asia/Tokyo, rate: 9/1s, history: 2, warn: 50% } }
  soft: { prefix: "soft:", expire: 1h, mode: soft, limit: [0/day, 1/month], warn: 50% }
  metered: { prefix: "metered:", expire: 1h, limit: unlimited/month }
`);
const PLAN: Sent = { path: '/counter/api:acme/plan' };
const PLAN_ERRORS = [{ path: '/counter/apples/plan' }, answering(UNAVAILABLE)];
const PLAN_WRITES = [...PLAN_ERRORS, keyed('reused'), ...LOST_KEYS, answering({ type: 'unknown' })];

const OVERRIDE: Sent = { path: '/counter/api:acme/overrides/launch' };
const OVERRIDE_WRITES = [{ path: '/counter/apples/overrides/launch' }, ...PLAN_WRITES.slice(1)];

const GRANT = '/counter/api:acme/credits/pi_123';
const GRANTED: Sent = { after: [['PUT', GRANT, '5']] };
const GRANT_WRITES = [
  GRANTED,
  keyed('too many keys'),
  answering(UNAVAILABLE),
  answering({ type: 'unknown' }),
];

/** A request for a counter under each policy, whose name replaces the asterisk. */
function underPolicies(path: string, sent: Sent = {}): Sent[] {
  return ['api:a', 'soft:a', 'metered:a'].map((name) => ({
    path: path.replace('*', name),
    query: '',
    ...sent,
  }));
}

/** What a route's example needs besides its required parameters. */
const EXAMPLES: Readonly<Record<string, Sent>> = {
  'PUT /counter/{name}/overrides/{id}': OVERRIDE,
  'DELETE /counter/{name}/overrides/{id}': OVERRIDE,
  'GET /counter/{name}/activity': { path: '/counter/api:acme/activity' },
  'PUT /counter/{name}/plan': PLAN,
  'GET /counter/{name}/plan': PLAN,
  'DELETE /counter/{name}/plan': PLAN,
  'PUT /counter/{name}/credits/{id}': { path: GRANT },
  'DELETE /counter/{name}/credits/{id}': { path: GRANT },
  'GET /counter/{name}/credits': { path: '/counter/api:acme/credits' },
  'GET /counter/{name}/quota': { query: 'max=9' },
  'DELETE /counters': { query: 'prefix=shop/' },
  'GET /counter/{name}/holds/{id}': { after: [PLACE] },
  'DELETE /counter/{name}/holds/{id}': { after: [PLACE] },
  'POST /counter/{name}/holds/{id}/commit': { after: [PLACE] },
  'POST /counter/{name}/holds/{id}/extend': { after: [PLACE] },
  'POST /counter/{name}/holds/{id}/resize': { after: [PLACE], query: 'revision=1' },
};

const allOf = (bounds: object) => JSON.stringify({ counters: [{ name: 'a', amount: 1, ...bounds }] });

function rejecting(type: Rejection): Result {
  const position = { number: { incarnation: 1, sequence: 1 }, position: 0 };
  return {
    type: 'applied',
    replies: [{ type: 'applied', result: rejected(type, plain(1n)), slot: null, time: 0, ...position }],
  };
}

/** Requests to send in addition to the document's examples and the `DAMAGED` ones. */
const REQUESTS: Readonly<Record<string, readonly Sent[]>> = {
  'POST /counters/batch': [{ headers: { Origin: 'https://other.example' } }],
  'PUT /counter/{name}/overrides/{id}': OVERRIDE_WRITES,
  'DELETE /counter/{name}/overrides/{id}': [...OVERRIDE_WRITES, ...NO_BODY],
  'GET /counter/{name}/activity': [GRANTED, answering(UNAVAILABLE)],
  'PUT /counter/{name}/plan': PLAN_WRITES,
  'GET /counter/{name}/plan': PLAN_ERRORS,
  'DELETE /counter/{name}/plan': [...PLAN_WRITES, ...NO_BODY],
  'PUT /counter/{name}/credits/{id}': [
    ...GRANT_WRITES,
    { ...GRANTED, body: '6' },
    { query: 'expires=2020-01-01' },
    ...['apples', 'soft:a'].map((name) => ({ path: `/counter/${name}/credits/g` })),
  ],
  'DELETE /counter/{name}/credits/{id}': [...GRANT_WRITES, ...NO_BODY],
  'GET /counter/{name}/credits': [GRANTED, answering(UNAVAILABLE)],
  'POST /counter/{name}': [
    ...underPolicies('/counter/*'),
    { path: '/counter/api:a', query: 'window=1s' },
    ...CHANGES,
    { body: 'x' },
    { query: 'max=2&saturate' },
    { query: 'max=2' },
    { query: 'limit=2/1s' },
    { query: 'max=10', after: [PLACE] },
    answering({ type: 'recorded' }),
    answering({ type: 'unknown' }),
  ],
  'PUT /counter/{name}': [...CHANGES, { query: 'ifeq=-1' }, { body: 'x' }, answering({ type: 'unknown' })],
  'DELETE /counter/{name}': [...NO_BODY, ...CHANGES, answering({ type: 'unknown' })],
  'GET /counter/{name}': [...READS, { after: [PLACE] }],
  'GET /counter/{name}/value': [...READS, { path: '/counter/%zz/value' }],
  'GET /counter/{name}/available': [...READS, { after: [PLACE] }],
  'GET /counter/{name}/holds': [
    { query: 'after=job-7' },
    { query: 'limit=1', after: [PLACE, ['PUT', `${HOLD}b`, '1']] },
    answering(UNAVAILABLE),
  ],
  'GET /counter/{name}/consistent_value': [
    { query: 'nodes=some' },
    answering(UNAVAILABLE),
    answering({ type: 'read', state: zero, slot: null, time: 0, unresponsive: ['10.0.0.2'] }),
  ],
  'GET /counter/{name}/usage': [
    { path: '/counter/%zz/usage' },
    { after: [['POST', '/counter/apples?limit=9/day', '1']] },
    answering(UNAVAILABLE),
  ],
  'GET /usage': [
    { query: 'format=csv' },
    { query: 'at=noon' },
    { query: 'prefix=none&ended=2020-01-01..2020-02-01' },
    answering(UNAVAILABLE),
  ],
  'GET /counter/{name}/quota': [
    ...underPolicies('/counter/*/quota'),
    { query: '' },
    { query: 'limit=9/1m', after: [PLACE] },
    answering(UNAVAILABLE),
  ],
  'PUT /counter/{name}/holds/{id}': [
    ...underPolicies('/counter/*/holds/h'),
    ...HOLD_WRITES,
    { after: [PLACE] },
    { after: [PLACE], body: '4' },
    { query: 'max=2' },
    { query: 'limit=2/day' },
  ],
  'GET /counter/{name}/holds/{id}': [...HOLD_READS, { path: `${HOLD}%zz` }],
  'DELETE /counter/{name}/holds/{id}': [...HOLD_WRITES, ...NO_BODY],
  'POST /counter/{name}/holds/{id}/commit': [...HOLD_WRITES, { body: '6' }],
  'POST /counter/{name}/holds/{id}/extend': HOLD_WRITES,
  'POST /counter/{name}/holds/{id}/resize': [...HOLD_WRITES, { body: '6' }, { body: '-1' }],
  'POST /counters': [
    ...['all', 'all&hold=cart&ttl=5s'].flatMap((query) => [
      { query, body: allOf({}) },
      { query, body: allOf({ name: 'soft:a' }) },
      { query, body: allOf({ max: 0 }) },
      { query, body: allOf({ limit: '0/day' }) },
      ...[UNAVAILABLE, { type: 'unknown' } as const, rejecting('hold mismatch')].map((outcome) => ({
        ...answering(outcome),
        query,
        body: allOf({}),
      })),
    ]),
    { body: 'x' },
    { body: allOf({ min: 0, max: 0 }) },
    { body: allOf({}), ...answering({ type: 'recorded' }) },
    answering(UNAVAILABLE),
    answering({ type: 'recorded' }),
    answering({ type: 'unknown' }),
    ...LOST_KEYS,
  ],
  'GET /gateway/{name}': [
    ...underPolicies('/gateway/*', { headers: { 'Quorate-Limit': 'status=429' } }),
    ...['limit=0/1m', 'limit=0/1m&status=403', 'limit=1/1m&cost=0', 'limit=9/1m&cost=2&request=r1'].map(
      (policy) => ({ headers: { 'Quorate-Limit': policy } }),
    ),
    { ...answering({ type: 'unknown' }), headers: { 'Quorate-Limit': 'limit=1/1m' } },
    { path: `/gateway/${'n'.repeat(MAX_URL_BYTES)}`, headers: { 'Quorate-Limit': 'limit=1/1m' } },
    { service: { intercept: () => fail() }, headers: { 'Quorate-Limit': 'limit=1/1m' } },
  ],
  'GET /counters': [
    { query: 'order=desc', after: [['POST', '/counter/a', '1']] },
    { query: 'limit=0' },
    { service: { list: () => UNAVAILABLE } },
    {
      query: 'limit=1',
      service: {
        list: () => ({
          type: 'page',
          values: VALUES.map(([name, total]) => [name, plain(total)]),
          records: [],
          next: null,
        }),
      },
    },
  ],
  'DELETE /counters': [
    ...NO_BODY,
    { service: { list: () => UNAVAILABLE } },
    ...[keyError('reused'), { type: 'unknown' } as const].map((result) => ({
      after: [['POST', '/counter/shop%2Fa', '1']] as const,
      service: { intercept: responding(({ request }) => (request.type === 'operations' ? result : null)) },
    })),
  ],
  'GET /counters/sum': [
    { query: 'paged', headers: { Accept: 'application/json' } },
    { query: 'limit=0' },
    { service: { list: () => UNAVAILABLE } },
  ],
  'GET /changes': [
    { after: [['PUT', '/counter/c?ttl=1h', '1']] },
    { query: 'prefix=nowhere&used=80' },
    { query: `after=${encodeCursor({ cursor: FIRST_CURSOR, founders: ['another'], prefix: '' })}` },
    { service: { openFeed: async () => UNAVAILABLE } },
  ],
  'GET /plans': [{ service: { list: () => UNAVAILABLE } }],
  'GET /export': [
    { query: 'limit=0' },
    answering(UNAVAILABLE),
    answering(exported([], { unresponsive: ['10.0.0.2'] })),
  ],
  'POST /import': [
    { body: '{}' },
    { body: JSON.stringify({ entries: [RESPONSE] }) },
    { body: JSON.stringify({ backup: 'a'.repeat(64), complete: true }) },
    answering(UNAVAILABLE),
    answering({ type: 'unknown' }),
  ],
  'POST /load': [
    ...[{ amount: 0.5 }, { ttl: '1h' }, { name: 'apples', plan: 'pro' }, { amount: 100, plan: 'pro' }].map(
      (row) => ({
        body: JSON.stringify({ id: 'a', mode: 'add', rows: [{ name: 'api:acme', amount: 1, ...row }] }),
      }),
    ),
    answering(keyError('too old')),
    {
      ...answering(keyError('reused')),
      body: JSON.stringify({ id: 'a', mode: 'add', source: 'file', rows: [{ name: 'a', amount: 1 }] }),
    },
    answering(keyError('too many keys')),
    answering(UNAVAILABLE),
    answering({ type: 'unknown' }),
  ],
  'POST /config': [
    { body: '{}' },
    { service: { configure: async () => UNAVAILABLE } },
    ...(['changing', 'conflict', 'unconfirmed', 'undecided', 'unidentified'] as const).map((type) => ({
      service: { configure: async () => ({ type, reason: 'as it is' }) },
    })),
  ],
  'PUT /leader': [
    { body: '{}' },
    { service: { moveLeader: async () => UNAVAILABLE } },
    ...(['conflict', 'undecided'] as const).map((type) => ({
      service: { moveLeader: async () => ({ type, reason: 'as it is' }) },
    })),
  ],
  'GET /config': [
    {
      service: {
        configuration: () => ({
          actors: ['10.0.0.1'],
          epoch: 2,
          nodes: [
            {
              address: '10.0.0.1',
              id: 'a',
              carriedOver: 0.5,
              unreachableSince: new Date(START_TIME).toISOString(),
            },
          ],
          leavers: [{ address: '10.0.0.2', id: 'b', drained: false }],
        }),
      },
    },
  ],
  'GET /counter/{name}/details': [
    { path: '/counter/%zz/details' },
    { after: [['PUT', `${HOLD}?limit=9/1m&limit=9/day&rate=9/1h&expire=1h`, '5']] },
    answering(UNAVAILABLE),
  ],
  'GET /top': [{ query: 'limit=0' }],
  'GET /readyz': [{ service: { readiness: () => ({ ready: false, reason: 'no config' }) } }],
  'GET /problems/{name}': [{ path: '/problems/none' }],
};

const fail = () => {
  throw new Error('a bug');
};
const BROKEN = Object.fromEntries(
  [
    'intercept',
    'watch',
    'list',
    'configure',
    'configuration',
    'leader',
    'moveLeader',
    'openFeed',
    'readiness',
    'stats',
  ].map((name) => [name, fail]),
);

const authenticator = new Authenticator(tokensOf(ALL));

/** Failures that apply to every route. */
const DAMAGED: readonly Sent[] = [
  { query: 'node=all' },
  { query: 'x'.repeat(MAX_URL_BYTES) },
  { headers: { Expect: 'magic' } },
  { headers: { Padding: 'x'.repeat(MAX_HEADER_BYTES) } },
  { service: { ...BROKEN, self: null } },
  { authenticator },
  { authenticator, headers: { Authorization: 'Bearer prometheus' } },
];
const DAMAGED_BODY: readonly Sent[] = [
  { body: '1'.repeat(MAX_IMPORT_BODY + 1) },
  { headers: { 'Content-Encoding': 'gzip' } },
];

/** Builds a request from the document's examples, with or without the optional parameters. */
function exampleOf({ path, parameters, json }: Operation, isFull: boolean): Sent & { readonly path: string } {
  const given = (location: string) =>
    parameters.filter((one) => one.in === location && (isFull || one.required));
  const query = given('query').flatMap(({ name, example = [] }) =>
    [example].flat().map((value) => [name, String(value)]),
  );
  const [body] = Object.values<Json>(json.requestBody?.content ?? {}).map(({ example }) =>
    typeof example === 'string' ? example : JSON.stringify(example),
  );
  return {
    path: given('path').reduce((filled, { name, example }) => filled.replace(`{${name}}`, example), path),
    query: new URLSearchParams(query).toString(),
    // A sequence has no example, because it contains the time, and replaces the key.
    headers: Object.fromEntries(
      given('header').flatMap(({ name, example }) => (example ? [[name, example]] : [])),
    ),
    ...(body === undefined ? {} : { body }),
  };
}

/** Standard HTTP headers, which the document does not list. */
const PLAIN =
  /^(?:cache-control|connection|content-length|content-type|date|keep-alive|transfer-encoding|x-accel-buffering|content-security-policy|x-content-type-options)$/;

/** These are sent before the route is known. */
const EARLY = [414, 417, 431];

async function checkReply(t: ExecutionContext, operation: Operation, asksForText: boolean, reply: Reply) {
  const { title, method, path, json } = operation;
  const { status, headers, text } = reply;
  const what = `${title} ${status} ${text.slice(0, 200)}`;
  const found = json.responses[status];
  if (found === undefined) return t.fail(`not in the document: ${what}`);
  const shared = found.$ref?.split('/').slice(1);
  const location = shared ?? ['paths', path, method.toLowerCase(), 'responses', `${status}`];
  const response = shared === undefined ? found : document.components.responses[shared.at(-1)];

  const type = String(headers['content-type']).split(';')[0] ?? '';
  const content = response.content[type];
  // The document lists text only for the successful responses that a generated client gets as text.
  const isUnlisted = type === 'text/plain' && (asksForText || EARLY.includes(status));
  if (content === undefined && !isUnlisted) return t.fail(`${type} is not in the document: ${what}`);
  if (content !== undefined) {
    const body =
      /[/+]json$/.test(type) || (content.schema.type !== 'string' && /^-?\d+$/.test(text))
        ? JSON.parse(text)
        : text;
    await checkSchema(t, [...location, 'content', type, 'schema'], body, what);
  }

  const documented = Object.entries<Json>(response.headers ?? {});
  const names = documented.map(([name]) => name.toLowerCase());
  const others = Object.keys(headers).filter((name) => !PLAIN.test(name) && !names.includes(name));
  t.deepEqual(others, [], what);
  for (const [name, { required, schema }] of documented) {
    const value = headers[name.toLowerCase()];
    if (value === undefined) t.false(required, `${name} is missing: ${what}`);
    else {
      const read = schema.type === 'integer' ? Number(value) : value;
      await checkSchema(t, [...location, 'headers', name, 'schema'], read, `${name}: ${what}`);
    }
  }
}

for (const operation of operations) {
  const { title, method, json } = operation;
  // A route without `docs` doesn't describe its responses.
  if (ROUTES.some((route) => `${route.method} ${route.path}` === title && route.docs === undefined)) continue;
  test(`${title} responds as documented`, async (t) => {
    const seen = new Set<string>();
    const isJsonOnly = `${Object.keys(json.responses[200].content)}` === 'application/json';
    const example = { ...exampleOf(operation, false), ...EXAMPLES[title] };
    const send = async (
      { service = {}, authenticator = new Authenticator(NO_TOKENS), ...sent }: Sent,
      accepts = ['text/plain', 'application/json', '*/*'],
    ) => {
      const { path, query, body, after = [] } = { ...example, ...sent };
      for (const Accept of accepts) {
        const { port, service: node } = await serve(t, { ...service, authenticator });
        node.policies = POLICIES;
        // The example of GET /changes waits for a change that never comes.
        Object.assign(node.clock, { pause: async (ms: number) => node.clock.advance(ms) });
        for (const [method, path, body] of after) await ask(port, method, path, { body });
        // Generated clients accept any type, and label their bodies. @hey-api/openapi-ts 0.99.0 then parses by Content-Type.
        const isJson = `${body}`.startsWith('{');
        const headers = { Accept, ...(isJson && { 'Content-Type': 'application/json' }), ...sent.headers };
        const defaultsToText = body === undefined ? !isJsonOnly : !isJson;
        const asksForText = headers.Accept === '*/*' ? defaultsToText : headers.Accept.startsWith('text/');
        const target = query === '' ? path : `${path}?${query}`;
        const reply = await ask(port, method, target, { headers, ...(body === undefined ? {} : { body }) });
        seen.add(`${reply.status}`);
        await checkReply(t, operation, asksForText, reply);
      }
    };
    await send(example);
    await send({ ...exampleOf(operation, true), path: example.path });
    t.true([...seen].every((status) => status === '200'));
    const damaged = json.requestBody === undefined ? DAMAGED : [...DAMAGED, ...DAMAGED_BODY];
    for (const sent of [...damaged, ...(REQUESTS[title] ?? [])]) await send(sent);

    const impatient = await serve(t);
    const { client: late } = await impatient.send(`${method} ${example.path} HTTP/1.1\r\n`);
    impatient.service.clock.advance(2 * REQUEST_TIMEOUT_MS);
    const [, status = ''] = /^HTTP\/1.1 (\d+)/.exec(await late.closed()) ?? [];
    seen.add(status);
    t.deepEqual([...seen].sort(), Object.keys(json.responses).sort());
  });
}
