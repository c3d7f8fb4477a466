/** An API with a plan for each customer. Any number of copies of this app share the same limits. */
import type { AddressInfo } from 'node:net';
import { setTimeout } from 'node:timers/promises';
import express from 'express';
// In your own project, import from 'quorate-client'.
import { Quorate } from '../../clients/js/src/quorate.ts';

const { PORT = '3000' } = process.env;

/** Stands in for your authentication: the customer that each API key belongs to. */
const CUSTOMERS = new Map([
  ['key-1', 'stark'],
  ['key-2', 'wayne'],
]);

// It reads QUORATE_NODES and QUORATE_TOKEN.
const quorate = new Quorate();
const app = express();

app.use((request, response, next) => {
  const customer = CUSTOMERS.get(request.get('X-API-Key') ?? '');
  if (customer === undefined) return response.status(401).json({ error: 'invalid-api-key' });
  response.locals.counter = `api:${customer}`;
  return next();
});

// This route comes before the middleware, so checking the quota is free.
app.get('/quota', async (_request, response) => {
  response.json(await quorate.quota(response.locals.counter));
});

app.use(
  quorate.middleware.express({
    name: (_request, response) => response.locals.counter,
    charge: 'on-success',
    fail: 'closed',
  }),
);

app.get('/hello', (_request, response) => {
  response.json({ message: 'Hello!' });
});

const server = app.listen(Number(PORT), '127.0.0.1', (error) => {
  if (error) throw error;
  console.log(`Listening on http://127.0.0.1:${(server.address() as AddressInfo).port}`);
});

// A stream can outlast any grace period, so the last commits must not depend on the end of all requests.
process.once('SIGTERM', async () => {
  await Promise.race([new Promise((resolve) => server.close(resolve)), setTimeout(10_000)]);
  server.closeAllConnections();
  await quorate.flush({ signal: AbortSignal.timeout(10_000) });
  process.exit();
});
