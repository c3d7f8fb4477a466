/** Test helpers: a server on a free loopback port, a `TestService` behind it, and raw clients. */
import { once } from 'node:events';
import { Agent, request as httpRequest, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { ExecutionContext } from 'ava';
import { MIN_IDLE_MS, TICK_MS } from '../../../src/base/limits.ts';
import { ConnectionLimits, UNLIMITED } from '../../../src/base/overload/connection-limits.ts';
import { nextTurn } from '../../../src/base/overload/turns.ts';
import type { KeyError } from '../../../src/counter/entries/keys.ts';
import type { AppOptions } from '../../../src/protocols/http/app.ts';
import { createHandler } from '../../../src/protocols/http/app.ts';
import { HttpServer, type HttpServerOptions, type Upgrades } from '../../../src/protocols/http/server.ts';
import type { Export, Result } from '../../../src/service/api/execute.ts';
import type { BackupRecord } from '../../../src/service/backup/records.ts';
import { apiOf, TestService, type TestServiceOptions } from '../../app/node/test-service.ts';
import { connectRaw, type RawClient } from '../../base/net/raw-client.ts';
import { type FakeClock, START_TIME } from '../../fake-clock.ts';
import { until } from '../../until.ts';

export { connectRaw, type RawClient, rawClient } from '../../base/net/raw-client.ts';

const DRAIN_MS = 50 * TICK_MS;

/** The result of an operation that its idempotency key has stopped. */
export function keyError(error: KeyError): Result {
  return {
    type: 'applied',
    replies: [{ type: 'key error', error, number: { incarnation: 1, sequence: 1 }, position: 0 }],
  };
}

/** An export of `records`, which must be in the order of a backup file. */
export function exported(records: Iterable<BackupRecord | null>, more: Partial<Export> = {}): Export {
  function* all() {
    yield* records;
    return 0;
  }
  return {
    type: 'export',
    taken: { from: START_TIME, to: START_TIME },
    cluster: [],
    position: null,
    horizon: 0,
    size: 0,
    records: all(),
    unresponsive: [],
    close() {},
    ...more,
  };
}

export interface Served {
  readonly port: number;
  readonly service: TestService;
  /** The errors passed to `onError`. */
  readonly errors: unknown[];
  /** The server's side of each connection so far. With TLS or a secret, the handshake has a socket of its own. */
  readonly sockets: readonly Socket[];
  /** Opens a connection, and resolves once the server has read `bytes` from it. Timeouts only start then. */
  send(bytes: string): Promise<{ readonly client: RawClient; readonly socket: Socket }>;
  /** Stops the server, and lets time pass for it, but too little for any other timeout to help. */
  drain(): Promise<{ readonly cut: number }>;
  /** Unless `boundMs` is 0, this waits until the test advances the service's clock. */
  stop(boundMs: number): Promise<{ readonly cut: number }>;
}

type ServeOptions = TestServiceOptions &
  Pick<
    AppOptions,
    | 'authenticator'
    | 'certificateExpiry'
    | 'origins'
    | 'hosts'
    | 'peerRoutes'
    | 'peerTimeoutMs'
    | 'metrics'
    | 'log'
    | 'gate'
  > &
  Pick<HttpServerOptions, 'upgrades' | 'clients' | 'security'>;

export async function serve(t: ExecutionContext, options: ServeOptions = {}): Promise<Served> {
  const {
    authenticator,
    origins,
    hosts,
    certificateExpiry = () => null,
    peerRoutes,
    peerTimeoutMs,
    metrics,
    log = () => {},
    upgrades,
    security,
    gate,
    clients,
    ...serviceOptions
  } = options;
  const service = new TestService({ ...(metrics && { policyMetrics: metrics.policies }), ...serviceOptions });
  const errors: unknown[] = [];
  const onError = (error: unknown) => errors.push(error);
  const handler = createHandler({
    ...apiOf(service),
    origins,
    hosts,
    certificateExpiry,
    peerTimeoutMs,
    log,
    onError,
    ...(authenticator === undefined ? {} : { authenticator }),
    ...(metrics === undefined ? {} : { metrics, execute: service.metered(metrics.http) }),
    ...(gate === undefined ? {} : { gate }),
    ...(peerRoutes === undefined ? {} : { peerRoutes }),
  });
  const limits = clients ?? new ConnectionLimits(UNLIMITED, service.clock);
  const sockets = socketsOf(limits);
  const server = new HttpServer(handler, {
    onError,
    ...(upgrades === undefined ? {} : { upgrades }),
    clients: limits,
    ...(security === undefined ? {} : { security }),
  });
  const { port } = await server.listen(0, '127.0.0.1');
  t.teardown(() => server.stop(0));
  return {
    port,
    service,
    errors,
    sockets,
    async send(bytes) {
      const known = sockets.length;
      const client = await connectRaw(t, port);
      client.write(bytes);
      const socket = await until(() => sockets.slice(known).find((one) => one.bytesRead >= bytes.length));
      return { client, socket };
    },
    drain: () => drain(server, service.clock),
    stop: (boundMs) => server.stop(boundMs),
  };
}

function socketsOf(limits: ConnectionLimits): Socket[] {
  const sockets: Socket[] = [];
  const enter = limits.enter.bind(limits);
  limits.enter = (socket) => {
    sockets.push(socket as Socket);
    return enter(socket);
  };
  return sockets;
}

async function drain(server: HttpServer, clock: FakeClock): Promise<{ readonly cut: number }> {
  const stopped = server.stop(DRAIN_MS);
  await clock.elapse(MIN_IDLE_MS);
  // The server waits for a turn of the event loop before it starts to poll.
  await new Promise<void>(nextTurn);
  await clock.elapse(DRAIN_MS);
  return stopped;
}

/** Options for a node:http server that stands in for a peer. They turn off its timeouts, which run on real time. */
export const PATIENT = { keepAliveTimeout: 0, headersTimeout: 0, requestTimeout: 0 };

/** The protocol that `/echo` is upgraded to. */
export const echo: Upgrades = {
  wants: ({ url }) => url === '/echo',
  accept(_, socket, early) {
    socket.on('error', () => {});
    socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n');
    socket.write(early);
    socket.pipe(socket);
  },
};

export interface Reply {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

export interface Ask {
  readonly headers?: OutgoingHttpHeaders | undefined;
  readonly body?: string | Buffer;
  readonly agent?: Agent;
}

/** Reuses connections, which halves the cost of a test that sends hundreds of requests. */
export function keepingAlive(t: ExecutionContext): Agent {
  const agent = new Agent({ keepAlive: true });
  t.teardown(() => agent.destroy());
  return agent;
}

/** Sends one request, by default on a new connection. */
export async function ask(
  port: number,
  method: string,
  path: string,
  { headers, body, agent }: Ask = {},
): Promise<Reply> {
  const request = httpRequest({
    host: '127.0.0.1',
    port,
    method,
    path,
    agent: agent ?? false,
    headers: headers ?? {},
  });
  request.end(body);
  const [response] = await once(request, 'response');
  const chunks: Buffer[] = [];
  for await (const chunk of response) chunks.push(chunk);
  return { status: response.statusCode, headers: response.headers, text: Buffer.concat(chunks).toString() };
}

export function post(name: string, body: string, ...headers: string[]): string {
  const head = [
    `POST /counter/${name} HTTP/1.1`,
    'Host: quorate',
    `Content-Length: ${body.length}`,
    ...headers,
  ];
  return `${head.join('\r\n')}\r\n\r\n${body}`;
}

export function get(path: string, ...headers: string[]): string {
  return `${[`GET ${path} HTTP/1.1`, 'Host: quorate', ...headers].join('\r\n')}\r\n\r\n`;
}

/** A header that has no effect except to route the request through node:http. */
export const TO_NODE_HTTP = 'Content-Encoding: identity';

/** The head of an increment request, without its body. */
export function head(length: number, ...headers: string[]): string {
  const lines = ['POST /counter/c HTTP/1.1', 'Host: quorate', `Content-Length: ${length}`, ...headers];
  return `${lines.join('\r\n')}\r\n\r\n`;
}

/** Masks the slots in responses, which depend on how the requests were batched. */
export function withoutSlots(text: string): string {
  return text.replaceAll(/(?<=Counter-Slot: |"slot": ?")[^\r"]*/g, '');
}
