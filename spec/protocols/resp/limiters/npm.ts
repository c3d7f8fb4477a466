/** Applications that use the rate limiters from npm. Only the limit, the window and the key differ from the defaults. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import fastifyRateLimit, { type RateLimitPluginOptions } from '@fastify/rate-limit';
import express, { type ErrorRequestHandler } from 'express';
import { rateLimit } from 'express-rate-limit';
import Fastify from 'fastify';
import { Hono } from 'hono';
import { RedisStore as HonoStore, rateLimiter } from 'hono-rate-limiter';
import { Redis } from 'ioredis';
import { RedisStore as ExpressStore, type RedisReply } from 'rate-limit-redis';
import { RateLimiterRedis, RateLimiterRes } from 'rate-limiter-flexible';
import { createClient } from 'redis';
import { type Start, WINDOW_SECONDS } from './checks.ts';

export const WINDOW_MS = 1_000 * WINDOW_SECONDS;

export interface Connection {
  readonly send: (...command: string[]) => Promise<unknown>;
  readonly close: () => void;
}

export async function ioredis(port: number) {
  const client = new Redis(port, '127.0.0.1').on('error', () => {});
  const send = (name = '', ...args: string[]) => client.call(name, ...args);
  return { client, send, close: () => client.disconnect() };
}

export async function nodeRedis(port: number) {
  const client = createClient({ url: `redis://127.0.0.1:${port}` }).on('error', () => {});
  await client.connect();
  const send = (...command: string[]) => client.sendCommand(command);
  return { client, send, close: () => client.destroy() };
}

export const CLIENTS = { ioredis, 'node-redis': nodeRedis };
export type ClientName = keyof typeof CLIENTS;

function isAdmitted(status: number, body: string): boolean {
  if (status !== 200 && status !== 429) throw new Error(`${status} ${body}`);
  return status === 200;
}

export function expressStore({ send }: Connection): ExpressStore {
  return new ExpressStore({ sendCommand: (...command) => send(...command) as Promise<RedisReply> });
}

function withExpress(name: ClientName): Start {
  return async (port, limit) => {
    const connection = await CLIENTS[name](port);
    const store = expressStore(connection);
    const onError: ErrorRequestHandler = (error, _, response, __) => response.status(500).end(String(error));
    const server = express()
      .use(rateLimit({ store, limit, windowMs: WINDOW_MS, keyGenerator: ({ path }) => path }))
      .use((_, response) => response.end())
      .use(onError)
      .listen(0, '127.0.0.1');
    await once(server, 'listening');
    return {
      async request(key) {
        const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/${key}`);
        return isAdmitted(response.status, await response.text());
      },
      close() {
        server.close();
        connection.close();
      },
    };
  };
}

export async function flexible(name: ClientName, port: number, points: number, duration = WINDOW_SECONDS) {
  const { client: storeClient, close } = await CLIENTS[name](port);
  const useRedisPackage = name === 'node-redis';
  return { limiter: new RateLimiterRedis({ storeClient, points, duration, useRedisPackage }), close };
}

function withFlexible(name: ClientName): Start {
  return async (port, limit) => {
    const { limiter, close } = await flexible(name, port, limit);
    const onRejection = (reason: unknown) =>
      reason instanceof RateLimiterRes ? false : Promise.reject(reason);
    return { request: (key) => limiter.consume(key).then(() => true, onRejection), close };
  };
}

export async function fastifyApp(port: number, options: RateLimitPluginOptions) {
  const { client: redis, close } = await ioredis(port);
  const app = Fastify().addHook('onClose', async () => close());
  await app.register(fastifyRateLimit, {
    redis,
    timeWindow: WINDOW_MS,
    keyGenerator: ({ url }) => url,
    ...options,
  });
  return app.get('/:key', async () => '');
}

const withFastify: Start = async (port, max) => {
  const app = await fastifyApp(port, { max });
  return {
    request: (key) => app.inject(`/${key}`).then(({ statusCode, body }) => isAdmitted(statusCode, body)),
    close: () => app.close(),
  };
};

/** The store expects the methods of Upstash's client. It loads its scripts through `loader`. */
export function honoStore({ send }: Connection, loader = send): HonoStore {
  const client = {
    scriptLoad: (script: string) => loader('SCRIPT', 'LOAD', script),
    evalsha: (sha: string, keys: string[], args: string[]) =>
      send('EVALSHA', sha, `${keys.length}`, ...keys, ...args),
    decr: (key: string) => send('DECR', key),
    del: (key: string) => send('DEL', key),
  };
  return new HonoStore({ client } as ConstructorParameters<typeof HonoStore>[0]);
}

const withHono: Start = async (port, limit) => {
  const connection = await ioredis(port);
  const store = honoStore(connection);
  const app = new Hono()
    .use(rateLimiter({ store, limit, windowMs: WINDOW_MS, keyGenerator: ({ req }) => req.path }))
    .get('/:key', (context) => context.text(''))
    .onError((error, context) => context.text(String(error), 500));
  return {
    async request(key) {
      const response = await app.request(`/${key}`);
      return isAdmitted(response.status, await response.text());
    },
    close: connection.close,
  };
};

export const NPM_LIMITERS: Readonly<Record<string, Start>> = {
  'rate-limit-redis with ioredis': withExpress('ioredis'),
  'rate-limit-redis with node-redis': withExpress('node-redis'),
  'rate-limiter-flexible with ioredis': withFlexible('ioredis'),
  'rate-limiter-flexible with node-redis': withFlexible('node-redis'),
  '@fastify/rate-limit': withFastify,
  'hono-rate-limiter': withHono,
};
