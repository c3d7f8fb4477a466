/** No number of customers' tokens can use up what billing, backups and administration need. */
import { once } from 'node:events';
import { connect } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { MAX_CONCURRENT_LISTS, MAX_WAITING, MAX_WATCHERS } from '../../../src/base/limits.ts';
import { ConnectionLimits } from '../../../src/base/overload/connection-limits.ts';
import type { Request, Result } from '../../../src/service/api/execute.ts';
import type { Client } from '../../../src/service/auth/access.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { apiOf, type Call, TestService } from '../../app/node/test-service.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ask, connectRaw, get, serve } from '../../protocols/http/harness.ts';
import { until } from '../../until.ts';
import { listOf, tokensOf } from './access.ts';

const some = (kind: string) => Array.from({ length: 8 }, (_, at) => `${kind}${at}`);
const [CUSTOMERS, TENANTS] = [some('api:c'), some('tenant').map((name) => `${name}/`)];
const TOKENS = {
  ...Object.fromEntries([...CUSTOMERS, ...TENANTS].map((prefix) => [prefix, { read: [prefix] }])),
  billing: { read: ['api:'] },
  europe: { read: ['api:eu:'] },
  backup: { read: ['*'] },
  ops: { admin: true },
};

test('a token ranks below those whose prefixes contain its own, until a reload removes them', (t) => {
  const others = { own: { read: ['shop/'], add: ['shop/a/'] }, mixed: { read: ['api:c', 'x'] }, none: {} };
  const tokens = tokensOf({ ...TOKENS, ...others });
  const ranks = (...names: string[]) => names.map((name) => tokens.authenticate(name, null)?.rank);
  t.deepEqual(ranks('ops', 'backup', 'billing', 'own', 'none', 'api:c1', 'mixed'), [0, 0, 1, 1, 1, 2, 2]);
  tokens.replace(listOf(others));
  t.deepEqual(ranks('mixed'), [1]);
});

type Use = (client: Client, service: TestService, done: (result: Result) => void) => void;
const sending =
  (request: Request): Use =>
  (client, service, done) =>
    client.limit(apiOf(service))(request, done);

for (const [what, total, use] of [
  ['waiting requests', MAX_WAITING, sending({ type: 'linearizable read', counter: 'a', all: true })],
  [
    'lists of holds',
    MAX_CONCURRENT_LISTS,
    sending({ type: 'entries', namespace: 'hold', counter: 'a', after: '', limit: 1 }),
  ],
  ['watches', MAX_WATCHERS, ((client, service, done) => client.watch(service, 'a', done)) as Use],
] as const) {
  test(`each rank leaves ${what} to the one above it`, (t) => {
    const [service, tokens] = [new TestService({ intercept() {} }), tokensOf(TOKENS)];
    const fill = (names: readonly string[]) => {
      let taken = 0;
      for (const name of names) {
        let isFull = false;
        for (let at = 0; at < total && !isFull; at += 1) {
          use(tokens.authenticate(name, null) as Client, service, () => (isFull = true));
          if (!isFull) taken += 1;
        }
      }
      return (8 * taken) / total;
    };
    t.deepEqual([fill(CUSTOMERS), fill(['billing', ...TENANTS]), fill(['ops'])], [6, 1, 1]);
  });
}

/** A node on which requests stay in flight while `state.holds` is set. */
async function start(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const held: Call[] = [];
  const state = { holds: true };
  const { port } = await serve(t, {
    authenticator: new Authenticator(tokensOf(TOKENS)),
    intercept: (call) => (state.holds ? held.push(call) : call.proceed()),
    ...options,
  });
  const status = async (token: string, path: string) =>
    (await ask(port, 'GET', path, { headers: { Authorization: `Bearer ${token}` } })).status;
  /** Resolves once the token has more requests than it may, and so has all that it can get. */
  const flood = (token: string, path: string, count: number) =>
    Promise.any(Array.from({ length: count }, () => status(token, path)));
  return { port, held, state, status, flood };
}

test("customers' reports take no surveys or slots from billing and backups", async (t) => {
  const { held, state, status, flood } = await start(t);
  for (const token of CUSTOMERS) t.is(await flood(token, `/usage?prefix=${token}`, 4), 503);
  t.is(await flood('backup', '/export', 3), 503);
  // The rejection can overtake the admitted exports, whose turn comes once the connections are accepted.
  await until(() => held.length >= 4);
  t.is(held.length, 4);
  state.holds = false;
  t.deepEqual([await status('billing', '/usage?prefix=api:'), await status('ops', '/export')], [200, 200]);
});

test('tokens of one rank take turns for reports', async (t) => {
  const { held, state, status, flood } = await start(t);
  for (const token of TENANTS) await flood(token, `/usage?prefix=${token}`, 3);
  const billing = [1, 2].map(() => status('billing', '/usage?prefix=api:'));
  t.is(await Promise.race(billing), 503);
  state.holds = false;
  t.is(await status('ops', '/usage'), 200);
  for (const call of held) call.proceed();
  t.deepEqual((await Promise.all(billing)).sort(), [200, 503]);
});

function* repeat<T>(items: Iterable<T>): Generator<T> {
  for (const all = [...items]; ;) yield* all;
}

for (const [billing, prefix, stalled] of [
  ['billing', 'api:', TENANTS.slice(0, 5)],
  ['europe', 'api:eu:', CUSTOMERS.slice(0, 2)],
  ['europe', 'api:eu:', TENANTS.slice(0, 5)],
] as const) {
  test(`${billing} gets a report although ${stalled.length} customers don't read theirs`, async (t) => {
    const { port, status } = await start(t, {
      intercept: ({ request, proceed, respond }) =>
        proceed((result) => {
          const isStalled = request.type === 'report' && request.prefix !== prefix;
          respond(
            result.type === 'report' && isStalled ? { ...result, counters: repeat(result.counters) } : result,
          );
        }),
    });
    for (const token of stalled) {
      const path = `/counter/${encodeURIComponent(token.padEnd(500, 'x'))}?limit=9/month`;
      await ask(port, 'POST', path, { body: '1', headers: { Authorization: 'Bearer ops' } });
      const socket = connect(port, '127.0.0.1').on('error', () => {});
      t.teardown(() => socket.destroy());
      socket.write(get(`/usage?prefix=${token}`, `Authorization: Bearer ${token}`));
      await once(socket, 'readable');
    }
    t.is(await status(billing, `/usage?prefix=${prefix}`), 200);
  });
}

test("customers' sums leave room for billing's", async (t) => {
  const endless = new Set<string | undefined>(CUSTOMERS);
  t.teardown(() => endless.clear());
  const { status, flood } = await start(t, {
    list: (_, __, prefix) => ({
      type: 'page',
      values: [],
      records: [],
      next: endless.has(prefix) ? 'a' : null,
    }),
  });
  for (const token of CUSTOMERS.slice(0, 2))
    await flood(token, `/counters/sum?prefix=${token}`, MAX_CONCURRENT_LISTS / 2 + 1);
  t.is(await status('billing', '/counters/sum?prefix=api:'), 200);
});

test("customers' connections leave room for billing's and an admin's", async (t) => {
  const { port } = await start(t, {
    clients: new ConnectionLimits({ limit: 8, full() {} }, new FakeClock()),
  });
  const statuses: string[] = [];
  for (const token of [...CUSTOMERS, 'billing', 'ops']) {
    const client = await connectRaw(t, port);
    client.write(get('/counter/api:c0/x', `Authorization: Bearer ${token}`));
    statuses.push((await client.received(/\r\n\r\n./)).slice(9, 12));
    if (statuses.at(-1) === '503') await client.closed();
  }
  t.is(statuses.join(' '), '404 404 404 404 404 404 503 503 404 404');
});
