/** Enforces a customer's plan on HTTP requests. `#decider` has all the rules, and each framework's form only delivers its decision. */

import { type Allowance, allowanceOf } from './allowance.ts';
import { checkFunctions, checkOptions, type Integer, integerOf, invalid, pathOf, show } from './arguments.ts';
import {
  isBillable,
  NO_STATUS,
  type NodeResponse,
  ResponseWatch,
  type Settle,
  settleOnReturn,
  settlerOf,
} from './charge.ts';
import type { Clock } from './clock.ts';
import { QuorateError } from './errors.ts';
import type { Gateway, Verdict } from './gateway.ts';
import { serializable } from './json.ts';
import { randomId } from './keys.ts';
import { Lease, timed } from './lease.ts';
import { HOLD_TTL_MS, JOB_RETENTION_MS, MAX_DIGITS } from './limits.ts';
import { notify, throttledLog } from './log.ts';
import type { Reply } from './reply.ts';
import { hasBody } from './runtime.ts';
import { Job, type JobContext, TOO_MANY_SETTLEMENTS } from './with-holds.ts';

type Awaitable<T> = T | PromiseLike<T>;

/** `Args` are what the framework passes for a request. */
export interface MiddlewareOptions<Args extends unknown[]> {
  /** Returns the name of the customer's counter, which a policy must match. Without a valid name, the request gets 400. */
  readonly name: (...args: Args) => Awaitable<string | null | undefined>;
  /** The amount to charge, by default 1. A cost of 0 charges nothing, but is rejected if nothing remains. */
  readonly cost?: Integer | ((...args: Args) => Awaitable<Integer>) | undefined;
  /**
   * `'upfront'`, the default, charges before the handler runs, whatever becomes of the request. `'on-success'` holds the cost
   * while it runs, and charges only for a response that is `billable`. That takes a second write.
   */
  readonly charge?: 'upfront' | 'on-success' | undefined;
  /** With `'on-success'`, decides whether a response is charged, as its status is sent. By default, 2xx, 304 and 101 are. */
  readonly billable?: ((status: number, ...args: Args) => boolean) | undefined;
  /**
   * While the cluster is unavailable, `'closed'` responds with 503, and `'open'` admits requests, except those of a customer whom
   * this client has just seen rejected. No other error fails open.
   */
  readonly fail: 'open' | 'closed';
  /** Returns true for a request that is neither checked nor charged. A CORS preflight never is. */
  readonly skip?: ((...args: Args) => Awaitable<boolean>) | undefined;
  /** Returns the response to a rejected request, to which the RateLimit headers are added, or undefined for the default 429. */
  readonly onRejected?:
    | ((rejection: Rejection, ...args: Args) => Awaitable<Response | undefined>)
    | undefined;
  /** Called for each request that could not be checked. By default, the console gets one line per code every 10 seconds. */
  readonly onError?: ((error: QuorateError, ...args: Args) => unknown) | undefined;
}

/** Why a customer's request was turned away, and what is left of each limit. Nothing was charged. */
export interface Rejection extends Allowance {
  /**
   * `quota-exceeded` means that `max` or a limit of a day or longer has too little left, including credits and overage.
   * `rate-limited` is for a rate or a shorter limit. With `uncountable`, the node logs the cause, such as the token's `newCounters`.
   */
  readonly reason: keyof typeof DETAILS;
  /** The name of the counter. */
  readonly name: string;
  /** Seconds until the request may fit; null if waiting won't help. */
  readonly retryAfter: number | null;
}

// The client imports no framework, so these describe the parts that it uses.

/** Applies unless TypeScript infers the framework's own type, or the options' functions declare it. */
// biome-ignore lint/suspicious/noExplicitAny: `unknown` would reject every use of the request.
type Untyped = any;

interface HonoContext {
  readonly req: { readonly raw: Request };
  readonly finalized: boolean;
  get res(): Response;
  set res(response: Response | undefined);
  newResponse(body: Response['body'], init: Response): Response;
}

interface NodeRequest {
  readonly method?: string;
  readonly headers: Readonly<Record<string, unknown>>;
}

interface KoaContext extends NodeRequest {
  status: number;
  body: unknown;
  readonly res: NodeResponse;
}

interface FastifyReply {
  readonly raw: NodeResponse;
  getHeader(name: string): unknown;
  header(name: string, value: string | string[]): unknown;
  code(status: number): unknown;
  send(body: unknown): unknown;
}

type Fields = Record<string, string>;

interface Decision {
  /** To be added to the response. */
  readonly headers: Fields;
  /** The response in place of the handler's, unless the request is admitted. */
  readonly response?: Response;
  /** Set if the cost is only held. It must be called. */
  readonly settle?: Settle | undefined;
}

const UNCHARGED: Decision = { headers: {} };

/**
 * Each method returns a middleware that charges each request, and responds with 429 if the customer's plan doesn't allow it. An
 * error from `name`, `cost`, `skip` or `onRejected` goes to the framework. The methods throw if an option is invalid.
 */
export class Middleware {
  readonly #gateway: Gateway;
  readonly #jobs: JobContext;

  constructor(gateway: Gateway, jobs: JobContext) {
    this.#gateway = gateway;
    this.#jobs = jobs;
  }

  /** Returns a function that wraps a handler of the Fetch API, as in Next.js, Bun and Deno. */
  fetch<Args extends [request: Request, ...rest: Untyped[]] = [request: Request]>(
    options: MiddlewareOptions<Args>,
  ): <Rest extends unknown[], Result extends Response | undefined>(
    handler: (...args: [...Args, ...Rest]) => Awaitable<Result>,
  ) => (...args: [...Args, ...Rest]) => Promise<Response | Result> {
    const decide = this.#decider(options);
    return (handler) => {
      const limited = async (...args: Parameters<typeof handler>) => {
        const { headers, response, settle } = await decide(args[0] as Request, args as Untyped);
        if (response !== undefined) return withHeaders(response, headers);
        // Bun's handlers return nothing after a WebSocket upgrade.
        const result = await settleOnReturn(
          settle,
          () => handler(...args),
          (one) => one?.status ?? 101,
        );
        return result && withHeaders(result, headers);
      };
      // Deno.serve passes no arguments to a function that declares none.
      return Object.defineProperty(limited, 'length', { value: 2 });
    };
  }

  /** For `app.use` or a route of Hono. The options' functions get the context. */
  hono<Context = Untyped>(
    options: MiddlewareOptions<[context: Context]>,
  ): (context: Context, next: () => Promise<void>) => Promise<Response | undefined> {
    const decide = this.#decider(options);
    return async (given, next) => {
      const context = given as HonoContext;
      const { headers, response: rejection, settle } = await decide(context.req.raw, [given]);
      // This keeps the headers that earlier middlewares have set.
      if (rejection !== undefined)
        return withHeaders(context.newResponse(rejection.body, rejection), headers);
      // Hono drops earlier headers if the handler returns a Response of its own.
      await settleOnReturn(settle, next, () => (context.finalized ? context.res.status : NO_STATUS));
      // Hono reports a handler that has returned nothing.
      if (!context.finalized) return undefined;
      const response = withHeaders(context.res, headers);
      // Hono would otherwise copy the new response, and overwrite its headers with those of the old one.
      context.res = undefined;
      context.res = response;
      return undefined;
    };
  }

  /** For `app.use` or a route of Express. The options' functions get the request and the response. */
  express<Req = Untyped, Res = Untyped>(
    options: MiddlewareOptions<[request: Req, response: Res]>,
  ): (request: Req, response: Res, next: (error?: unknown) => void) => void {
    const decide = this.#decider(options);
    return (request, given, next) => {
      const outgoing = given as NodeResponse;
      const deliver = async ({ headers, response, settle }: Decision) => {
        // `onRejected` or a timeout has responded already.
        if (outgoing.headersSent) return void settle?.(NO_STATUS);
        append(outgoing, headers);
        if (response === undefined) return this.#admit(settle, outgoing);
        const body = await transfer(response, outgoing);
        outgoing.statusCode = response.status;
        outgoing.end(body);
        return false;
      };
      proceed(decide(request as NodeRequest, [request, given]).then(deliver), next);
    };
  }

  /** For `app.use` or a route of Koa. The options' functions get the context. */
  koa<Context = Untyped>(
    options: MiddlewareOptions<[context: Context]>,
  ): (context: Context, next: () => Promise<unknown>) => Promise<void> {
    const decide = this.#decider(options);
    return async (given, next) => {
      const context = given as KoaContext;
      const { headers, response, settle } = await decide(context, [given]);
      append(context.res, headers);
      if (response !== undefined) {
        [context.status, context.body] = [response.status, await transfer(response, context.res)];
        return;
      }
      // A handler may send its status itself, and stream for a long time before it returns.
      const watch = settle && new ResponseWatch(settle, context.res);
      await next().catch((error: unknown) => {
        watch?.settle(NO_STATUS);
        throw error;
      });
      // Until now, the status was Koa's default of 404.
      watch?.pollForHangUp(this.#jobs);
    };
  }

  /** An `onRequest` or `preHandler` hook for Fastify. The options' functions get the request. */
  fastify<Req = Untyped>(
    options: MiddlewareOptions<[request: Req]>,
  ): (request: unknown, reply: unknown, done: (error?: Error) => void) => void {
    const decide = this.#decider(options);
    // After an async hook, Fastify runs the handler unless the reply has already been sent, which an `onSend` hook can delay.
    return (request, given, done) => {
      const reply = given as FastifyReply;
      const fields = { getHeader: reply.getHeader.bind(reply), setHeader: reply.header.bind(reply) };
      const deliver = async ({ headers, response, settle }: Decision) => {
        append(fields, headers);
        if (response === undefined) return this.#admit(settle, reply.raw);
        const body = await transfer(response, fields);
        reply.code(response.status);
        reply.send(body);
        return false;
      };
      proceed(decide(request as NodeRequest, [request as Req]).then(deliver), done);
    };
  }

  #admit(settle: Settle | undefined, response: NodeResponse): true {
    if (settle !== undefined) new ResponseWatch(settle, response).pollForHangUp(this.#jobs);
    return true;
  }

  #decider<Args extends unknown[]>(
    options: MiddlewareOptions<Args>,
  ): (request: Request | NodeRequest, args: Args) => Promise<Decision> {
    checkOptions(options, ['name', 'cost', 'charge', 'billable', 'fail', 'skip', 'onRejected', 'onError']);
    const {
      name,
      cost = 1,
      charge = 'upfront',
      billable,
      fail,
      skip,
      onRejected,
      onError = logErrors(this.#jobs.clock),
    } = options;
    if (typeof name !== 'function')
      throw invalid(`name must be a function of the request; got ${show(name)}`);
    checkFunctions({ billable, skip, onRejected, onError });
    if (typeof cost !== 'function') costOf(cost);
    if (charge !== 'upfront' && charge !== 'on-success')
      throw invalid(`charge must be 'upfront' or 'on-success'; got ${show(charge)}`);
    if (billable !== undefined && charge !== 'on-success')
      throw invalid(
        "billable requires charge: 'on-success', because an upfront charge comes before the status",
      );
    if (fail !== 'open' && fail !== 'closed')
      throw invalid(
        `fail must be 'open' or 'closed', to admit or reject requests in an outage; got ${show(fail)}`,
      );

    const decide = async (request: Request | NodeRequest, args: Args): Promise<Decision> => {
      if (isPreflight(request) || (skip !== undefined && (await skip(...args)))) return UNCHARGED;
      const counter = (await name(...args)) as string;
      const amount = typeof cost === 'function' ? await cost(...args) : cost;
      const verdict = await this.#check(counter, amount, charge === 'on-success');
      if ('error' in verdict) {
        notify(onError, verdict.error, ...args);
        const failsOpen = verdict.type === 'outage' && fail === 'open' && !this.#gateway.isRejected(counter);
        return failsOpen ? UNCHARGED : failure(verdict.type);
      }
      const headers = forwardedFrom(verdict.reply);
      if (verdict.type === 'admitted') {
        const rule = billable ? (status: number) => billable(status, ...args) : isBillable;
        return { headers, settle: verdict.job && settlerOf(verdict.job, rule) };
      }
      const rejection = rejectionOf(counter, verdict.reply);
      const own = await onRejected?.(rejection, ...args);
      const { reason } = rejection;
      return { headers, response: isResponse(own) ? own : problem(429, reason, DETAILS[reason]) };
    };
    return (request, args) => decide(request, args).catch(rethrow);
  }

  #check(name: string, given: Integer, holds: boolean): Awaitable<Checked> {
    try {
      checkName(name);
      const cost = costOf(given);
      return holds && cost > 0n ? this.#hold(name, cost) : this.#gateway.check(name, cost);
    } catch (error) {
      if (error instanceof QuorateError) return { type: 'invalid', error };
      throw error;
    }
  }

  /** Starts a job as `withHold` does, but the cluster admits it by the same rules as an upfront charge. */
  async #hold(name: string, amount: bigint): Promise<Checked> {
    const { clock, holds, settlements } = this.#jobs;
    if (settlements.isFull)
      return { type: 'busy', error: new QuorateError('too-many-calls', TOO_MANY_SETTLEMENTS) };
    const hold = { name, id: randomId(clock), retention: JOB_RETENTION_MS, amount };
    let isInDoubt = false;
    const onDoubt = () => {
      isInDoubt = true;
    };
    const { result, ...timing } = await timed(clock, (onSend) =>
      this.#gateway.check(name, amount, { id: hold.id, onSend, onDoubt }),
    );
    if (result.type === 'admitted')
      return { ...result, job: new Job(this.#jobs, [new Lease(clock, holds, hold, HOLD_TTL_MS, timing)]) };
    if (isInDoubt) settlements.release(hold, 'in doubt');
    return result;
  }
}

type Checked =
  (Verdict & { readonly job?: Job }) | { readonly type: 'invalid'; readonly error: QuorateError };

const NOT_IN_PREFLIGHTS = ['authorization', 'cookie', 'x-api-key', 'transfer-encoding'];

/** A browser sends one without a body or credentials (Fetch Standard, "CORS-preflight fetch"), so a customer can't use it to get free service. */
function isPreflight({ method, headers }: Request | NodeRequest): boolean {
  if (method !== 'OPTIONS') return false;
  const get = (name: string) =>
    (typeof headers.get === 'function' ? headers.get(name) : (headers as NodeRequest['headers'])[name]) ??
    null;
  if (Number(get('content-length')) > 0 || NOT_IN_PREFLIGHTS.some((name) => get(name) !== null)) return false;
  return get('access-control-request-method') !== null;
}

/** A framework may not take a thrown primitive for an error, and go on to the handler. */
function rethrow(error: unknown): never {
  throw Object(error) === error
    ? error
    : new Error(`a function in the middleware's options threw ${show(error)}`);
}

/** What a template literal makes of a missing value or an object, as a whole part of a name, or a prefix alone. */
const PLACEHOLDER = /(?:^|[:/=])(?:undefined|null|NaN|\[object \w+\])(?:$|[:/])|^[^:]*:$/;

function checkName(name: string): void {
  pathOf(name);
  // All requests without a customer would otherwise be admitted as the same one.
  if (PLACEHOLDER.test(name))
    throw invalid(`the name ${show(name)} was built from a missing value or an object`);
}

function costOf(given: Integer): bigint {
  const cost = integerOf('the cost', given);
  if (cost >= 0n && `${cost}`.length <= MAX_DIGITS) return cost;
  throw invalid(`the cost must not be negative or have more than ${MAX_DIGITS} digits; got ${cost}`);
}

const TITLES = {
  400: 'Bad Request',
  429: 'Too Many Requests',
  500: 'Internal Server Error',
  503: 'Service Unavailable',
} as const;

/** These are lists, with items from each middleware of a route. */
const LISTS = ['RateLimit', 'RateLimit-Policy'];
/** A node's other headers describe the cluster. */
const FORWARDED = [...LISTS, 'Retry-After', 'X-Should-Retry'];
const UNCHECKED = 'the rate limit cannot be checked';

const DETAILS = {
  'quota-exceeded': 'the quota is used up',
  'rate-limited': 'rate limit exceeded',
  blocked: 'this account is blocked',
  'no-plan': 'no plan allows this request',
  uncountable: 'this request cannot be counted',
} as const;

function forwardedFrom({ headers: fields }: Reply): Fields {
  const headers: Fields = {};
  for (const name of FORWARDED) {
    const value = fields.get(name);
    if (value !== null) headers[name] = value;
  }
  return headers;
}

function rejectionOf(name: string, reply: Reply): Rejection {
  const given = String(reply.json.reason);
  const reason = Object.hasOwn(DETAILS, given) ? (given as Rejection['reason']) : 'rate-limited';
  const seconds = reply.headers.get('Retry-After');
  return serializable({
    reason,
    name,
    retryAfter: seconds === null ? null : Number(seconds),
    ...allowanceOf(reply, undefined),
  });
}

/** `instanceof` would miss the classes with which frameworks replace the global one. */
function isResponse(value: unknown): value is Response {
  return typeof (value as Partial<Response> | undefined)?.arrayBuffer === 'function';
}

function failure(type: Exclude<Checked['type'], 'admitted' | 'rejected'>): Decision {
  if (type === 'invalid')
    return {
      headers: {},
      response: problem(400, 'bad-request', 'the customer or the cost is missing or invalid'),
    };
  if (type === 'misconfigured')
    return { headers: {}, response: problem(500, 'limit-misconfigured', UNCHECKED) };
  return {
    headers: { 'Retry-After': '1' },
    response: problem(503, 'limit-unavailable', `${UNCHECKED} right now`),
  };
}

/** A response in the format of RFC 9457. It goes to the end user, so it never quotes an error. */
function problem(status: keyof typeof TITLES, code: string, detail: string): Response {
  const body = JSON.stringify({ title: TITLES[status], status, code, detail });
  return new Response(body, { status, headers: { 'Content-Type': 'application/problem+json' } });
}

type Outgoing = Pick<NodeResponse, 'getHeader' | 'setHeader'>;

function append(response: Outgoing, headers: Fields): void {
  for (const [name, value] of Object.entries(headers)) {
    const earlier = LISTS.includes(name) ? response.getHeader(name) : undefined;
    response.setHeader(name, earlier === undefined ? value : `${earlier}, ${value}`);
  }
}

/** Copies the headers of a Fetch API response to one of node:http, and returns its body. */
async function transfer(from: Response, to: Outgoing): Promise<unknown> {
  for (const [name, value] of from.headers)
    to.setHeader(name, name === 'set-cookie' ? from.headers.getSetCookie() : value);
  // Koa would send any other array of bytes as JSON.
  const { Buffer } = globalThis as unknown as { readonly Buffer: { from(bytes: ArrayBuffer): unknown } };
  return Buffer.from(await from.arrayBuffer());
}

/** Continues a chain of callbacks if the request is admitted. */
function proceed(isAdmitted: Promise<boolean | undefined>, next: (error?: Error) => void): void {
  isAdmitted.then((admitted) => admitted && next(), next);
}

/** Changes the response in place if it can, because a copy loses its class, and turns a body of known length into a stream. */
function withHeaders(response: Response, headers: Fields): Response {
  // A WebSocket upgrade and a network error can't be copied.
  if (response.status < 200) return response;
  const appendTo = (target: Response) => {
    for (const [name, value] of Object.entries(headers))
      if (LISTS.includes(name) || !target.headers.has(name)) target.headers.append(name, value);
    return target;
  };
  const { headers: own, status, statusText } = response;
  const copyWith = (body: Response['body']) =>
    appendTo(new Response(body, { status, statusText, headers: new Headers(own) }));
  // A handler may return one response without a body again and again, to different customers.
  if (!hasBody(response)) return copyWith(null);
  try {
    // Version 1 of @hono/node-server goes back to a response's initial headers once its body has been read.
    if (response.headers !== own) replaceAll(response.headers, own);
    return appendTo(response);
  } catch {
    // The headers of a response from `fetch` are immutable.
    return copyWith(response.body);
  }
}

function replaceAll(target: Headers, source: Headers): void {
  for (const name of [...target.keys()]) target.delete(name);
  for (const [name, value] of source) target.append(name, value);
}

/** An outage fails every request, and anyone can send invalid ones. */
function logErrors(clock: Clock): (error: QuorateError, ...args: unknown[]) => void {
  const log = throttledLog(clock);
  return ({ code, message }) =>
    log(code, `a request was not checked against its limit (${code}): ${message}`);
}
