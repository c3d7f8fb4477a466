/**
 * The routes of one counter. The functions know nothing of Koa: they take a request, and answer it or throw an
 * `HttpProblem`. So the fast path and Koa follow the same rules.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type Router from '@koa/router';
import type { RouterMiddleware } from '@koa/router';
import { quote } from '../api/quote.ts';
import type { CounterService, Outcome } from '../api/service.ts';
import type { Client } from '../auth/access.ts';
import { RESET } from '../counter/operation.ts';
import { MAX_DIGITS, MAX_INCREMENT_BODY } from '../limits.ts';
import { type Answer, outcomeAnswer, type Respond, respond, toChange } from './answer.ts';
import { type Authenticator, demand } from './authenticator.ts';
import { readBody } from './body.ts';
import { HttpProblem } from './errors.ts';
import { keyOf } from './keys.ts';
import { operationAnswer, operationOf, setAnswer, setOperationOf } from './operations.ts';
import { decodeName, refuseParameters, targetOf } from './target.ts';
import { EVENT_STREAM, watch } from './watch-route.ts';

/** They capture the segment of the counter's name as it was sent. */
export const INCREMENT_PATH = /^\/counter\/([^/]+)$/;
const VALUE_PATH = /^\/counter\/([^/]+)(?:\/value)?$/;
const CONSISTENT_VALUE_PATH = /^\/counter\/([^/]+)\/consistent_value$/;

/** A POST or PUT to one counter. */
export interface Write {
  /** The path segment with the name, as it was sent. */
  readonly segment: string;
  readonly query: string;
  readonly headers: IncomingHttpHeaders;
  /** The whole body, a character for each byte. */
  readonly body: string;
}

export function add(
  service: CounterService,
  client: Client,
  { segment, query, headers, body }: Write,
  done: Respond,
): void {
  const name = decodeName(segment);
  demand(client, 'add', name);
  const own = client.use(service);
  const key = keyOf(headers, service);
  if (query === '' && key === null) {
    const amount = parseAmount(body);
    own.increment(name, amount, (outcome) => done(toChange(outcomeAnswer(name, service, outcome))));
    return;
  }
  const step = operationOf(query, body);
  const told = (outcome: Outcome) =>
    done(toChange(operationAnswer(name, service, step, outcome), key !== null));
  own.step(name, step, key, told);
}

/** Replaces the counter's value and TTL in one operation, and responds with the new value. */
export function set(
  service: CounterService,
  client: Client,
  { segment, query, headers, body }: Write,
  done: Respond,
): void {
  const name = decodeName(segment);
  demand(client, 'add', name);
  const key = keyOf(headers, service);
  const respondWith = (outcome: Outcome) => done(toChange(setAnswer(name, service, outcome), key !== null));
  client.use(service).step(name, setOperationOf(query, body), key, respondWith);
}

/** Sets the counter to 0, and answers its last value. */
function remove(
  service: CounterService,
  client: Client,
  segment: string,
  headers: IncomingHttpHeaders,
  done: Respond,
): void {
  const name = decodeName(segment);
  demand(client, 'add', name);
  const key = keyOf(headers, service);
  const told = (outcome: Outcome) => done(toChange(setAnswer(name, service, outcome), key !== null));
  client.use(service).step(name, RESET, key, told);
}

export function value(service: CounterService, client: Client, segment: string, done: Respond): void {
  const name = decodeName(segment);
  demand(client, 'read', name);
  service.value(name, (outcome) => {
    const answer = outcomeAnswer(name, service, outcome, 'local');
    const isStale = outcome.type === 'read' && service.isolation()?.isLasting === true;
    done(isStale ? { ...answer, headers: { ...answer.headers, 'Counter-Stale': 'true' } } : answer);
  });
}

export function consistentValue(
  service: CounterService,
  client: Client,
  segment: string,
  query: string,
  done: Respond,
): void {
  const name = decodeName(segment);
  demand(client, 'read', name);
  const all = demandsAll(query);
  client
    .use(service)
    .consistentValue(name, { all }, (outcome) => done(outcomeAnswer(name, service, outcome)));
}

function demandsAll(query: string): boolean {
  if (query === '') return false;
  const demands = new URLSearchParams(query).getAll('nodes');
  const other = demands.find((demand) => demand !== 'all');
  if (other !== undefined) {
    throw new HttpProblem(
      'bad-request',
      `nodes in a query can only be "all" (to hear every node); got ${quote(other)}`,
    );
  }
  return demands.length > 0;
}

const PRECONDITIONS = ['if-match', 'if-none-match', 'if-unmodified-since'];

/** Ignoring a precondition would overwrite the very value that the client wants to protect (RFC 9110, section 13.1). */
function rejectPreconditions(headers: IncomingHttpHeaders): void {
  const header = PRECONDITIONS.find((name) => name in headers);
  if (header !== undefined)
    throw new HttpProblem('bad-request', `the ${header} header is not supported; nothing was changed`);
}

export function mountCounters(
  router: Router,
  service: CounterService,
  authenticator: Authenticator,
  bodyTimeoutMs: number,
): void {
  const limits = { maxBytes: MAX_INCREMENT_BODY, timeoutMs: bodyTimeoutMs };
  const writing =
    (write: typeof add): RouterMiddleware =>
    async (ctx) => {
      const segment = segmentOf(ctx.captures);
      const { query } = targetOf(ctx.url);
      const { headers } = ctx.req;
      decodeName(segment);
      rejectPreconditions(headers);
      const body = (await readBody(ctx.req, ctx.res, limits)).toString('latin1');
      const client = authenticator.clientFrom(ctx.req);
      respond(ctx, await answered((done) => write(service, client, { segment, query, headers, body }, done)));
    };
  router.post(INCREMENT_PATH, writing(add));
  router.put(INCREMENT_PATH, writing(set));
  router.delete(INCREMENT_PATH, async (ctx) => {
    refuseParameters(targetOf(ctx.url).query);
    rejectPreconditions(ctx.req.headers);
    const segment = segmentOf(ctx.captures);
    const client = authenticator.clientFrom(ctx.req);
    respond(ctx, await answered((done) => remove(service, client, segment, ctx.req.headers, done)));
  });
  router.get(VALUE_PATH, async (ctx) => {
    const segment = segmentOf(ctx.captures);
    const client = authenticator.clientFrom(ctx.req);
    if (ctx.req.headers.accept?.includes(EVENT_STREAM) === true && ctx.method === 'GET') {
      const name = decodeName(segment);
      demand(client, 'read', name);
      watch(service, client, name, ctx.req, ctx.res);
      ctx.respond = false;
      return;
    }
    respond(ctx, await answered((done) => value(service, client, segment, done)));
  });
  router.get(CONSISTENT_VALUE_PATH, async (ctx) => {
    const segment = segmentOf(ctx.captures);
    const { query } = targetOf(ctx.url);
    const client = authenticator.clientFrom(ctx.req);
    respond(ctx, await answered((done) => consistentValue(service, client, segment, query, done)));
  });
}

function answered(ask: (done: Respond) => void): Promise<Answer> {
  return new Promise(ask);
}

function segmentOf(captures: string[] | undefined): string {
  const segment = captures?.[0];
  if (segment === undefined) throw new TypeError('the router did not capture the segment of the name');
  return segment;
}

/** So few digits that a number is exact. */
const SHORT_AMOUNT = /^[0-9]{1,15}$/;
const AMOUNT = /^[\t-\r ]*([0-9]+)[\t-\r ]*$/;
const LEADING_ZEROS = /^0+(?=[0-9])/;

/**
 * The amount of an increment: decimal digits, with ASCII white space around them or none. Leading zeros add nothing and
 * are not counted as digits. `body`: a character for each byte.
 */
export function parseAmount(body: string): bigint {
  if (SHORT_AMOUNT.test(body)) return BigInt(Number(body));
  const digits = AMOUNT.exec(body)?.[1];
  if (digits === undefined) {
    const got = body === '' ? 'an empty body' : quote(Buffer.from(body, 'latin1').toString());
    throw new HttpProblem(
      'bad-request',
      `the body must be a non-negative integer in decimal digits, like 42; got ${got}`,
    );
  }
  const significant = digits.replace(LEADING_ZEROS, '').length;
  if (significant > MAX_DIGITS) {
    throw new HttpProblem(
      'bad-request',
      `an increment may have at most ${MAX_DIGITS} digits; this one has ${significant}`,
    );
  }
  return BigInt(digits);
}
