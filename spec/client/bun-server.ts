/** Runs on Bun. Serves a text behind both middlewares of the Fetch API, and prints what a client gets. */
import { Hono } from 'hono';
import { Quorate } from '../../client/src/quorate.ts';

declare const Bun: { serve(options: object): { url: URL; stop(closeConnections: boolean): void } };

const { middleware } = new Quorate({
  nodes: ['http://node'],
  fetch: async () => Response.json({ name: 'customer' }, { headers: { RateLimit: 'left' } }),
});
const options = { name: () => 'customer', fail: 'closed' } as const;
const hono = new Hono().use(middleware.hono(options)).get('/', (context) => context.text('hello'));
for (const handler of [middleware.fetch(options)(() => new Response('hello')), hono.fetch]) {
  const server = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: handler });
  const response = await fetch(server.url);
  const [type] = String(response.headers.get('Content-Type')).split(';');
  console.log(type, response.headers.get('RateLimit'), await response.text());
  server.stop(true);
}
