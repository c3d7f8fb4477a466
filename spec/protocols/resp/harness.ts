/** A Redis protocol server on a free loopback port, backed by a `TestService`. */
import type { ExecutionContext } from 'ava';
import type { Log, LogFields } from '../../../src/base/observe/log.ts';
import {
  ConnectionLimits,
  type ConnectionLimitsOptions,
  UNLIMITED,
} from '../../../src/base/overload/connection-limits.ts';
import { OPEN, type Security } from '../../../src/base/security/security.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { ScriptCache } from '../../../src/protocols/resp/scripts/cache.ts';
import {
  createRespServer,
  type RespServer,
  type RespServerOptions,
} from '../../../src/protocols/resp/server.ts';
import { type Access, NO_TOKENS } from '../../../src/service/auth/access.ts';
import type { Settings } from '../../../src/service/settings.ts';
import { ScriptMetrics } from '../../../src/service/statistics/metrics.ts';
import { operationsText } from '../../../src/service/trace/events.ts';
import { apiOf, TestService, type TestServiceOptions } from '../../app/node/test-service.ts';
import { connectRaw, type RawClient } from '../../base/net/raw-client.ts';
import type { FakeClock } from '../../fake-clock.ts';
import { FakeWorker } from './scripts/fake-worker.ts';

export const NO_PEERS = { alive: () => new Set<string>(), send: () => {} };

/** Collects the lines that a server logs about closed connections, and about its clients' errors. */
export function recordLog() {
  const [evictions, clientErrors]: [LogFields[], LogFields[]] = [[], []];
  const log: Log = (_, event, fields = {}) =>
    (event === 'redis memory limit exceeded' ? evictions : clientErrors).push(fields);
  return { log, evictions, clientErrors };
}

export interface ServedResp {
  readonly server: RespServer;
  readonly port: number;
  readonly service: TestService;
  readonly scripts: ScriptCache;
  readonly errors: unknown[];
  readonly evictions: LogFields[];
  readonly clientErrors: LogFields[];
  readonly client: RawClient;
  connect(): Promise<RawClient>;
}

export async function serveResp(
  t: ExecutionContext,
  {
    gate,
    luaBytes,
    freeBytes,
    ...options
  }: TestServiceOptions & Pick<RespServerOptions, 'gate' | 'luaBytes' | 'freeBytes'> = {},
  limits: ConnectionLimitsOptions = UNLIMITED,
  security: Security = OPEN,
  access: Access = NO_TOKENS,
  memoryLimit?: number,
  durability: Settings['durability'] = 'disk',
): Promise<ServedResp> {
  const service = new TestService(options);
  const errors: unknown[] = [];
  const { log, ...logged } = recordLog();
  const onError = (error: unknown) => errors.push(error);
  const scripts = new ScriptCache(NO_PEERS, new ScriptMetrics(), service.clock);
  const server = createRespServer({
    ...apiOf(service),
    access,
    clients: new ConnectionLimits(limits, service.clock),
    security,
    durability,
    scripts,
    memoryLimit,
    luaBytes,
    freeBytes,
    startWorker: (thread) => new FakeWorker(thread, service.clock),
    ...(gate && { gate }),
    log,
    onError,
  });
  const { port } = await server.listen(0, '127.0.0.1');
  t.teardown(() => stopAtOnce(server, service.clock));
  const connect = () => connectRaw(t, port);
  return { server, port, service, scripts, errors, ...logged, connect, client: await connect() };
}

/** Drops the connections that don't close by themselves. */
export function stopAtOnce(server: Pick<RespServer, 'stop'>, clock: FakeClock): Promise<number> {
  const stopped = server.stop(0);
  clock.advance(1);
  return stopped;
}

/** How `calls` shows `times` pipelined INCRBYs. */
export function incrCall(name: string, amount = 1n, times = 1): string {
  return `step ${name} ${operationsText([{ ...int64Add(amount), ...(times > 1 && { times }) }])}`;
}

/** The bytes that a client sends for `line`, whose words are separated by spaces. */
export function command(line: string): string {
  const args = line.split(' ').map((arg) => Buffer.from(arg).toString('latin1'));
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join('')}`;
}

/** Replaces each CRLF with a space, to keep expected replies readable. */
export function replies(text: string): string {
  return text.replaceAll('\r\n', ' ').trimEnd();
}
