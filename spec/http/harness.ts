/** Test helpers: a server on a free loopback port, an in-memory service behind it, and raw clients. */
import { once } from 'node:events';
import { request as httpRequest, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http';
import { connect, type Socket } from 'node:net';
import type { ExecutionContext } from 'ava';
import { allOrNothing } from '../../src/api/all-or-nothing.ts';
import type { BackupRecord } from '../../src/api/backup.ts';
import type {
  AppliedReply,
  BackupRequest,
  CounterRequest,
  CounterResult,
  Execute,
  Export,
  Read,
  Request,
  Result,
} from '../../src/api/execute.ts';
import { metered } from '../../src/api/metrics.ts';
import type { Api, NodeService } from '../../src/api/service.ts';
import type { Key } from '../../src/counter/entry.ts';
import { applyKeyed, type StoredEntries } from '../../src/counter/keys.ts';
import { compareNames } from '../../src/counter/name-order.ts';
import { type AnyOperation, applyOperation, type Operation } from '../../src/counter/operation.ts';
import { type Entry, NO_ENTRIES, recentEntry } from '../../src/counter/recent-entries.ts';
import { zero } from '../../src/counter/state.ts';
import { NOTHING, type Value } from '../../src/counter/value.ts';
import { LATEST_VERSION } from '../../src/counter/version.ts';
import type { AppOptions } from '../../src/http/app.ts';
import { createHandler } from '../../src/http/app.ts';
import { HttpServer, type HttpServerOptions, type Upgrades } from '../../src/http/server.ts';
import { slotToken } from '../../src/http/slot.ts';
import { MAX_RETENTION_MS } from '../../src/limits.ts';
import type { VoteId } from '../../src/paxos/ballot.ts';
import { assertValidName } from '../../src/store/store.ts';
import { operationsText } from '../../src/trace/events.ts';

const BALLOT = { epoch: 1, term: 1, round: 0, node: 'a' };

export function voteAt(slot: number): VoteId {
  return { ballot: BALLOT, slot };
}

/** The `Counter-Slot` of `voteAt(slot)`. */
export function tokenAt(slot: number): string {
  return slotToken(voteAt(slot));
}

export function counted(value: bigint, slot = 1) {
  return { type: 'counted', value, vote: voteAt(slot) } as const;
}

/** A counter that does not exist is in slot 0. */
export function readOutcome(value: bigint, slot: number, unresponsive: readonly string[] = []): Read {
  const state = { ...zero, ...plain(value) };
  return {
    type: 'read',
    vote: slot === 0 ? null : { ...voteAt(slot), state },
    time: 0,
    unresponsive,
  };
}

/** The value of a counter without a TTL or limit windows. */
export function plain(total: bigint): Value {
  return { total, exists: true, period: null, meters: [], holds: null };
}

/** An export of `records`, which must be in the order of a backup file. */
export function exported(records: Iterable<BackupRecord | null>, more: Partial<Export> = {}): Export {
  function* all() {
    yield* records;
    return 0;
  }
  return {
    type: 'export',
    clusterVersion: LATEST_VERSION,
    horizon: 0,
    size: 0,
    records: all(),
    unresponsive: [],
    close() {},
    ...more,
  };
}

/** What a handler responds with. The stub combines the replies to the operations of a request into one result. */
export type Outcome = Exclude<CounterResult, { readonly type: 'applied' }> | AppliedReply;
type Done = (outcome: Outcome) => void;

/** The stub's `execute` dispatches to these, so that a test can replace the handling of one type of request. */
export interface Handlers extends NodeService {
  increment(counter: string, amount: bigint, done: Done): void;
  apply(counter: string, operation: AnyOperation, key: Key | null, done: Done): void;
  /** By default, it calls `apply` for each operation. */
  transact(request: Request & { readonly type: 'operations' }, done: (result: Result) => void): void;
  value(counter: string, done: Done): void;
  consistentValue(counter: string, options: { readonly all: boolean }, done: Done): void;
  export(isLocal: boolean, done: (result: Result<'export'>) => void): void;
  horizon(horizon: number, done: (result: Result<'horizon'>) => void): void;
}

export interface StubService extends Handlers {
  readonly execute: Execute;
  /** The calls received so far, in order. */
  readonly calls: string[];
}

/** Unix time in milliseconds. A test that passes its own clock controls the service's time. */
export interface Clock {
  readonly now: number;
}

/** The default, so that no TTL runs down and no window ends while a test runs, however slowly. */
function stoppedClock(): Clock {
  return { now: Date.now() };
}

/** Applies operations that have a key like a proposer does, and stores each entry as a row at once. */
function entryTable() {
  const rows = new Map<string, Entry>();
  const get = (counter: string, id: string) => rows.get(id + counter) ?? null;
  const stored: StoredEntries = {
    commitPoint: null,
    floor: null,
    horizon: 0,
    version: LATEST_VERSION,
    evictionPoint: null,
    isFull: false,
    get,
  };
  let tag = 0;
  return (counter: string, value: Value, operation: AnyOperation, key: Key, now: number) => {
    tag += 100;
    const next = applyKeyed({ value, entries: NO_ENTRIES }, { ...operation, key }, tag, {
      counter,
      stored,
      now,
    });
    if (next === null) throw new Error('an operation has no reason to wait here');
    const written = recentEntry(next.entries, key.id);
    if (written !== null) rows.set(key.id + counter, written);
    return next;
  };
}

function applyWithoutKey(value: Value, operation: AnyOperation, time: number) {
  const result = applyOperation(value, operation as Operation, time);
  return { value: result.value, verdict: { result, time } };
}

export function stubService(overrides: Partial<Handlers> = {}, clock = stoppedClock()): StubService {
  const counters = new Map<string, { value: bigint; slot: number; windows?: Omit<Value, 'total'> }>();
  const calls: string[] = [];
  const applyWithKey = entryTable();
  const look = (name: string) => counters.get(name) ?? { value: 0n, slot: 0 };
  const read = (name: string): Outcome => {
    const { value, slot, windows } = look(name);
    if (windows === undefined) return { ...readOutcome(value, slot), time: clock.now };
    const state = { ...zero, ...windows, total: value };
    return {
      type: 'read',
      vote: { ...voteAt(slot), state },
      time: clock.now,
      unresponsive: [],
    };
  };
  const service: Handlers = {
    self: '10.0.0.1',
    get now() {
      return clock.now;
    },
    get keyTime() {
      return clock.now;
    },
    clusterVersion: LATEST_VERSION,
    keyRetention: MAX_RETENTION_MS,
    increment(name, amount, done) {
      const { value, slot } = look(name);
      const next = { value: value + amount, slot: slot + 1 };
      counters.set(name, next);
      done(counted(next.value, next.slot));
    },
    apply(name, operation, key, done) {
      const { value: total, slot, windows = { ...NOTHING, exists: slot > 0 } } = look(name);
      const before = { ...windows, total };
      const { value, verdict } =
        key === null
          ? applyWithoutKey(before, operation, clock.now)
          : applyWithKey(name, before, operation, key, clock.now);
      counters.set(name, { value: value.total, slot: slot + 1, windows: value });
      const position = { number: { incarnation: 1, sequence: slot }, position: 0 };
      if (typeof verdict === 'string') done({ type: 'key error', error: verdict, ...position });
      else done({ ...verdict, type: 'applied', vote: voteAt(slot + 1), ...position });
    },
    transact({ counter, operations }, done) {
      const outcomes: Outcome[] = [];
      const collect = (outcome: Outcome) => {
        if (outcomes.push(outcome) < operations.length) return;
        const isApplied = outcome.type === 'applied' || outcome.type === 'key error';
        done(isApplied ? { type: 'applied', replies: outcomes as AppliedReply[] } : outcome);
      };
      for (const { key = null, ...operation } of operations) service.apply(counter, operation, key, collect);
    },
    value: (name, done) => done(read(name)),
    consistentValue: (name, _, done) => done(read(name)),
    peek: () => null,
    watch(name, watcher) {
      service.value(name, watcher as Done);
      return () => {};
    },
    list(after, limit, prefix = '') {
      if (after !== null) assertValidName(after);
      const records = [...counters.keys()]
        .filter((name) => name.startsWith(prefix) && compareNames(name, after ?? '') > 0)
        .sort(compareNames)
        .slice(0, limit);
      const values = records
        .filter((name) => look(name).windows?.exists ?? true)
        .map((name) => [name, plain(look(name).value)] as const);
      return { type: 'page', values, records, next: records[limit - 1] ?? null };
    },
    export: (_, done) =>
      done(exported([...counters].map(([name, { value }]) => ({ name, value: `${value}` })))),
    horizon: (_, done) => done({ type: 'horizon', clientWrites: 0 }),
    configure: async () => ({ type: 'configured', self: '10.0.0.1', changed: true }),
    configuration: () => ({ actors: ['10.0.0.1'], epoch: 1, nodes: [], leavers: [] }),
    readiness: () => ({ ready: true, reason: 'a majority is reachable' }),
    clockStatus: () => ({ isSynchronized: true, wallOffset: 0 }),
    isolation: () => null,
    stats: () => ({
      records: counters.size,
      purged: 0,
      keys: { stored: 0, max: 1_000, purged: 0 },
      recovery: { recovered: 0, unfinishedAge: 0 },
      isLeader: true,
      term: 1,
      commitLag: 0,
      catchUps: { incremental: 0, full: 0 },
      pending: 0,
    }),
    ...overrides,
  };
  const execute: Execute = (request, done) => {
    const respond = done as (result: Outcome | Result) => void;
    if (request.type === 'all or nothing') return allOrNothing(execute, request, respond, service);
    calls.push(describe(request));
    dispatch(service, request, respond);
  };
  return {
    ...service,
    calls,
    get now() {
      return service.now;
    },
    get keyTime() {
      return service.keyTime;
    },
    execute,
    configure(request) {
      calls.push(`configure ${request.addresses.join(' ')}`);
      return service.configure(request);
    },
  };
}

export function apiOf(service: StubService): Api {
  return { service, execute: service.execute };
}

function dispatch(
  handlers: Handlers,
  request: CounterRequest | BackupRequest,
  done: (result: Outcome | Result) => void,
): void {
  if (request.type === 'sum') handlers.increment(request.counter, request.amount, done);
  else if (request.type === 'operations') handlers.transact(request, done);
  else if (request.type === 'local read') handlers.value(request.counter, done);
  else if (request.type === 'linearizable read') handlers.consistentValue(request.counter, request, done);
  else if (request.type === 'export') handlers.export(request.isLocal, done);
  else handlers.horizon(request.horizon, done);
}

function describe(request: CounterRequest | BackupRequest): string {
  switch (request.type) {
    case 'sum':
      return `increment ${request.counter} ${request.amount}`;
    case 'operations': {
      const { counter } = request;
      const operations = request.operations.map(({ key: _, ...operation }) => operation as Operation);
      const key = request.operations[0]?.key ?? null;
      const text = `${operations.length === 1 ? 'step' : 'transact'} ${counter} ${operationsText(operations)}`;
      return key === null ? text : `${text} ${key.id}/${key.sequence?.number ?? 0}`;
    }
    case 'local read':
      return `value ${request.counter}`;
    case 'linearizable read':
      return `consistentValue ${request.counter}${request.all ? ' all' : ''}`;
    case 'export':
      return request.isLocal ? 'export local' : 'export';
    case 'horizon':
      return `horizon ${request.horizon}`;
  }
}

export interface Served {
  readonly port: number;
  readonly service: StubService;
  /** The errors passed to `onError`. */
  readonly errors: unknown[];
  stop(boundMs: number): Promise<{ readonly cut: number }>;
}

type ServeOptions = Partial<Handlers> &
  Pick<
    AppOptions,
    'authenticator' | 'certificateExpiry' | 'origins' | 'hosts' | 'peerRoutes' | 'bodyTimeoutMs' | 'metrics'
  > &
  Pick<HttpServerOptions, 'headTimeoutMs' | 'upgrades' | 'clients' | 'security'> & { readonly clock?: Clock };

export async function serve(t: ExecutionContext, options: ServeOptions = {}): Promise<Served> {
  const {
    authenticator,
    origins,
    hosts,
    certificateExpiry = () => null,
    peerRoutes,
    bodyTimeoutMs,
    metrics,
    headTimeoutMs,
    upgrades,
    clients,
    security,
    clock,
    ...overrides
  } = options;
  const service = stubService(overrides, clock);
  const errors: unknown[] = [];
  const onError = (error: unknown) => errors.push(error);
  const handler = createHandler({
    ...apiOf(service),
    origins,
    hosts,
    certificateExpiry,
    onError,
    ...(authenticator === undefined ? {} : { authenticator }),
    ...(metrics === undefined ? {} : { metrics, execute: metered(service.execute, metrics.http) }),
    ...(peerRoutes === undefined ? {} : { peerRoutes }),
    ...(bodyTimeoutMs === undefined ? {} : { bodyTimeoutMs }),
  });
  const server = new HttpServer(handler, {
    onError,
    ...(headTimeoutMs === undefined ? {} : { headTimeoutMs }),
    ...(upgrades === undefined ? {} : { upgrades }),
    ...(clients === undefined ? {} : { clients }),
    ...(security === undefined ? {} : { security }),
  });
  const { port } = await server.listen(0, '127.0.0.1');
  t.teardown(() => server.stop(0));
  return { port, service, errors, stop: (boundMs: number) => server.stop(boundMs) };
}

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
}

/** Sends one request on a new connection. */
export async function ask(
  port: number,
  method: string,
  path: string,
  { headers, body }: Ask = {},
): Promise<Reply> {
  const request = httpRequest({
    host: '127.0.0.1',
    port,
    method,
    path,
    agent: false,
    headers: headers ?? {},
  });
  request.end(body);
  const [response] = await once(request, 'response');
  const chunks: Buffer[] = [];
  for await (const chunk of response) chunks.push(chunk);
  return { status: response.statusCode, headers: response.headers, text: Buffer.concat(chunks).toString() };
}

export interface RawClient {
  write(bytes: string): void;
  /** Half-closes the connection: stops sending, but keeps receiving. */
  endWriting(): void;
  /** Aborts the connection with a TCP reset. */
  reset(): void;
  /** Resolves with all received text as soon as it matches. */
  received(wanted: string | RegExp | ((text: string) => boolean)): Promise<string>;
  /** Resolves with all received text when the server has closed the connection. */
  closed(): Promise<string>;
  /** Whether a reset ended the connection. A reset may discard bytes that were not read yet. */
  wasReset(): boolean;
}

export async function connectRaw(t: ExecutionContext, port: number, host = '127.0.0.1'): Promise<RawClient> {
  const socket = connect({ port, host, allowHalfOpen: true });
  const client = rawClient(t, socket);
  await once(socket, 'connect');
  return client;
}

export function rawClient(t: ExecutionContext, socket: Socket): RawClient {
  t.teardown(() => socket.destroy());
  let text = '';
  let ended = false;
  const watchers = new Set<() => void>();
  const changed = () => {
    for (const watcher of watchers) watcher();
  };
  const whenever = (holds: () => boolean) =>
    new Promise<string>((resolve) => {
      const watcher = () => {
        if (!holds()) return;
        watchers.delete(watcher);
        resolve(text);
      };
      watchers.add(watcher);
      watcher();
    });
  const finished = () => {
    ended = true;
    changed();
  };
  socket.on('data', (chunk) => {
    text += chunk.toString();
    changed();
  });
  socket.on('end', finished).on('close', finished);
  let wasReset = false;
  socket.on('error', () => {
    wasReset = true;
    finished();
  });
  return {
    write: (bytes) => {
      socket.write(Buffer.from(bytes, 'latin1'));
    },
    endWriting: () => {
      socket.end();
    },
    reset: () => {
      socket.resetAndDestroy();
    },
    received: (wanted) =>
      whenever(() => {
        if (typeof wanted === 'function') return wanted(text);
        return typeof wanted === 'string' ? text.includes(wanted) : wanted.test(text);
      }),
    closed: () => whenever(() => ended),
    wasReset: () => wasReset,
  };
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

/** Increments that stay in flight until the test releases them. */
export function heldIncrements(): {
  readonly increment: Handlers['increment'];
  /** Resolves once `count` increments have arrived. */
  arrived(count: number): Promise<void>;
  /** Completes the oldest increment in flight. */
  release(outcome: Outcome): void;
} {
  const waiting: ((outcome: Outcome) => void)[] = [];
  let count = 0;
  let changed = () => {};
  return {
    increment(_name, _amount, done) {
      waiting.push(done);
      count += 1;
      changed();
    },
    arrived: (wanted) =>
      new Promise((resolve) => {
        changed = () => {
          if (count >= wanted) resolve();
        };
        changed();
      }),
    release: (outcome) => waiting.shift()?.(outcome),
  };
}
