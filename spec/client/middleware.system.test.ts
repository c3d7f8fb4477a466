/** The middleware in real frameworks, against three real nodes that require a token. Only the first has the plan `new`. */
import { hash } from 'node:crypto';
import { EventEmitter, on, once } from 'node:events';
import { createReadStream } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import type { Server } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import express from 'express';
import Fastify from 'fastify';
import { Hono } from 'hono';
import Koa from 'koa';
import { SYSTEM_CLOCK } from '../../clients/js/src/clock.ts';
import { ABANDONED_MS, MAX_CALLS } from '../../clients/js/src/limits.ts';
import {
  type MiddlewareOptions,
  type Notice,
  Quorate,
  type QuorateOptions,
  type Rejection,
} from '../../clients/js/src/quorate.ts';
import { codeOf } from '../../clients/js/src/reply.ts';
import { eventually, freePorts, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { createDirectory } from '../consensus/store/temporary.ts';
import { pacedClock } from './paced-clock.ts';
import { overloaded } from './scripted.ts';

const LIMIT = 10;
const POLICIES = `policies:
  paid: { prefix: "paid:", expire: never, plans: { one: { limit: 1/1d } } }
  soft: { prefix: "soft:", expire: never, mode: soft, limit: 2/1d }
  shadow: { prefix: "shadow:", expire: never, mode: shadow, limit: 1/1d }
  fast: { prefix: "fast:", expire: never, limit: [1/1h, 100/year] }
  warn: { prefix: "warn:", expire: never, history: 3, limit: 10/year, warn: 50%, lowBalance: 3 }
  api:
    prefix: "api:"
    expire: never
    default: free
    history: 3
    plans:
      free: { limit: ${LIMIT}/year }
`;
const TOKENS = [
  { name: 'admin', admin: true },
  { name: 'app', add: ['api:', 'paid:', 'soft:', 'shadow:', 'none:', 'fast:', 'warn:'] },
  { name: 'frugal', add: ['api:'], newCounters: 1 },
].map((token) => ({ ...token, sha256: hash('sha256', token.name) }));

const directory = await createDirectory();
const path = (file: string) => join(directory, file);
await writeFile(path('old.yaml'), POLICIES);
await writeFile(path('new.yaml'), `${POLICIES}      new: { limit: 50/year }\n`);
await writeFile(path('tokens.json'), JSON.stringify(TOKENS));
await writeFile(path('secret'), 'a'.repeat(64), { mode: 0o600 });
const files = ['new.yaml', 'old.yaml', 'old.yaml'];
const flags = ['--tokens', path('tokens.json'), '--secret', path('secret'), '--policies'];
const cluster = await ProcessCluster.spawn(3, () => [...flags, path(`${files.shift()}`)]);
await cluster.configure('admin');
const [deadUrl = ''] = (await freePorts(1)).map((port) => `http://127.0.0.1:${port}`);
test.after.always(() => Promise.all([cluster.dispose(), rm(directory, { recursive: true })]));
const urls = cluster.nodes.map(({ url }) => url);

const clientOf = (options: Partial<QuorateOptions> = {}, clock = SYSTEM_CLOCK) =>
  new Quorate({ nodes: urls, token: 'app', timeout: 60_000, ...options }, clock);
const admin = clientOf({ token: 'admin' });

type Options = MiddlewareOptions<[customer: string | null | undefined]>;
type Send = (customer?: string, init?: RequestInit) => Promise<Response>;
type Handle = () => Promise<{ readonly status: number; readonly body: ReadableStream<Uint8Array> | string }>;
/** Starts an app with a middleware for each of `all`. `handle` responds to an admitted request. */
type Start = (
  t: ExecutionContext,
  quorate: Quorate,
  all: readonly Options[],
  handle: Handle,
) => Promise<Send>;

const init = (customer?: string, more: RequestInit = {}) => ({
  ...more,
  headers: { ...more.headers, ...(customer !== undefined && { customer }) },
});
const responseOf = ({ status, body }: Awaited<ReturnType<Handle>>) => new Response(body, { status });
const streamOf = (body: ReadableStream | string) => (typeof body === 'string' ? body : Readable.from(body));

/** Emits `close` for each response of an app that listens on a socket. */
const responses = new EventEmitter();

async function listening(t: ExecutionContext, server: Server): Promise<Send> {
  if (!server.listening) await once(server, 'listening');
  t.teardown(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  server.on('request', (_, response) => response.on('close', () => responses.emit('close')));
  return (customer, more) => fetch(url, init(customer, more));
}

/** The options that don't depend on the framework. */
const shared = ({ fail, charge, cost, skip, onRejected, onError }: Options) => ({
  fail,
  charge,
  skip: skip && (() => skip(null)),
  onRejected: onRejected && ((rejection: Rejection) => onRejected(rejection, null)),
  cost: typeof cost === 'function' ? () => cost(null) : cost,
  onError: onError && ((error: Parameters<typeof onError>[0]) => onError(error, null)),
});

const FRAMEWORKS: Readonly<Record<string, Start>> = {
  async Fetch(_, { middleware }, all, handle) {
    const handler = all.reduceRight(
      (inner, one) =>
        middleware.fetch({ ...shared(one), name: (request) => one.name(request.headers.get('customer')) })(
          inner,
        ),
      async (_: Request) => responseOf(await handle()),
    );
    return (customer, more) =>
      handler(new Request('http://app', init(customer, more))).catch(() => new Response('', { status: 500 }));
  },
  async Hono(_, { middleware }, all, handle) {
    const app = new Hono().onError((_, c) => c.text('', 500));
    for (const one of all)
      app.use(middleware.hono({ ...shared(one), name: (c) => one.name(c.req.header('customer')) }));
    app.all('/', async () => responseOf(await handle()));
    return async (customer, more) => app.request('/', init(customer, more));
  },
  Express(t, { middleware }, all, handle) {
    const app = express().set('env', 'test');
    for (const one of all)
      app.use(middleware.express({ ...shared(one), name: (req) => one.name(req.get('customer')) }));
    app.all('/', async (_, response) => {
      const { status, body } = await handle();
      if (typeof body === 'string') response.status(status).send(body);
      else Readable.from(body).pipe(response.status(status));
    });
    return listening(t, app.listen(0, '127.0.0.1'));
  },
  Koa(t, { middleware }, all, handle) {
    const app = Object.assign(new Koa(), { silent: true });
    for (const one of all)
      app.use(middleware.koa({ ...shared(one), name: (ctx) => one.name(ctx.get('customer') as string) }));
    app.use(async (ctx) => {
      const { status, body } = await handle();
      [ctx.status, ctx.body] = [status, streamOf(body)];
    });
    return listening(t, app.listen(0, '127.0.0.1'));
  },
  async Fastify(t, { middleware }, all, handle) {
    // An asynchronous onSend hook delays the rejection, which must not let the handler run.
    const app = Fastify().addHook('onSend', () => new Promise((resolve) => setImmediate(resolve)));
    const onRequest = all.map((one) =>
      middleware.fastify({ ...shared(one), name: (request) => one.name(request.headers.customer) }),
    );
    app.all('/', { onRequest }, async (_, reply) => {
      const { status, body } = await handle();
      reply.code(status);
      return streamOf(body);
    });
    await app.listen({ port: 0, host: '127.0.0.1' });
    return listening(t, app.server);
  },
};

/** An app whose middlewares fail open and take the name from the request, unless `changes` say otherwise. */
async function appOf(
  t: ExecutionContext,
  framework: string,
  quorate: Quorate,
  ...changes: Partial<Options>[]
) {
  const app = {
    errors: [] as string[],
    handled: 0,
    status: async () => 200,
    body: (): ReadableStream | string => new Blob(['hello']).stream(),
  };
  const onError: Options['onError'] = ({ code }) => app.errors.push(code);
  const all = (changes.length > 0 ? changes : [{}]).map(
    (change): Options => ({ name: async (customer) => customer, fail: 'open', onError, ...change }),
  );
  const send = await (FRAMEWORKS[framework] as Start)(t, quorate, all, async () => {
    app.handled += 1;
    return { status: await app.status(), body: app.body() };
  });
  const statuses = async (...customers: string[]) => {
    const found = [];
    for (const customer of customers) found.push((await send(customer)).status);
    return found;
  };
  return Object.assign(app, { send, statuses });
}

const remainingIn = ({ headers }: Response) =>
  [...(headers.get('RateLimit') ?? '').matchAll(/;r=(\d+)/g)].map(([, amount]) => Number(amount));

const CHARGES = ['upfront', 'on-success'] as const;

for (const framework of Object.keys(FRAMEWORKS)) {
  test(`${framework}: responses have the standard headers, and nothing about the cluster`, async (t) => {
    const app = await appOf(t, framework, clientOf(), { cost: async () => 6 });
    const [admitted, rejected] = [await app.send(`api:${framework}`), await app.send(`api:${framework}`)];
    t.deepEqual([admitted.status, await admitted.text(), app.handled], [200, 'hello', 1]);
    t.is(admitted.headers.get('Retry-After'), null);
    t.is(rejected.status, 429);
    t.regex(`${rejected.headers.get('Retry-After')}`, /^\d+$/);
    t.regex(`${rejected.headers.get('Content-Type')}`, /^application\/problem\+json/);
    t.deepEqual(await rejected.json(), {
      title: 'Too Many Requests',
      status: 429,
      code: 'quota-exceeded',
      detail: 'the quota is used up',
    });
    for (const response of [admitted, rejected]) {
      t.deepEqual(remainingIn(response), [4]);
      t.regex(`${response.headers.get('RateLimit-Policy')}`, /^"year";q=10;w=\d+$/);
      t.notRegex([...response.headers.keys()].join(), /counter|quorate|idempotent/);
    }
  });

  test(`${framework}: a response streams, with the limits of both middlewares`, async (t) => {
    const app = await appOf(
      t,
      framework,
      clientOf(),
      { name: (id) => `soft:${id}` },
      { name: (id) => `api:${id}`, cost: 7 },
    );
    const stream = new TransformStream();
    const writer = stream.writable.getWriter();
    app.body = () => stream.readable;
    void writer.write(Buffer.from('first'));
    const response = await app.send(`both ${framework}`);
    t.deepEqual(remainingIn(response).sort(), [1, 3]);
    void writer.close();
    t.is(await response.text(), 'first');
    t.deepEqual(remainingIn(await app.send(`both ${framework}`)).sort(), [0, 3]);
  });

  test(`${framework}: a request without a name is never admitted`, async (t) => {
    const app = await appOf(t, framework, clientOf());
    t.is((await app.send()).status, 400);
    t.deepEqual([app.handled, app.errors], [0, ['invalid-argument']]);
    for (const thrown of [new Error('no session'), 'no session']) {
      const failing = await appOf(t, framework, clientOf(), { name: () => Promise.reject(thrown) });
      t.is((await failing.send()).status, 500);
      t.is(failing.handled, 0);
    }
  });

  test(`${framework}: an outage fails open or closed as chosen, and is reported`, async (t) => {
    const quorate = clientOf({ nodes: [deadUrl], timeout: 200 });
    const [open, closed] = [
      await appOf(t, framework, quorate),
      await appOf(t, framework, quorate, { fail: 'closed' }),
    ];
    const [admitted, rejected] = await Promise.all([open.send('api:a'), closed.send('api:a')]);
    t.deepEqual([admitted.status, remainingIn(admitted), open.errors.length], [200, [], 1]);
    t.deepEqual([rejected.status, rejected.headers.get('Retry-After'), closed.handled], [503, '1', 0]);
    t.notRegex(await rejected.text(), /127\.0\.0\.1|node/);
  });

  test(`${framework}: preflights and skipped requests are free, even without any quota`, async (t) => {
    const name = `api:free ${framework}`;
    let skips = false;
    const app = await appOf(t, framework, clientOf(), { cost: LIMIT, skip: async () => skips });
    const preflight = {
      method: 'OPTIONS',
      headers: { Origin: 'https://a.example', 'Access-Control-Request-Method': 'PUT' },
    };
    const statuses = [];
    const signedIn = { ...preflight, headers: { ...preflight.headers, Authorization: 'Bearer a' } };
    for (const more of [preflight, {}, preflight, { method: 'OPTIONS' }, signedIn])
      statuses.push((await app.send(name, more)).status);
    t.deepEqual([statuses, (await app.send(undefined, preflight)).status], [[200, 200, 200, 429, 429], 200]);
    skips = true;
    t.deepEqual([await app.statuses(name), await admin.consistentValue(name)], [[200], BigInt(LIMIT)]);
  });

  test(`${framework}: the application learns the reason, and may write the response`, async (t) => {
    const seen: Rejection[] = [];
    const onRejected = async (rejection: Rejection) => {
      seen.push(rejection);
      if (rejection.reason !== 'quota-exceeded') return undefined;
      return Response.json({ left: `${rejection.remaining}` }, { status: 402, headers: { Link: '</buy>' } });
    };
    await admin.setOverride('api:banned', 'abuse', { blocked: true });
    for (const charge of CHARGES) {
      const [spent, fast] = [`api:spent ${framework} ${charge}`, `fast:${framework} ${charge}`];
      await Promise.all([admin.add(spent, LIMIT), admin.add(fast, 1)]);
      const app = await appOf(t, framework, clientOf(), { charge, onRejected });
      const response = await app.send(spent);
      t.deepEqual([response.status, await response.json(), remainingIn(response)], [402, { left: '0' }, [0]]);
      t.regex(
        `${response.headers.get('Content-Type')} ${response.headers.get('Link')}`,
        /^application\/json.* <\/buy>$/,
      );
      t.like(seen.pop(), { name: spent, limits: [{ policy: 'year', max: BigInt(LIMIT), remaining: 0n }] });
      for (const [name, code] of [
        [fast, 'rate-limited'],
        ['api:banned', 'blocked'],
        ['paid:stranger', 'no-plan'],
      ]) {
        t.like(await (await app.send(name)).json(), { status: 429, code });
        t.is(seen.pop()?.reason as string, code as string);
      }
      t.is(app.handled, 0);
    }
  });

  test(`${framework}: on-success charges only for a successful response`, async (t) => {
    const [quorate, name] = [clientOf(), `api:settled ${framework}`];
    const app = await appOf(t, framework, quorate, { charge: 'on-success', cost: 4 });
    const sequence = [
      [500, 0n],
      [404, 0n],
      [null, 0n],
      [200, 4n],
      [503, 4n],
      [201, 8n],
    ] as const;
    for (const [status, value] of sequence) {
      app.status = async () => status ?? Promise.reject(new Error('the handler has failed'));
      const response = await app.send(name);
      await response.text();
      await quorate.flush();
      t.like(
        { status: response.status, ...(await admin.available(name)) },
        { status: status ?? 500, value, held: 0n },
      );
    }
    t.deepEqual([await app.statuses(name), app.handled], [[429], sequence.length]);
  });

  if (!['Express', 'Koa', 'Fastify'].includes(framework)) continue;

  test(`${framework}: hanging up neither makes a success free nor bills a failure`, async (t) => {
    const quorate = clientOf();
    const app = await appOf(t, framework, quorate, { charge: 'on-success' });
    for (const [status, isStream, value] of [
      [200, false, 1n],
      [200, true, 1n],
      [500, false, 0n],
      [500, true, 0n],
    ] as const) {
      const [name, caller] = [`api:early ${framework} ${status} ${isStream}`, new AbortController()];
      const handled = Promise.withResolvers<void>();
      app.body = () => (isStream ? new Blob(['too late']).stream() : 'too late');
      app.status = async () => {
        caller.abort();
        await once(responses, 'close');
        setImmediate(handled.resolve);
        return status;
      };
      await t.throwsAsync(app.send(name, { signal: caller.signal }), { any: true });
      await handled.promise;
      await quorate.flush();
      t.like(await admin.available(name), { value, held: 0n }, name);
    }
  });

  test(`${framework}: a stream is billed when it begins, so a shutdown can't miss it`, async (t) => {
    const [quorate, name] = [clientOf(), `api:late ${framework}`];
    const app = await appOf(t, framework, quorate, { charge: 'on-success' });
    app.body = () => new ReadableStream({ start: (stream) => stream.enqueue(Buffer.from('never ends')) });
    const { body } = await app.send(name);
    await quorate.flush();
    t.like(await admin.available(name), { value: 1n, held: 0n });
    await body?.cancel();
  });
}

test('Koa: a body that fails after the handler has returned costs nothing', async (t) => {
  const [quorate, name] = [clientOf(), 'api:koa bodies'];
  const app = Object.assign(new Koa(), { silent: true });
  app.use(quorate.middleware.koa({ name: () => name, charge: 'on-success', fail: 'closed' }));
  const bodies = [() => createReadStream(path('missing')), () => ({ value: 1n })];
  app.use((ctx) => {
    ctx.body = bodies.pop()?.();
  });
  const send = await listening(t, app.listen(0, '127.0.0.1'));
  t.is((await send()).status, 500);
  t.is((await send()).status, 500);
  await quorate.flush();
  t.like(await admin.available(name), { value: 0n, held: 0n });
});

test('a pipelined request whose caller has gone ends by itself', async (t) => {
  const [quorate, name] = [clientOf(), 'api:pipelined'];
  const handled = new EventEmitter();
  const limited = quorate.middleware.express({ name: () => name, charge: 'on-success', fail: 'closed' });
  const server = express()
    .use(limited, (request) => void handled.emit('request', request))
    .listen(0, '127.0.0.1');
  await listening(t, server);
  mock.timers.enable({ apis: ['setInterval'] });
  t.teardown(() => mock.timers.reset());
  const requests = on(handled, 'request');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  socket.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n'.repeat(2));
  const [{ value }] = [await requests.next(), await requests.next()];
  mock.timers.tick(10 * ABANDONED_MS);
  t.like(await admin.available(name), { value: 0n, held: 2n });
  socket.end();
  await once(value?.[0].socket, 'close');
  mock.timers.tick(2 * ABANDONED_MS);
  await eventually('both are billed', async () => (await admin.consistentValue(name)) === 2n || null);
});

test('on-success admits by the same rules as an upfront charge', async (t) => {
  const quorate = clientOf();
  const app = await appOf(t, 'Fetch', quorate, { charge: 'on-success' });
  await admin.setOverride('soft:barred', 'abuse', { blocked: true });
  t.deepEqual(await app.statuses('soft:h', 'soft:h', 'soft:h', 'soft:barred'), [200, 200, 429, 429]);
  t.deepEqual(await app.statuses('shadow:h', 'shadow:h', 'none:h'), [200, 200, 500]);
  t.deepEqual(await Promise.all(['soft:h', 'shadow:h'].map((name) => admin.consistentValue(name))), [2n, 2n]);
  const asking = await appOf(t, 'Fetch', quorate, { charge: 'on-success', cost: 0 });
  t.deepEqual(await asking.statuses('soft:h', 'soft:fresh'), [429, 200]);
  const burst = await Promise.all(Array.from({ length: 3 * LIMIT }, () => app.send('api:held burst')));
  t.deepEqual(
    [burst.filter(({ ok }) => ok).length, await admin.consistentValue('api:held burst')],
    [LIMIT, BigInt(LIMIT)],
  );
});

test('an Express application may respond to a rejection in its usual way', async (t) => {
  const limited = clientOf().middleware.express({
    name: () => 'paid:nobody',
    fail: 'closed',
    onRejected: (_rejection, _request, response) => response.status(402).send('pay'),
  });
  const response = await (await listening(t, express().use(limited).listen(0, '127.0.0.1')))();
  t.deepEqual([response.status, await response.text()], [402, 'pay']);
});

test('a customer who was just rejected does not fail open, until they are admitted again', async (t) => {
  let isShedding = false;
  const shedding: typeof fetch = async (url, init) =>
    isShedding ? overloaded({ key: '' } as never) : fetch(url, init);
  await admin.setOverride('api:flooder', 'abuse', { blocked: true });
  await admin.add('api:buyer', LIMIT);
  const clock = pacedClock(t);
  const app = await appOf(t, 'Fetch', clientOf({ fetch: shedding }, clock));
  t.deepEqual(
    await app.statuses('api:flooder', 'api:buyer', 'fast:flooder', 'fast:flooder'),
    [429, 429, 200, 429],
  );
  await admin.grantCredits('api:buyer', 'payment', 5);
  t.deepEqual(await app.statuses('api:buyer'), [200]);
  isShedding = true;
  clock.hurry();
  const responses = await Promise.all(
    ['api:flooder', 'fast:flooder', 'api:buyer', 'api:other'].map((name) => app.send(name)),
  );
  t.deepEqual(
    responses.map(({ status }) => status),
    [503, 503, 200, 200],
  );
});

test('one callback gets the notices of every kind of call', async (t) => {
  const notices: Notice[] = [];
  const quorate = clientOf({ onNotice: (notice) => notices.push(notice) });
  const through = (charge: Options['charge']) => async (name: string) =>
    (await appOf(t, 'Fetch', quorate, { charge, cost: 8 })).send(name);
  const calls: Record<string, (name: string) => Promise<unknown>> = {
    add: (name) => quorate.add(name, 8),
    addAll: (name) =>
      quorate.addAll([
        { name: 'api:quiet', amount: 1 },
        { name, amount: 8 },
      ]),
    commit: async (name) => quorate.commit(await quorate.hold(name, 8)),
    withHold: (name) => quorate.withHold(name, 1, {}, ({ report }) => report(8)),
    withHolds: (name) => quorate.withHolds([{ name, amount: 8 }], {}, () => {}),
    upfront: through('upfront'),
    'on-success': through('on-success'),
  };
  for (const [kind, call] of Object.entries(calls)) {
    const name = `warn:${kind}`;
    await call(name);
    t.deepEqual(notices.splice(0), [
      { type: 'threshold', name, policy: 'year', percent: 50 },
      { type: 'low-balance', name },
    ]);
  }
});

test('a blocked customer and one without a plan get 429 without Retry-After, and pay nothing', async (t) => {
  const app = await appOf(t, 'Fetch', clientOf());
  for (const name of ['api:blocked', 'soft:blocked'])
    await admin.setOverride(name, 'abuse', { blocked: true });
  for (const name of ['api:blocked', 'soft:blocked', 'paid:stranger']) {
    const { status, headers } = await app.send(name);
    t.deepEqual(
      [status, headers.get('Retry-After'), headers.get('X-Should-Retry')],
      [429, null, 'false'],
      name,
    );
    t.is(await admin.consistentValue(name), 0n);
  }
  t.deepEqual(app.errors, []);
});

test('soft mode rejects without charging, and shadow mode admits', async (t) => {
  const app = await appOf(t, 'Fetch', clientOf());
  t.deepEqual(await app.statuses('soft:a', 'soft:a', 'soft:a'), [200, 200, 429]);
  t.is(await admin.consistentValue('soft:a'), 2n);
  t.deepEqual(await app.statuses('shadow:a', 'shadow:a', 'shadow:a'), [200, 200, 200]);
  t.deepEqual(app.errors, []);
});

test('credits extend the allowance, and a cost of 0 asks whether anything remains', async (t) => {
  const paying = await appOf(t, 'Fetch', clientOf(), { cost: BigInt(LIMIT) });
  const asking = await appOf(t, 'Fetch', clientOf(), { cost: 0 });
  t.deepEqual(remainingIn(await asking.send('api:credits')), [LIMIT]);
  t.deepEqual(await paying.statuses('api:credits', 'api:credits'), [200, 429]);
  t.deepEqual(await asking.statuses('api:credits'), [429]);
  await admin.grantCredits('api:credits', 'payment', LIMIT);
  t.deepEqual(await asking.statuses('api:credits'), [200]);
  t.deepEqual(await paying.statuses('api:credits', 'api:credits'), [200, 429]);
});

test('an invalid name or cost gets 400, even when failing open', async (t) => {
  const names = [
    '',
    '..',
    `api:${'a'.repeat(509)}`,
    'api:\ud800',
    'api:undefined',
    'api:',
    'api:null/a',
    `api:${{}}`,
    7,
    null,
  ];
  const costs = [-1, 0.5, Number.NaN, 2 ** 53, 10n ** 30n, '1', undefined];
  for (const change of [
    ...names.map((name) => ({ name: () => name as string })),
    ...costs.map((cost) => ({ cost: () => cost as number })),
  ]) {
    const app = await appOf(t, 'Fetch', clientOf(), change);
    t.deepEqual([await app.statuses('api:valid'), app.errors], [[400], ['invalid-argument']]);
  }
  t.is(await admin.get('api:valid'), null);
});

test('any valid name is charged to exactly that counter', async (t) => {
  for (const name of ['api:a/../b?c#d', 'api:%2F, e\u0301\n', 'api:nullable', `api:${'é'.repeat(254)}`]) {
    const app = await appOf(t, 'Fetch', clientOf(), { name: () => name, fail: 'closed' });
    t.deepEqual([await app.statuses(''), await admin.consistentValue(name)], [[200], 1n]);
  }
});

test('a misconfiguration gets 500 and is reported, even when failing open', async (t) => {
  await clientOf({ nodes: urls.slice(0, 1), token: 'admin' }).setPlan('api:early', { plan: 'new' });
  const clock = pacedClock(t);
  // Only the check that lacks a plan is retried until its timeout.
  const hurrying: typeof fetch = async (url, init) => {
    const response = await fetch(url, init);
    if (codeOf(response.headers) === 'plan-unknown') clock.hurry();
    return response;
  };
  const cases: [string, Partial<QuorateOptions>, string][] = [
    ['none:a', {}, 'no-policy'],
    ['paid:a', { token: 'frugal' }, 'not-allowed'],
    ['api:a', { token: 'wrong' }, 'not-allowed'],
    ['api:a', { token: undefined }, 'not-allowed'],
    ['api:a', { fetch: async () => new Response('another server') }, 'bad-response'],
    ['api:early', { nodes: [...urls.slice(1), deadUrl], fetch: hurrying }, 'plan-unknown'],
  ];
  for (const [name, options, code] of cases) {
    const app = await appOf(t, 'Fetch', clientOf(options, clock));
    const response = await app.send(name);
    t.deepEqual([response.status, app.errors], [500, [code]]);
    t.notRegex(await response.text(), /127\.0\.0\.1|token|policy|plan/);
  }
  t.is(await admin.get('none:a'), null);
  t.deepEqual(await (await appOf(t, 'Fetch', clientOf(), { fail: 'closed' })).statuses('api:early'), [200]);
});

test("made-up names that use up the token's new counters do not fail open", async (t) => {
  const app = await appOf(t, 'Fetch', clientOf({ nodes: urls.slice(0, 1), token: 'frugal' }));
  t.true((await app.statuses('api:new 1', 'api:new 2', 'api:new 3')).includes(429));
  t.deepEqual(app.errors, []);
});

test('more checks than the client can send to a healthy cluster do not fail open', async (t) => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const fetch = () => promise.then(() => Response.json({ name: 'api:flood' }));
  const app = await appOf(t, 'Fetch', clientOf({ fetch, attemptTimeout: 60_000 }));
  const pending = Array.from({ length: MAX_CALLS }, () => app.send('api:flood'));
  t.deepEqual([await app.statuses('api:flood'), app.errors], [[503], ['too-many-calls']]);
  resolve();
  await Promise.all(pending);
});

test('checks that time out because the application is busy do not fail open', async (t) => {
  const timeout = 300;
  await admin.setOverride('api:busy', 'abuse', { blocked: true });
  const app = await appOf(t, 'Fetch', clientOf({ timeout, attemptTimeout: 60_000 }));
  // The event loop stalls once the first checks are on their way.
  setImmediate(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * timeout));
  const responses = await Promise.all(Array.from({ length: 500 }, () => app.send('api:busy')));
  t.deepEqual(responses.filter(({ ok }) => ok).length, 0);
});

test('a check that times out does not fail open while a node is ready', async (t) => {
  const losing: typeof fetch = (url, init) =>
    `${url}`.endsWith('/readyz') ? fetch(url, init) : new Promise(() => {});
  const app = await appOf(t, 'Fetch', clientOf({ fetch: losing, timeout: 200, attemptTimeout: 60_000 }));
  t.deepEqual(await app.statuses('api:late'), [503]);
});

test('errors go to the console once per code by default, and a broken onError changes nothing', async (t) => {
  const [lines, { error }] = [[] as unknown[], console];
  console.error = (line) => lines.push(line);
  t.teardown(() => Object.assign(console, { error }));
  const silent = await appOf(t, 'Fetch', clientOf(), { onError: undefined });
  await Promise.all([silent.send(), silent.send()]);
  await silent.send('none:a');
  t.is(lines.length, 2);
  t.regex(`${lines[1]}`, /"none:a": no policy matches it/);
  const broken = await appOf(t, 'Fetch', clientOf(), { onError: () => Promise.reject('broken') });
  t.deepEqual([await broken.statuses('none:a'), lines[2]], [[500], 'broken']);
});

test('invalid options throw when the middleware is created', (t) => {
  const name = () => 'api:a';
  for (const options of [
    { name },
    { name, fail: true },
    { name: 'api:a', fail: 'open' },
    { name, fail: 'open', cost: -1 },
    { name, fail: 'open', onError: 'log' },
    { name, fail: 'open', limit: 5 },
    { name, fail: 'open', charge: 'later' },
    { name, fail: 'open', skip: true },
  ])
    t.throws(() => admin.middleware.express(options as never), { code: 'invalid-argument' });
});

test('a Fetch handler gets all of its arguments, and may return any response', async (t) => {
  const limited = clientOf().middleware.fetch({ name: () => 'api:responses', fail: 'closed' });
  const handler = limited((_, response: Response | undefined) => response);
  // Deno 2.9.10 would otherwise omit them.
  t.is(handler.length, 2);
  const respond = (response?: Response) => handler(new Request('http://app'), response);
  const reused = new Response(null, { status: 204 });
  const proxied = await fetch('data:,proxied');
  const originals = [reused, reused, Response.redirect('http://elsewhere/'), proxied];
  for (const [at, original] of originals.entries()) {
    const response = (await respond(original)) as Response;
    t.deepEqual(
      [response.status, response.headers.get('Location'), remainingIn(response), await response.text()],
      [
        original.status,
        original.headers.get('Location'),
        [LIMIT - 1 - at],
        original === proxied ? 'proxied' : '',
      ],
    );
  }
  for (const special of [Response.error(), undefined]) t.is(await respond(special), special);
});

/** Like the class that @hono/node-server 1.19 puts in place of the global one, it has other headers until its body is read. */
class LazyResponse extends Response {
  constructor(body: string | null, init: ResponseInit) {
    super(body, init);
    const early = new Headers(init.headers);
    const readBody = () => {
      for (const name of ['headers', 'body']) Reflect.deleteProperty(this, name);
      return this.body;
    };
    Object.defineProperties(this, {
      headers: { configurable: true, value: early },
      body: { configurable: true, get: readBody },
    });
  }
}

test('a response keeps the changes to its headers, even if reading its body undoes them', async (t) => {
  const limited = clientOf().middleware.fetch({ name: () => 'api:lazy responses', fail: 'closed' });
  for (const [at, body] of ['hello', null].entries()) {
    const original = new LazyResponse(body, { headers: { 'X-Powered-By': 'Hono' } });
    original.headers.delete('X-Powered-By');
    for (const cookie of ['a=1', 'b=2']) original.headers.append('Set-Cookie', cookie);
    const response = await limited(() => original)(new Request('http://app'));
    t.deepEqual(
      [
        response.headers.has('X-Powered-By'),
        response.headers.getSetCookie(),
        remainingIn(response),
        await response.text(),
      ],
      [false, ['a=1', 'b=2'], [LIMIT - 1 - at], body ?? ''],
    );
  }
});

test('a Hono handler may return a reused or an immutable response', async (t) => {
  const reused = new Response(null, { status: 204 });
  const responses = [reused, reused, await fetch('data:,proxied')];
  const limited = clientOf().middleware.hono({ name: () => 'api:hono responses', fail: 'closed' });
  const app = new Hono()
    .use(limited, limited)
    .get('/:at', (c) => responses[Number(c.req.param('at'))] as Response);
  app.onError((error, c) => c.text(error.message, 500));
  for (const [at, text] of ['', '', 'proxied'].entries()) {
    const response = await app.request(`/${at}`);
    t.deepEqual([remainingIn(response).toSorted(), await response.text()], [[8 - 2 * at, 9 - 2 * at], text]);
  }
  t.regex(await (await app.request('/3')).text(), /not finalized/);
});

/** Each framework has its own customer, whose checks go to `victim` first. Returns their names. */
async function admitsExactly(t: ExecutionContext, victim: NodeProcess, signal: 'SIGSTOP' | 'SIGKILL') {
  const apps = await Promise.all(
    Object.keys(FRAMEWORKS).map(async (framework) => {
      const name = await nameAt(victim, `api:${framework} ${signal}`);
      return { framework, name, app: await appOf(t, framework, clientOf()) };
    }),
  );
  const burst = async ({ app, name }: (typeof apps)[number], length: number) =>
    (await Promise.all(Array.from({ length }, () => app.send(name)))).map(({ status }) => status);
  // The fault hits while the first burst is in flight.
  const first = apps.map((one) => burst(one, LIMIT / 2));
  await Promise.race(first);
  victim.signal(signal);
  const second = apps.map((one) => burst(one, 2 * LIMIT));
  for (const [at, { framework, app }] of apps.entries()) {
    const statuses = (await Promise.all([first[at], second[at]])).flat().sort();
    t.deepEqual(statuses, [...Array(LIMIT).fill(200), ...Array(1.5 * LIMIT).fill(429)], framework);
    t.deepEqual([app.handled, app.errors], [LIMIT, []], framework);
  }
  return apps.map(({ name }) => name);
}

/** A name for which a client tries `node` first. */
async function nameAt(node: NodeProcess, prefix: string): Promise<string> {
  const fetch = async (url: unknown) =>
    Response.json({ value: `${url}`.startsWith(`${node.url}/`) ? '1' : '0' });
  const probe = clientOf({ fetch });
  for (let at = 0; ; at += 1) if ((await probe.value(`${prefix} ${at}`)) === 1n) return `${prefix} ${at}`;
}

const leader = () =>
  eventually('a node leads', async () => {
    for (const node of cluster.nodes)
      if (JSON.parse((await node.request('GET', '/status', undefined, 'admin')).body).isLeader) return node;
    return null;
  });

test('each framework admits exactly the limit while the leader is frozen, and counts once', async (t) => {
  const victim = await leader();
  const names = await admitsExactly(t, victim, 'SIGSTOP');
  // With more room, the checks that waited at the frozen node would count again if they had no ID.
  const others = clientOf({ nodes: urls.filter((url) => url !== victim.url), token: 'admin' });
  for (const name of names) await others.setPlan(name, { plan: 'free', limit: '1000/year' });
  victim.signal('SIGCONT');
  await victim.ready();
  const thawed = clientOf({ nodes: [victim.url], token: 'admin' });
  for (const name of names) t.is((await thawed.add(name, 1)).value, BigInt(LIMIT + 1));
});

test('with on-success, requests that get a 503 while two nodes are stalled cost nothing', async (t) => {
  const quorate = clientOf({ timeout: 500 });
  const apps = await Promise.all(
    Object.keys(FRAMEWORKS).map((framework) =>
      appOf(t, framework, quorate, { charge: 'on-success', fail: 'closed' }),
    ),
  );
  const stalled = cluster.nodes.slice(1);
  for (const node of stalled) node.signal('SIGSTOP');
  const responses = await Promise.all(
    apps.flatMap((app, at) => [1, 2, 3].map(() => app.send(`api:stalled ${at}`))),
  );
  for (const node of stalled) node.signal('SIGCONT');
  t.deepEqual(new Set(responses.map(({ status }) => status)), new Set([503]));
  await quorate.flush();
  for (const at of apps.keys()) t.like(await admin.available(`api:stalled ${at}`), { value: 0n, held: 0n });
});

test('each framework admits exactly the limit when the leader is killed', async (t) => {
  for (const name of await admitsExactly(t, await leader(), 'SIGKILL'))
    t.is(await admin.consistentValue(name), BigInt(LIMIT));
});

test('a TLS failure is a misconfiguration, and does not fail open', async (t) => {
  const untrusted = () =>
    Promise.reject(new TypeError('fetch failed', { cause: { code: 'SELF_SIGNED_CERT_IN_CHAIN' } }));
  const nodes = urls.map((url) => url.replace('http', 'https'));
  for (const transport of [{}, { fetch }, { fetch: untrusted }]) {
    const { middleware } = clientOf({ nodes, timeout: 1_000, ...transport });
    const limited = middleware.fetch({ name: () => 'api:tls', fail: 'open', onError: () => {} });
    const handle = limited(() => new Response('free'));
    // On a busy machine, the first check may time out before any handshake has failed.
    await eventually(
      'a request gets 500',
      async () => (await handle(new Request('http://a'))).status === 500 || null,
    );
    t.is((await handle(new Request('http://a'))).status, 500);
  }
});
