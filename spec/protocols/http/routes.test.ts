/** The rules that all routes share. These tests read the route table, so they cover a new route too. */
import test, { type ExecutionContext } from 'ava';
import { pathsOf } from '../../../src/protocols/http/openapi/paths.ts';
import { flag } from '../../../src/protocols/http/query.ts';
import { jsonResponse } from '../../../src/protocols/http/response.ts';
import { isWrite, PLACEHOLDER, type Route } from '../../../src/protocols/http/route.ts';
import { deletePrefixRoute } from '../../../src/protocols/http/routes/delete-prefix.ts';
import { ROUTES } from '../../../src/protocols/http/routes/table.ts';
import { isCounterPath } from '../../../src/protocols/http/target.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { testBothPaths } from './both-paths.ts';
import { ask, keepingAlive, type Reply, serve } from './harness.ts';

const pathOf = ({ path }: Route) => path.replace(PLACEHOLDER, 'c');
const headersOf = ({ accepts = 'text/plain' }: Route) => ({ Accept: `${accepts}, text/plain` });

function isRejected(
  t: ExecutionContext,
  { status, headers, text }: Reply,
  says: string,
  what: string,
  assures = true,
) {
  t.deepEqual([status, headers['quorate-error']], [400, 'bad-request'], what);
  t.regex(text, new RegExp(`^${says}`), what);
  t.is(text.endsWith('; nothing was changed\n'), assures, what);
}

const ASSURANCE = /nothing was changed|changed nothing|not changed/i;

/** Invalid queries for the route, each with the start of its error. */
function* badQueries({ parameters = [], ignores }: Route): Generator<readonly [string, string]> {
  const known = parameters.map(({ name }) => name).join(', ') || 'none';
  yield ['node=all', `unknown query parameter "node"; expected ${known}`];
  if (ignores === undefined) yield ['_=1', 'unknown query parameter "_"'];
  for (const { name, example = '', maxItems = 1, isFlag, schema } of parameters) {
    const repeated = `${name}=${[example].flat()[0]}&`.repeat(maxItems + 1);
    yield [repeated, `${name} may be given (only once|at most ${maxItems} times); got ${maxItems + 1}`];
    for (const value of ['%zz', '%ff']) yield [`${name}=${value}`, `${name} must be UTF-8`];
    if (isFlag) yield [`${name}=false`, `${name} takes no value`];
    else if (Object.keys(schema).join() !== 'type') yield [`${name}=${'!'.repeat(600)}`, `(a )?${name}`];
  }
}

testBothPaths(
  'every route rejects unknown, repeated and malformed parameters alike',
  async (t, { send, json }) => {
    for (const route of ROUTES.filter(({ isForwarded }) => !isForwarded)) {
      for (const [query, says] of badQueries(route)) {
        const request = `${route.method} ${pathOf(route)}?${query}`;
        const reply = await send(request, 'integer' in route ? '1' : '', headersOf(route));
        isRejected(t, reply, says, request, isWrite(route));
        t.is(
          reply.headers['counter-outcome'],
          ['add', 'assign'].includes(route.permission) && route.method !== 'GET' && isCounterPath(route.path)
            ? 'not-counted'
            : undefined,
          request,
        );
      }
    }
    t.like((await json('GET /counter/c/details')).json, { exists: false, held: '0' });
  },
);

testBothPaths("a gateway's policy follows the same rules", async (t, { send }) => {
  for (const [rest, says] of [
    ['max=1', 'unknown query parameter "max"'],
    ['key=a&key=a', 'key may be given only once'],
    ['zone=%ff', 'zone must be UTF-8'],
  ] as const)
    isRejected(t, await send('GET /gateway/c', '', { 'Quorate-Limit': `limit=1/day&${rest}` }), says, rest);
});

testBothPaths(
  'every route with a body rejects malformed JSON and repeated fields alike',
  async (t, { send }) => {
    for (const route of ROUTES.filter((one) => one.method !== 'GET' && one !== deletePrefixRoute)) {
      const request = `${route.method} ${pathOf(route)}`;
      for (const [body, says] of [
        ['{"counters": 1, "c\\u006funters": 1}', 'the field "counters" may be given only once'],
        ['{"counters": [{"a": {}, "a": {}}]}', 'the field "a" may be given only once'],
        ['{"counters": 1, "value": 01}', 'the body is not JSON: .*position 26'],
        ['{"counters": 1, "\\x": 1}', 'the body is not JSON'],
      ] as const)
        isRejected(t, await send(request, body, headersOf(route)), says, `${request} ${body}`);
    }
  },
);

testBothPaths(
  'reads of a value ignore cache busters, but not a request for a stronger read',
  async (t, { send }) => {
    for (const path of ['/counter/c', '/counter/c/value', '/counter/c/consistent_value']) {
      for (const query of ['', '_=1700000000', '0.123', 'nocache', 't=1&t=2', 'cb=%zz'])
        t.like(await send(`GET ${path}?${query}`), { status: 200, text: '0' }, query);
      for (const query of ['Nodes=3', 'ndoes=ALL', 'all', '_=1&nodes[]=x', 'consistent=true'])
        isRejected(t, await send(`GET ${path}?${query}`), 'unknown query parameter', query, false);
    }
    t.is((await send('GET /counter/c/value?nodes=all')).status, 400);
    t.is((await send('GET /counter/c/consistent_value?_=1&nodes=all')).status, 200);
  },
);

test('every route enforces the permission in its record', async (t) => {
  const { port } = await serve(t, { authenticator: new Authenticator(tokensOf(ALL)) });
  const agent = keepingAlive(t);
  const lacking = {
    public: [],
    token: [],
    read: ['adder', 'shop'],
    add: ['reader', 'shop'],
    assign: ['reader', 'adder'],
    admin: ['reader', 'adder'],
  };
  for (const route of ROUTES) {
    const { method, path, permission, isForwarded } = route;
    const body = path === '/load' ? '{"id":"a","mode":"add","rows":[{"name":"c","amount":1}]}' : 'c 1';
    const statusWith = async (token: string) => {
      const credentials = { Authorization: `Bearer ${token}`, 'Quorate-Token': token };
      const headers = { ...headersOf(route), ...credentials, 'Quorate-Limit': 'limit=1/1m' };
      return (await ask(port, method, pathOf(route), { agent, headers, body: method === 'POST' ? body : '' }))
        .status;
    };
    t.is((await statusWith('wrong')) === (isForwarded ? 403 : 401), permission !== 'public', path);
    // Each request in a batch has its own status, which batched-requests.test.ts checks.
    for (const token of path === '/counters/batch' ? [] : lacking[permission])
      t.is(await statusWith(token), 403, `${token}: ${method} ${path}`);
    if (isWrite(route)) t.true(['add', 'assign', 'admin'].includes(permission), path);
  }
});

testBothPaths(
  'a failed read never says that nothing was changed',
  async (t, { send }) => {
    const { paths, components } = JSON.parse(
      (await send('GET /openapi.json', '', { Authorization: 'Bearer ops' })).text,
    );
    let failures = 0;
    for (const route of ROUTES.filter((one) => !isWrite(one) && one.accepts === undefined)) {
      // The counter has no policy, bounds or holds.
      for (const token of ['wrong', 'adder', 'reader'])
        for (const Accept of ['text/plain', 'application/json']) {
          const { status, text } = await send(`GET ${pathOf(route)}`, '', {
            Accept,
            Authorization: `Bearer ${token}`,
          });
          if (status < 400) continue;
          failures += 1;
          t.notRegex(text, ASSURANCE, route.path);
        }
      const { 200: _, ...errors } = paths[route.path]?.get.responses ?? {};
      for (const response of Object.values<{ $ref?: string }>(errors)) {
        const shared = components.responses[response.$ref?.split('/').at(-1) ?? ''];
        const { description, content } = shared ?? response;
        t.notRegex(JSON.stringify([description, content]), ASSURANCE, route.path);
      }
    }
    t.true(failures > 50);
  },
  { authenticator: new Authenticator(tokensOf(ALL)) },
);

test('the OpenAPI document and a 404 list the same routes as the table', async (t) => {
  const { port } = await serve(t);
  const listed = ROUTES.filter(({ docs }) => docs !== 'unlisted');
  const { paths } = JSON.parse((await ask(port, 'GET', '/openapi.json')).text);
  const documented = Object.keys(paths).flatMap((path) =>
    Object.keys(paths[path]).map((method) => `${method.toUpperCase()} ${path}`),
  );
  t.deepEqual(documented.sort(), listed.map(({ method, path }) => `${method} ${path}`).sort());
  const { text } = await ask(port, 'GET', '/none');
  t.is(text.match(/^ {2}[A-Z]+ \//gm)?.length, listed.length);
  t.regex(text, /^ {2}POST \/counter\/NAME\/holds\/ID\/commit +Commit a hold$/m);
});

test('a record without docs is a complete OpenAPI operation', (t) => {
  const route: Route = {
    method: 'PUT',
    path: '/counter/{name}/labels/{label}',
    summary: 'Label a counter',
    permission: 'admin',
    parameters: [flag('force', 'Replaces the label.')],
    maxBody: () => 100,
    handle: () => jsonResponse({}),
  };
  const { put } = JSON.parse(JSON.stringify(pathsOf({ Labels: [route] })[route.path]));
  t.like(put, {
    tags: ['Labels'],
    operationId: 'putCounterNameLabelsLabel',
    summary: 'Label a counter',
    parameters: [
      { name: 'name', in: 'path' },
      { name: 'label', in: 'path' },
      { name: 'force', in: 'query' },
    ],
    requestBody: { required: true },
  });
  t.is(Object.keys(put.responses).join(), '200,400,401,403,408,413,414,415,417,431');
});
