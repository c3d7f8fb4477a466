/** A rate-limited API. Any number of copies of this app share the same limits. */
import type { AddressInfo } from 'node:net';
import express, { type ErrorRequestHandler, type Response } from 'express';
// In your own project, import from 'quorate-client'.
import { type Allowance, OutOfBounds, Quorate, QuorateError } from '../../client/src/quorate.ts';

const {
  QUORATE_NODES = 'http://127.0.0.1:7777,http://127.0.0.1:7778,http://127.0.0.1:7779',
  QUORATE_TOKEN,
  PORT = '3000',
} = process.env;

/** Stands in for your authentication: the customer that each API key belongs to. */
const CUSTOMERS = new Map([
  ['key-1', 'acme'],
  ['key-2', 'umbrella'],
]);

const PLAN = {
  limits: [
    { max: 5, window: '1m' },
    { max: 1_000, window: 'month' },
  ],
  // An idle customer's counter is deleted once its windows have ended.
  expire: '1d',
};

const quorate = new Quorate({ nodes: QUORATE_NODES.split(','), token: QUORATE_TOKEN });
const app = express();

app.use((request, response, next) => {
  const customer = CUSTOMERS.get(request.get('X-API-Key') ?? '');
  if (customer === undefined) return response.status(401).json({ error: 'invalid-api-key' });
  response.locals.counter = `requests:${customer}`;
  return next();
});

// This route comes before the limiter, so checking the quota is free.
app.get('/quota', async (_request, response) => {
  response.json(await quorate.quota(response.locals.counter, PLAN));
});

// The client retries at other nodes with an idempotency key, so a request is never charged twice.
app.use(async (_request, response, next) => {
  setRemaining(response, await quorate.add(response.locals.counter, 1, PLAN));
  next();
});

app.get('/hello', (_request, response) => {
  response.json({ message: 'Hello!' });
});

const handleError: ErrorRequestHandler = (error, _request, response, next) => {
  if (error instanceof OutOfBounds) {
    setRemaining(response, error);
    if (error.retryAfter !== null) response.set('Retry-After', `${error.retryAfter}`);
    // Some SDKs would otherwise retry a spent quota, or sleep until it renews.
    if ((error.retryAfter ?? Infinity) > 60) response.set('X-Should-Retry', 'false');
    response.status(429).json({ error: error.code });
  } else if (error instanceof QuorateError) {
    // This fails closed. To serve requests during an outage instead, catch the error in the limiter.
    console.error(error.message);
    response.status(503).json({ error: 'rate-limiter-unavailable' });
  } else next(error);
};
app.use(handleError);

function setRemaining(response: Response, { remaining }: Allowance): void {
  if (remaining !== null) response.set('X-RateLimit-Remaining', `${remaining}`);
}

const server = app.listen(Number(PORT), '127.0.0.1', (error) => {
  if (error) throw error;
  console.log(`Listening on http://127.0.0.1:${(server.address() as AddressInfo).port}`);
});
