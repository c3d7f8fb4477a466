/** Runs on Bun and Deno. Serves a text behind both middlewares of the Fetch API, and prints what a client gets. */
import { Hono } from 'hono';
import { Quorate } from '../../clients/js/src/quorate.ts';

const { Bun, Deno } = globalThis as {
  Bun?: { serve(options: object): { port: number } };
  Deno?: { serve(options: object, handler: unknown): { addr: { port: number } } };
};
const ADDRESS = { hostname: '127.0.0.1', port: 0 };

const { middleware } = new Quorate({
  nodes: ['http://node'],
  fetch: async () => Response.json({ name: 'customer' }, { headers: { RateLimit: 'left' } }),
});
const options = { name: () => 'customer', fail: 'closed' } as const;
const hono = new Hono().use(middleware.hono(options)).get('/', (context) => context.text('hello'));
for (const handler of [middleware.fetch(options)(() => new Response('hello')), hono.fetch]) {
  const server =
    Bun?.serve({ ...ADDRESS, fetch: handler }) ?? Deno?.serve({ ...ADDRESS, onListen() {} }, handler).addr;
  const response = await fetch(`http://127.0.0.1:${server?.port}`);
  const [type] = String(response.headers.get('Content-Type')).split(';');
  const fields = ['Content-Length', 'RateLimit'].map((name) => response.headers.get(name));
  console.log(type, ...fields, await response.text());
}
process.exit();
