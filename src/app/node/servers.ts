/** The node's HTTP, Redis and gRPC servers. */

import type { Agent } from 'node:http';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { ConnectionLimits, maxClients } from '../../base/overload/connection-limits.ts';
import type { Gate } from '../../base/overload/gate.ts';
import { connectionsFor } from '../../base/runtime/memory.ts';
import { maxDescriptors } from '../../base/runtime/ulimit.ts';
import type { Security } from '../../base/security/security.ts';
import type { ListenAddress } from '../../consensus/index.ts';
import type { GrpcServer } from '../../protocols/grpc/server.ts';
import { createHandler } from '../../protocols/http/app.ts';
import { HttpServer } from '../../protocols/http/server.ts';
import type { ScriptCache } from '../../protocols/resp/scripts/cache.ts';
import { createRespServer, type RespServer } from '../../protocols/resp/server.ts';
import type { Access } from '../../service/auth/access.ts';
import { Authenticator } from '../../service/auth/authenticator.ts';
import type { Settings } from '../../service/settings.ts';
import type { Metrics } from '../../service/statistics/metrics.ts';
import { thresholdReporter } from '../../service/statistics/policy-metrics.ts';
import type { Service } from './service.ts';

const BUG_ADVICE = 'The node keeps running. This is a bug: please report it and include this log line.';
const EVICTED_ADVICE =
  'HTTP connections are buffering too much data. Look for clients that send slowly or do not read their responses.';
const GRPC_ADVICE = 'Look for clients that leave calls unfinished or do not read their responses.';

export interface ServerParts {
  readonly gate: Gate;
  readonly settings: Settings;
  readonly service: Service;
  readonly access: Access;
  readonly security: Security;
  readonly scripts: ScriptCache;
  readonly metrics: Metrics;
  readonly log: Log;
  readonly throttledLog: Log;
  /** It is large, so only a node with `--grpc` loads it. */
  readonly grpcModule: { readonly GrpcServer: typeof GrpcServer } | null;
}

/** Creates the HTTP server and, if they are enabled, the Redis and gRPC servers. They share one connection limit. */
export function createServers(parts: ServerParts) {
  const { settings, service, access, security, scripts, metrics, log, throttledLog, grpcModule } = parts;
  const { gate } = parts;
  const onThreshold = thresholdReporter(service, metrics.policies, log);
  const onError = (error: unknown) => {
    const stack = error instanceof Error ? error.stack : undefined;
    throttledLog('error', 'unexpected error', { reason: explain(error), stack, advice: BUG_ADVICE });
  };
  const { addRoutes, isLinkRequest, accept } = service.node.links;
  const agent = security.agent({ keepAlive: true });
  const handler = createHandler({
    service,
    execute: service.metered(metrics.http, onThreshold),
    log,
    authenticator: new Authenticator(access),
    origins: settings.allowOrigins,
    hosts: settings.allowHosts,
    metrics,
    gate,
    certificateExpiry: () => security.credentials.tls?.expiresAt ?? null,
    peerRoutes: addRoutes,
    peerTimeoutMs: service.node.links.mesh.timeouts.status,
    agent,
    onError,
  });
  const clients = createConnectionLimits(parts);
  const redis =
    settings.redis === undefined
      ? null
      : createRespServer({
          service,
          execute: service.metered(metrics.redis, onThreshold),
          scripts,
          gate,
          onShed: (isRead) => metrics.redis.countShed(isRead),
          waitsForMajority: true,
          access,
          clients,
          security,
          durability: settings.durability,
          log,
          onError,
        });
  const server = new HttpServer(handler, {
    onError,
    evicted: ({ remoteAddress: from }) =>
      throttledLog('warn', 'client evicted', { from, advice: EVICTED_ADVICE }),
    upgrades: { wants: isLinkRequest, accept },
    clients,
    security,
  });
  const grpc =
    grpcModule &&
    new grpcModule.GrpcServer({
      service,
      execute: service.metered(metrics.grpc, onThreshold),
      metrics: metrics.grpc,
      gate,
      onShed: () => metrics.grpc.countShed(false),
      access,
      clients,
      security,
      log,
      onEviction: (client) =>
        throttledLog('warn', 'grpc memory limit exceeded', { ...client, advice: GRPC_ADVICE }),
      onError,
    });
  return new Servers(server, redis, grpc, agent);
}

function createConnectionLimits({ settings, service, log, metrics }: ServerParts): ConnectionLimits {
  const { grpc, tlsCert } = settings;
  const descriptors = maxDescriptors();
  const fitting = connectionsFor({ hasGrpc: grpc !== undefined, hasTls: tlsCert !== undefined });
  const limit = Math.min(fitting, maxClients(descriptors));
  const advice =
    'Idle connections are being closed. Find the client that is leaking them, or raise `ulimit -n` and the memory limit.';
  const throttledLog = throttled(log, { by: ['token'], clock: service.clock });
  const warn = (token?: string) =>
    throttledLog('warn', 'too many connections', { token, limit, descriptors, advice });
  return new ConnectionLimits(
    {
      limit,
      full: warn,
      dropped(token) {
        metrics.droppedConnections += 1;
        warn(token);
      },
    },
    service.clock,
  );
}

export class Servers {
  readonly server: HttpServer;
  readonly redis: RespServer | null;
  readonly grpc: GrpcServer | null;
  /** The dashboard's connections to other nodes. */
  readonly #agent: Agent;

  constructor(server: HttpServer, redis: RespServer | null, grpc: GrpcServer | null, agent: Agent) {
    this.server = server;
    this.redis = redis;
    this.grpc = grpc;
    this.#agent = agent;
  }

  /** See `RespServer.dismiss`. */
  dismiss(): void {
    this.redis?.dismiss();
    this.grpc?.dismiss();
  }

  /** Gives requests in flight `timeoutMs` to finish. Resolves with the number that were aborted. */
  async stop(timeoutMs: number, drained?: () => Promise<void>): Promise<number> {
    const others = Promise.all([this.redis?.stop(timeoutMs), this.grpc?.stop(timeoutMs)]);
    const { cut } = await this.server.stop(timeoutMs, others, drained);
    const [connections = 0, calls = 0] = await others;
    this.#agent.destroy();
    return cut + connections + calls;
  }
}

/** The settings, in which `listen` replaces port 0 with the actual port. */
export type BoundSettings = { -readonly [Name in keyof Settings]: Settings[Name] };

/** Rejoins the cluster, if the node has one, and opens its ports. */
export async function listen(
  { server, redis, grpc }: Servers,
  { node }: Service,
  settings: BoundSettings,
): Promise<void> {
  const listenForRedis = async () => {
    if (redis === null || settings.redis === undefined) return;
    const { port } = await redis.listen(settings.redis.port, hostOf(settings.redis));
    settings.redis = { ...settings.redis, port };
  };
  // A node sends its Redis port to its peers when it rejoins, so it must know the port by then.
  const isEphemeral = settings.redis?.port === 0;
  if (isEphemeral) await listenForRedis();
  await node.resume();
  const { address: host, port } = await server.listen(settings.listen.port, hostOf(settings.listen));
  settings.listen = { host, port };
  await node.bootstrap.locate();
  if (!isEphemeral) await listenForRedis();
  if (grpc === null || settings.grpc === undefined) return;
  const bound = await grpc.listen(settings.grpc.port, hostOf(settings.grpc));
  settings.grpc = { ...settings.grpc, port: bound.port };
}

/** Without a host, Node.js listens on `::`, or on 0.0.0.0 if there is no IPv6. */
function hostOf({ host }: ListenAddress): string | undefined {
  return host === '::' ? undefined : host;
}
