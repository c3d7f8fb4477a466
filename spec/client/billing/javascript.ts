/** The application of README.md, in the framework that the first argument names. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type RequestListener, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout } from 'node:timers/promises';
import { Quorate } from '../../../clients/js/src/quorate.ts';

const quorate = new Quorate({ timeout: 60_000 });
const TIMEOUT_MS = 2_000;

function optionsOf<Args extends unknown[]>(header: (name: string, ...args: Args) => unknown) {
  const misses = (status: number, ...args: Args) => status === 404 && Boolean(header('bill-misses', ...args));
  return {
    name: (...args: Args) => header('customer', ...args) as string,
    charge: 'on-success',
    fail: 'closed',
    billable: process.env.BILLABLE === 'misses' ? misses : undefined,
  } as const;
}

async function* pieces(breakAfter?: () => Promise<unknown>) {
  for (;;) {
    yield Buffer.from('piece\n');
    await (breakAfter?.() ?? setTimeout(50));
    if (breakAfter) throw new Error('the stream broke');
  }
}

/** The routes that every framework has. */
async function answer(path: string, gate: unknown) {
  const wait = () => fetch(`${gate}`);
  const [, route, status = 200] = path.split('/');
  if (route === 'throw') throw new Error('the handler failed');
  if (route === 'gated' || route === 'timeout') await wait();
  const body = route === 'stream' ? pieces() : route === 'broken' ? pieces(wait) : null;
  if (path === '/items') return { status: 308, headers: { Location: '/items/' }, body };
  return { status: Number(status || 200), headers: {}, body };
}

/** Returns whether it has answered a handshake, which it does on the socket, as the package ws does. */
function handleRaw({ url, socket }: IncomingMessage, response: ServerResponse): boolean {
  if (url?.startsWith('/hints/')) response.writeEarlyHints({ link: '</style.css>; rel=preload' });
  if (url === '/socket')
    socket.write('HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n');
  if (url === '/socket/refused') socket.end('HTTP/1.1 403 Forbidden\r\n\r\n', () => socket.destroy());
  return url?.startsWith('/socket') === true;
}

async function responseTo(request: Request): Promise<Response> {
  const { body, ...init } = await answer(new URL(request.url).pathname, request.headers.get('gate'));
  return new Response(body && ReadableStream.from(body), init);
}

function listenerOf(handler: (request: Request) => Response | Promise<Response>): RequestListener {
  return async ({ url, method = 'GET', headers }, outgoing) => {
    try {
      const response = await handler(
        new Request(`http://app${url}`, { method, headers: headers as Record<string, string> }),
      );
      await pipeline(response.body ?? [], outgoing.writeHead(response.status, [...response.headers].flat()));
    } catch {
      outgoing.destroy();
    }
  };
}

const FRAMEWORKS: Readonly<Record<string, () => Promise<RequestListener>>> = {
  async express() {
    const app = (await import('express')).default();
    app.use('/timeout', (_, response, next) => {
      void setTimeout(TIMEOUT_MS).then(() => response.sendStatus(503));
      next();
    });
    app.use(
      quorate.middleware.express(optionsOf((name, request: IncomingMessage, _) => request.headers[name])),
    );
    return app.use(async (request, response) => {
      if (handleRaw(request, response)) return;
      const { status, headers, body } = await answer(request.path, request.headers.gate);
      await pipeline(body ?? [], response.status(status).set(headers));
    });
  },
  async koa() {
    const app = new (await import('koa')).default();
    app.use((ctx, next) => {
      if (ctx.path !== '/timeout') return next();
      return Promise.race([next(), setTimeout(TIMEOUT_MS).then(() => ctx.throw(503))]);
    });
    app.use(
      quorate.middleware.koa(optionsOf((name, ctx: { req: IncomingMessage }) => ctx.req.headers[name])),
    );
    app.use(async (ctx) => {
      ctx.respond = !handleRaw(ctx.req, ctx.res);
      // Like koa-easy-ws, it keeps the handler running for as long as the connection lasts.
      if (!ctx.respond) return void (await once(ctx.socket, 'close'));
      const { status, headers, body } = await answer(ctx.path, ctx.headers.gate);
      ctx.body = body ? Readable.from(body) : '';
      ctx.status = status;
      ctx.set(headers as Record<string, string>);
    });
    return app.callback();
  },
  async fastify() {
    const app = (await import('fastify')).default();
    app.addHook('onRequest', async ({ url }, reply) => {
      if (url === '/timeout') void setTimeout(TIMEOUT_MS).then(() => void reply.code(503).send());
    });
    app.addHook(
      'onRequest',
      quorate.middleware.fastify(optionsOf((name, request: IncomingMessage) => request.headers[name])),
    );
    app.all('/*', async (request, reply) => {
      if (handleRaw(request.raw, reply.raw)) return reply.hijack();
      const { status, headers, body } = await answer(request.url, request.headers.gate);
      return reply
        .code(status)
        .headers(headers)
        .send(body ? Readable.from(body) : '');
    });
    await app.ready();
    return app.routing;
  },
  async hono() {
    const [{ Hono }, { timeout }] = await Promise.all([import('hono'), import('hono/timeout')]);
    const app = new Hono().use('/timeout', timeout(TIMEOUT_MS));
    app.use(
      quorate.middleware.hono(optionsOf((name, c: { req: { raw: Request } }) => c.req.raw.headers.get(name))),
    );
    return listenerOf(app.all('*', (c) => responseTo(c.req.raw)).fetch);
  },
  async fetch() {
    const limit = quorate.middleware.fetch(optionsOf((name, request: Request) => request.headers.get(name)));
    return listenerOf(limit(responseTo));
  },
};

const listener = await FRAMEWORKS[`${process.argv[2]}`]?.();
const server = createServer(listener).listen(Number(process.env.PORT), '127.0.0.1');
server.on('upgrade', (request, socket) => {
  const response = new ServerResponse(request);
  response.assignSocket(socket.on('error', () => {}).resume() as Socket);
  listener?.(request, response);
});

process.once('SIGTERM', async () => {
  await Promise.race([new Promise((resolve) => server.close(resolve)), setTimeout(1_000)]);
  server.closeAllConnections();
  await quorate.flush({ signal: AbortSignal.timeout(10_000) });
  process.exit();
});
