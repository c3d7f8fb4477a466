/** Enforces a customer's plan on HTTP requests. `#decider` has all the rules, and each framework's form only delivers its decision. */
import { checkOptions, type Integer, integerOf, invalid, pathOf, show } from './arguments.ts';
import { QuorateError } from './errors.ts';
import type { Gateway, Verdict } from './gateway.ts';
import { MAX_DIGITS } from './limits.ts';
import { throttledLog } from './log.ts';
import { hasBody } from './runtime.ts';

type Awaitable<T> = T | PromiseLike<T>;

/** `Args` are what the framework passes for a request. */
export interface MiddlewareOptions<Args extends unknown[]> {
  /** Returns the name of the customer's counter, which a policy must match. Without a valid name, the request gets 400. */
  readonly name: (...args: Args) => Awaitable<string | null | undefined>;
  /** The amount to charge, by default 1. A cost of 0 charges nothing, but is rejected if nothing remains. */
  readonly cost?: Integer | ((...args: Args) => Awaitable<Integer>) | undefined;
  /** While the cluster is unavailable, `'open'` admits requests, and `'closed'` responds with 503. No other error fails open. */
  readonly fail: 'open' | 'closed';
  /** Called for each request that could not be checked. By default, the console gets one line per code every 10 seconds. */
  readonly onError?: ((error: QuorateError, ...args: Args) => unknown) | undefined;
}

// The client imports no framework, so these describe the parts that it uses.

/** Applies unless TypeScript infers the framework's own type, or the options' functions declare it. */
// biome-ignore lint/suspicious/noExplicitAny: `unknown` would reject every use of the request.
type Untyped = any;

interface HonoContext {
  readonly finalized: boolean;
  get res(): Response;
  set res(response: Response | undefined);
  body(data: string, status: Rejection['status'], headers: Fields): Response;
}

interface NodeResponse {
  statusCode: number;
  getHeader(name: string): unknown;
  setHeader(name: string, value: string): unknown;
  end(body: string): unknown;
}

interface KoaContext {
  status: number;
  body: unknown;
  readonly res: NodeResponse;
}

interface FastifyReply {
  getHeader(name: string): unknown;
  header(name: string, value: string): unknown;
  code(status: number): unknown;
  send(body: string): unknown;
}

type Fields = Record<string, string>;

interface Rejection {
  readonly status: keyof typeof TITLES;
  readonly body: string;
}

interface Decision {
  readonly headers: Fields;
  /** Null if the request is admitted. */
  readonly rejection: Rejection | null;
}

/**
 * Each method returns a middleware that charges a request before it is handled, and responds with 429 if the customer's plan
 * doesn't allow it. An error from `name` or `cost` goes to the framework. The methods throw if an option is invalid.
 */
export class Middleware {
  readonly #gateway: Gateway;

  constructor(gateway: Gateway) {
    this.#gateway = gateway;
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
        const { headers, rejection } = await decide(...(args as Untyped));
        if (rejection !== null) return new Response(rejection.body, { status: rejection.status, headers });
        const response = await handler(...args);
        return response && withHeaders(response, headers);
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
      const { headers, rejection } = await decide(given);
      if (rejection !== null) return context.body(rejection.body, rejection.status, headers);
      // Hono drops earlier headers if the handler returns a Response of its own.
      await next();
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
      const response = given as NodeResponse;
      const deliver = ({ headers, rejection }: Decision) => {
        append(response, headers);
        if (rejection === null) return true;
        response.statusCode = rejection.status;
        response.end(rejection.body);
        return false;
      };
      proceed(decide(request, given).then(deliver), next);
    };
  }

  /** For `app.use` or a route of Koa. The options' functions get the context. */
  koa<Context = Untyped>(
    options: MiddlewareOptions<[context: Context]>,
  ): (context: Context, next: () => Promise<unknown>) => Promise<void> {
    const decide = this.#decider(options);
    return async (given, next) => {
      const context = given as KoaContext;
      const { headers, rejection } = await decide(given);
      append(context.res, headers);
      if (rejection === null) await next();
      else [context.status, context.body] = [rejection.status, rejection.body];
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
      const deliver = ({ headers, rejection }: Decision) => {
        append({ getHeader: reply.getHeader.bind(reply), setHeader: reply.header.bind(reply) }, headers);
        if (rejection === null) return true;
        reply.code(rejection.status);
        reply.send(rejection.body);
        return false;
      };
      proceed(decide(request as Req).then(deliver), done);
    };
  }

  #decider<Args extends unknown[]>(options: MiddlewareOptions<Args>): (...args: Args) => Promise<Decision> {
    checkOptions(options, ['name', 'cost', 'fail', 'onError']);
    const { name, cost = 1, fail, onError = logErrors() } = options;
    if (typeof name !== 'function')
      throw invalid(`name must be a function of the request; got ${show(name)}`);
    if (typeof onError !== 'function') throw invalid(`onError must be a function; got ${show(onError)}`);
    if (typeof cost !== 'function') costOf(cost);
    if (fail !== 'open' && fail !== 'closed')
      throw invalid(
        `fail must be 'open' or 'closed', to admit or reject requests in an outage; got ${show(fail)}`,
      );

    const check = async (args: Args) =>
      this.#check(await name(...args), typeof cost === 'function' ? await cost(...args) : cost);
    return async (...args) => {
      const verdict = await check(args).catch(rethrow);
      // A slow or broken reporter must not delay or change the decision.
      if ('error' in verdict) (async () => onError(verdict.error, ...args))().catch(console.error);
      return decisionOf(verdict, fail);
    };
  }

  #check(name: string | null | undefined, cost: Integer): Awaitable<Verdict | Invalid> {
    try {
      return this.#gateway.check(nameOf(name), costOf(cost));
    } catch (error) {
      if (error instanceof QuorateError) return { type: 'invalid', error };
      throw error;
    }
  }
}

/** A framework may not take a thrown primitive for an error, and go on to the handler. */
function rethrow(error: unknown): never {
  throw Object(error) === error
    ? error
    : new Error(`the function for the name or the cost threw ${show(error)}`);
}

interface Invalid {
  readonly type: 'invalid';
  readonly error: QuorateError;
}

/** What a template literal makes of a missing value or an object, as a whole part of a name, or a prefix alone. */
const PLACEHOLDER = /(?:^|[:/=])(?:undefined|null|NaN|\[object \w+\])(?:$|[:/])|^[^:]*:$/;

function nameOf(given: string | null | undefined): string {
  const name = given as string;
  pathOf(name);
  // All requests without a customer would otherwise be admitted as the same one.
  if (PLACEHOLDER.test(name))
    throw invalid(`the name ${show(name)} was built from a missing value or an object`);
  return name;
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

function decisionOf(verdict: Verdict | Invalid, fail: 'open' | 'closed'): Decision {
  if ('reply' in verdict) {
    const { headers: fields, json } = verdict.reply;
    const headers: Fields = {};
    for (const name of FORWARDED) {
      const value = fields.get(name);
      if (value !== null) headers[name] = value;
    }
    if (verdict.type === 'admitted') return { headers, rejection: null };
    return problem(429, 'rate-limited', String(json.detail), headers);
  }
  if (verdict.type === 'invalid')
    return problem(400, 'bad-request', 'the customer or the cost is missing or invalid');
  if (verdict.type === 'misconfigured') return problem(500, 'limit-misconfigured', UNCHECKED);
  if (verdict.type === 'outage' && fail === 'open') return { headers: {}, rejection: null };
  return problem(503, 'limit-unavailable', `${UNCHECKED} right now`, { 'Retry-After': '1' });
}

/** A response in the format of RFC 9457. It goes to the end user, so it never quotes an error. */
function problem(status: Rejection['status'], code: string, detail: string, headers: Fields = {}): Decision {
  return {
    headers: { ...headers, 'Content-Type': 'application/problem+json' },
    rejection: { status, body: JSON.stringify({ title: TITLES[status], status, code, detail }) },
  };
}

function append(response: Pick<NodeResponse, 'getHeader' | 'setHeader'>, headers: Fields): void {
  for (const [name, value] of Object.entries(headers)) {
    const earlier = LISTS.includes(name) ? response.getHeader(name) : undefined;
    response.setHeader(name, earlier === undefined ? value : `${earlier}, ${value}`);
  }
}

/** Continues a chain of callbacks if the request is admitted. */
function proceed(isAdmitted: Promise<boolean>, next: (error?: Error) => void): void {
  isAdmitted.then((admitted) => admitted && next(), next);
}

/** Changes the response in place if it can, because a copy loses its class, and turns a body of known length into a stream. */
function withHeaders(response: Response, headers: Fields): Response {
  // A WebSocket upgrade and a network error can't be copied.
  if (response.status < 200) return response;
  const appendTo = (target: Response) => {
    for (const [name, value] of Object.entries(headers)) target.headers.append(name, value);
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
function logErrors(): (error: QuorateError) => void {
  const log = throttledLog();
  return ({ code, message }) =>
    log(code, `a request was not checked against its limit (${code}): ${message}`);
}
