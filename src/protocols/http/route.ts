/**
 * The record that describes a route. Koa, the fast path, the permission check, the errors 404 and 405 and the OpenAPI document
 * all read it. routes/table.ts lists the records, and dispatch.ts applies one to a request.
 */
import type { Agent, IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { Context } from 'koa';
import type { Log } from '../../base/observe/log.ts';
import type { Gate } from '../../base/overload/gate.ts';
import type { Api } from '../../service/api/service.ts';
import type { Client } from '../../service/auth/access.ts';
import type { Authenticator } from '../../service/auth/authenticator.ts';
import type { Metrics } from '../../service/statistics/metrics.ts';
import type { JsonObject } from './json.ts';
import type { Arguments, Ignores, Parameter } from './query.ts';
import type { Form, HttpResponse, Respond } from './response.ts';
import { isCounterPath } from './target.ts';

export type Route = KoaRoute | FastRoute;

interface RouteBase {
  /** A GET route also serves HEAD. */
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** Like `/counter/{name}/holds/{id}`. A placeholder is one segment, and the first is decoded as a counter's name. */
  readonly path: string;
  /** One line, for the API reference and the list of routes in a 404. */
  readonly summary: string;
  /** `token` is any valid token. `read`, `add` and `assign` apply to the counter in the path, or to all counters if it has none. */
  readonly permission: 'public' | 'token' | 'read' | 'add' | 'assign' | 'admin';
  /** Narrows `read` or `add` to the prefix in a parameter, or leaves it to the handler to `authorize` each name. */
  readonly scope?: Parameter<string> | 'handler';
  /** The query parameters. All others are rejected, unless the route `ignores` them. */
  readonly parameters?: readonly Parameter[];
  readonly ignores?: Ignores;
  /** The form of the response for a client without a preference. Generated clients send no Accept header, but expect JSON. */
  readonly form?: Form;
  /** Whether a write with this raw query is idempotent even without an Idempotency-Key. */
  readonly isKeyed?: (query: string) => boolean;
  /** Exempts a route of counters from load shedding. See `isUrgent`. */
  readonly isUrgent?: true;
  /** Matches only requests whose Accept header has this media type. List the route before any other with its path. */
  readonly accepts?: string;
  /**
   * Set if gateways build the request from their end user's. The route then matches every method, ignores the rest of the path,
   * the query and the body, and takes its token from Quorate-Token.
   */
  readonly isForwarded?: true;
  /** Sees the response to each request that ended with a thrown error, even before it reached the handler. */
  readonly onProblem?: (app: App, response: HttpResponse) => void;
  /** What the record can't tell the OpenAPI document. `unlisted` leaves the route out of it, and out of a 404. */
  readonly docs?: RouteDocs | 'unlisted';
}

/** Parts of an OpenAPI operation. */
export interface RouteDocs {
  readonly operationId?: string;
  readonly description?: string;
  /** Request headers, and placeholders with an unusual meaning. */
  readonly parameters?: readonly JsonObject[];
  readonly requestBody?: JsonObject;
  readonly responses?: JsonObject;
}

/** The usual kind of route. Its handler may throw an `HttpProblem`, and returns null if it responds through `ctx` itself. */
export interface KoaRoute extends RouteBase {
  /** The largest body in bytes. Without it, the body is not read. */
  readonly maxBody?: (args: Arguments) => number;
  /**
   * The most operations that a request has, 1 by default. It waits at the gate as bytes, because parsing makes a body about 16 times as
   * large. Null exempts a route that has its own limits, and would hold its place for too long.
   */
  readonly cost?: ((body: Buffer) => number) | null;
  readonly handle: (
    call: Call,
    ctx: Context,
    body: Buffer,
  ) => HttpResponse | null | Promise<HttpResponse | null>;
}

/**
 * A route that the fast path can serve too, because its handler needs neither Koa nor a promise. The body of a write has at
 * most MAX_INCREMENT_BODY bytes, and may be a JSON object with the parameters as its fields.
 */
export interface FastRoute extends RouteBase {
  /** The integer that is either the whole body or a JSON field. Without it, a body that isn't JSON must be empty. */
  readonly integer?: { readonly field: string; readonly isOptional?: true };
  /** Set if the handler parses the body itself: its largest size in bytes, and the most operations that it has. */
  readonly document?: { readonly maxBytes: number; readonly cost: (body: string) => number };
  /** The lane of a request with this raw query. The default is `alone`. */
  readonly lane?: (query: string) => RouteLane;
  /** Either throws an `HttpProblem` or calls `done`. */
  readonly serve: (call: Call, done: Respond) => void;
}

/**
 * Pipelined requests in the same lane can be in flight together, because the node applies those for one counter in the order in
 * which they arrive. Nothing orders two lanes: each has its own batches. A request in lane `alone` overlaps with no other.
 */
export type RouteLane = 'increment' | 'operation' | 'local read' | 'consistent read' | 'alone';

/** What the routes need from their node. */
export interface App extends Api {
  readonly authenticator: Authenticator;
  readonly metrics: Metrics;
  /** Receives the audit trail of imports and membership changes, and the problems of gateways. */
  readonly log: Log;
  /** The HTTP agent for requests to other nodes. */
  readonly agent: Agent;
  /** How long a query waits for another node, on top of the round trips. */
  readonly peerTimeoutMs: number;
  /** When the node's TLS certificate chain expires. Null without TLS. */
  readonly certificateExpiry: () => Date | null;
  /** The OpenAPI document. A route can't import it, because it is built from the routes. */
  readonly document: object;
  /** Serves one request of a batch through its own route. Never throws: an error of `parse` becomes the response too. */
  readonly serveBatched: (
    client: Client,
    parse: () => BatchedRequest,
    done: Respond,
    socket: ClientSocket,
  ) => void;
  readonly gate: Gate;
  /** If this is the view of a request that is shed: the app as all others see it. */
  readonly original?: App;
}

export type ClientSocket = Pick<Socket, 'remoteAddress' | 'destroyed' | 'readableEnded'>;

/** A request in the body of `POST /counters/batch`. Its strings have one character per byte. */
export interface BatchedRequest {
  readonly method: string;
  /** The path and the query. */
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

export interface HeaderFields {
  /** The fast path provides only those that wire/fast-parser.ts lists. */
  readonly headers: IncomingHttpHeaders;
  /** The value of each line of any header. `name` is in lowercase. */
  valuesOf(name: string): readonly string[];
}

/** A request as both the fast path and Koa produce it. Nothing in it is decoded or checked yet. */
export interface RawRequest<R extends Route = Route> {
  readonly route: R;
  /** The values of the path's placeholders. */
  readonly segments: readonly string[];
  readonly query: string;
  readonly fields: HeaderFields;
  /** The body of a `FastRoute`, with one character per byte. */
  readonly body: string;
}

/** A request that has passed the checks of its route. */
export interface Call {
  readonly app: App;
  readonly client: Client;
  readonly raw: RawRequest;
  /** The decoded first placeholder. Empty if the path has none. */
  readonly name: string;
  readonly args: Arguments;
  /** The text of the route's `integer`, with one character per byte. */
  readonly body: string;
  /** The JSON field that `body` was taken from. Error messages name it instead of the body. */
  readonly field: string | undefined;
}

export function isWrite({ method, permission }: Route): boolean {
  return method !== 'GET' || permission === 'add';
}

/** Whether the route is served ahead of others and never shed, like all those for probes and operators. */
export function isUrgent({ isUrgent, path, permission, isForwarded }: Route): boolean {
  return isUrgent ?? (permission === 'assign' || !(isForwarded || isCounterPath(path)));
}

export const PLACEHOLDER = /\{(\w+)\}/g;

/** The source of a regular expression for `path`. It captures the first placeholder with `first`, and all others with `other`. */
export function patternOf(path: string, first: string, other = first): string {
  let count = 0;
  return path.replaceAll('.', '\\.').replace(PLACEHOLDER, () => `(${count++ === 0 ? first : other})`);
}

/** State that a route keeps between requests, including those that are shed. One process can run several nodes. */
export function perApp<T>(create: (app: App) => T): (app: App) => T {
  const states = new WeakMap<App, T>();
  return (view) => states.getOrInsertComputed(view.original ?? view, create);
}
