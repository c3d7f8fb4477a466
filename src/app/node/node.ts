import { randomUUID } from 'node:crypto';
import { access as accessFile } from 'node:fs/promises';
import type { Agent } from 'node:http';
import { basename, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { BUSY_UTILIZATION, HISTORY_INTERVAL_MS, TICK_MS, TOP_INTERVAL_MS } from '../../base/limits.ts';
import { Resolver } from '../../base/net/resolver.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { Phases, recordingDelay } from '../../base/observe/timing.ts';
import { ConnectionLimits, maxClients } from '../../base/overload/connection-limits.ts';
import { type Conditions, Gate } from '../../base/overload/gate.ts';
import { connectionsFor, MEMORY, warnOfMemory } from '../../base/runtime/memory.ts';
import { maxDescriptors, warnOfAddressSpace } from '../../base/runtime/ulimit.ts';
import { type CredentialPeers, CredentialReloader } from '../../base/security/credential-reload.ts';
import type { Security } from '../../base/security/security.ts';
import { hostAndPort, type ListenAddress, nodeEndpoint } from '../../consensus/cluster/addresses.ts';
import {
  archiveDirectory,
  damagedDirectoryOf,
  freeBytes,
  usedBytes,
} from '../../consensus/store/directory/directory.ts';
import { StoreInUseError } from '../../consensus/store/errors.ts';
import { JOURNAL_BYTES } from '../../consensus/store/journal/journal.ts';
import { openLmdbStore, type ScrubbedStore } from '../../consensus/store/lmdb-store.ts';
import { openOrRepair } from '../../consensus/store/repair/repair.ts';
import type { NodeStore } from '../../consensus/store/store.ts';
import { SCRUB_INTERVAL_MS } from '../../consensus/store/verification/scrubber.ts';
import { Links } from '../../consensus/transport/links.ts';
import type { Gauges, MeshOptions } from '../../consensus/transport/mesh.ts';
import { createPeerClient } from '../../consensus/transport/peer-client.ts';
import { ID_PATH } from '../../consensus/transport/peer-routes.ts';
import { COUNTER_MACHINE } from '../../counter/machine.ts';
import type { GrpcServer } from '../../protocols/grpc/server.ts';
import { createHandler } from '../../protocols/http/app.ts';
import { HttpServer } from '../../protocols/http/server.ts';
import { ScriptCache } from '../../protocols/resp/scripts/cache.ts';
import { decodeScriptMessage, encodeScriptMessage } from '../../protocols/resp/scripts/peer-messages.ts';
import { createRespServer, type RespServer } from '../../protocols/resp/server.ts';
import { PEER_MESSAGES } from '../../service/api/peer-messages.ts';
import type { NodeService } from '../../service/api/service.ts';
import { type Access, NO_TOKENS } from '../../service/auth/access.ts';
import { Authenticator } from '../../service/auth/authenticator.ts';
import { TokenReloader } from '../../service/auth/tokens.ts';
import { openArchive } from '../../service/backup/archive/open.ts';
import { ContinuousBackup } from '../../service/backup/continuous.ts';
import type { Settings } from '../../service/settings.ts';
import { Metrics, metered } from '../../service/statistics/metrics.ts';
import { thresholdReporter } from '../../service/statistics/policy-metrics.ts';
import { TraceFile } from '../../service/trace/file.ts';
import { BillingExchange } from './billing-exchange.ts';
import { Departures } from './departures.ts';
import { checkExposure, checkMemberExposure } from './exposure.ts';
import { diskMonitor, spaceReporter } from './health.ts';
import { readPolicies } from './policy-file.ts';
import { createService, type Service } from './service.ts';

/** How often a node without a majority closes its Redis connections. */
const ISOLATION_DISCONNECT_INTERVAL_MS = 1_000;
/** A slower flush is logged as a warning. A healthy disk takes about 10 ms, and a busy one about 100 ms. */
const SLOW_FLUSH_MS = 1_000;
/** How often the free space is checked. */
const DISK_CHECK_INTERVAL_MS = 10_000;
/** How long a starting node waits for another process to release its data directory, and how often it retries. */
const LOCK_TIMEOUT_MS = 5_000;
const LOCK_RETRY_INTERVAL_MS = 20;

const BUG_ADVICE = 'The node keeps running. This is a bug: please report it and include this log line.';
const EVICTED_ADVICE =
  'HTTP connections are buffering too much data. Look for clients that send slowly or do not read their responses.';
const GRPC_ADVICE = 'Look for clients that leave calls unfinished or do not read their responses.';
const REPAIR_ADVICE =
  'This node copies the counters from the other nodes, and then serves again. Check its disk, and see docs/operations.md#damaged-data.';
const TRACE_ADVICE = 'The node keeps running, but tracing has stopped.';
const SLOW_DISK_ADVICE =
  'Writes are waiting for this disk. Check whether it is failing or something else is writing to it. The node exits if a write takes 10 s.';

export interface RunningNode {
  /** The fields of the `started` log event. */
  readonly started: Readonly<Record<string, string | number>>;
  /** The actual ports, even if the operating system chose them. */
  readonly port: number;
  readonly redisPort: number | null;
  readonly grpcPort: number | null;
  readonly service: NodeService;
  /** Resolves with the error if the store fails. The node must then be restarted. */
  readonly failed: Promise<Error>;
  /** Resolves when the node has been removed from its cluster and is no longer needed. It must then be stopped. */
  readonly left: Promise<void>;
  /**
   * Shuts down gracefully: hands over the leadership, stops accepting requests, completes those in flight, and closes the store. Rejects if the
   * disk hangs.
   */
  stop(): Promise<void>;
}

/**
 * Assembles a node and starts it. Rejects with an error whose message is meant for the operator.
 *
 * @param timeShift For the tests of applications: see `ClusterClockOptions.shift`.
 * @param isEmbedded Its log may go unread, so it fails to start if it rejects the policy file.
 */
export async function startNode(
  settings: Settings,
  log: Log,
  timeShift?: () => number,
  isEmbedded = false,
): Promise<RunningNode> {
  checkExposure(settings);
  for (const warn of [warnOfAddressSpace, warnOfMemory]) warn(log);
  const [phases, metrics] = [new Phases(), new Metrics()];
  const directory = join(settings.data, settings.id);
  const applyPolicies = await readPolicies(settings.policies, directory, log);
  const grpcModule = settings.grpc === undefined ? null : await import('../../protocols/grpc/server.ts');
  const credentials = await loadCredentials(settings, log);
  const { security } = credentials;
  const tokenFile = settings.tokens === undefined ? null : await TokenReloader.start(settings.tokens, log);
  phases.end('credentials');
  const backup = await openBackup(settings, directory, log, metrics);
  const observers = { log, metrics, phases, backup };
  const { store, damaged } = await openStore(directory, settings, observers, isEmbedded);
  const trace = openTrace(settings, store.incarnation, log);
  const [failed, left] = [Promise.withResolvers<Error>(), Promise.withResolvers<void>()];
  let hasLeft = false;
  const [bound, boot] = [{ ...settings } as BoundSettings, randomUUID()];
  const links = () => service.node.links;
  const scripts = createScriptCache(links, metrics);
  const parts = { security, scripts, links, metrics, log, throttledLog: throttled(log), gate: new Gate() };
  const exchanges = createExchanges(() => service, directory, log);
  const linkOptions = { ...linkOptionsOf(parts, exchanges), log, clock: trace ?? undefined, nonce: boot };
  const service: Service = createService({
    settings: bound,
    store,
    policyMetrics: metrics.policies,
    billing: exchanges.billing,
    isDiskFull: () => metrics.space?.isFull === true,
    boot,
    log,
    listening: () => bound.listen,
    trace,
    timeShift,
    failed: failed.resolve,
    left: () => {
      hasLeft = true;
      left.resolve();
    },
    createLinks: (listener) =>
      new Links({ ...linkOptions, id: store.identity, listener, gauges: gaugesOf(() => service) }),
  });
  void damaged.then((error) => service.node.halt(error));
  const abandon = (error: unknown) => abandonStart(service, store, error);
  const policyFile = await applyPolicies(service, store, !isEmbedded).catch(abandon);
  metrics.files = { policies: policyFile, tokens: tokenFile, credentials: security.isEnabled && credentials };
  credentials.peers = peersOf(service);
  const access = tokenFile?.tokens ?? NO_TOKENS;
  const servers = createServers({ ...parts, settings, service, access, grpcModule });
  await listen(servers, service, bound).catch((error: unknown) => servers.stop(0).then(() => abandon(error)));
  phases.end('rejoin');
  policyFile?.start();
  void backup?.run({ service, execute: service.execute, store: store.identity });
  const timers = startTimers({ ...parts, service }, servers, directory, store);
  return {
    started: { listen: hostAndPort(bound.listen), directory, ...identityOf(store), ...phases.durations },
    port: bound.listen.port,
    redisPort: bound.redis?.port ?? null,
    grpcPort: bound.grpc?.port ?? null,
    service,
    failed: failed.promise,
    left: left.promise,
    async stop() {
      log('info', 'stopping');
      for (const task of [tokenFile, policyFile]) task?.close();
      if (hasLeft || service.node.failure !== null) backup?.close();
      const cut = await exchanges.departures.depart(backup, servers);
      for (const timer of timers) clearInterval(timer);
      await store.close();
      if (hasLeft && settings.removedData === 'archive') await archiveDirectory(directory);
      trace?.close();
      log('info', 'stopped', { cut });
    },
  };
}

async function abandonStart({ node }: Service, store: NodeStore, error: unknown): Promise<never> {
  await node.stop();
  await store.close();
  throw error;
}

function identityOf({ incarnation, identity }: NodeStore) {
  return { incarnation, store: identity };
}

/** The settings, in which `listen` replaces port 0 with the actual port. */
type BoundSettings = { -readonly [Name in keyof Settings]: Settings[Name] };

/** Rejoins the cluster, if the node has one, and opens its ports. */
async function listen(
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

function gaugesOf(service: () => Service): Gauges {
  return {
    monotonic: () => performance.now(),
    cpuTime() {
      const { user, system } = process.threadCpuUsage();
      return (user + system) / 1_000;
    },
    flushTime: () => service().node.core?.flushTime ?? 0,
    inboxAge: () => service().node.core?.inboxAge ?? 0,
  };
}

/** Even a node without `--redis` has one, so that scripts outlive the nodes that use them. */
function createScriptCache(links: () => Links, metrics: Metrics): ScriptCache {
  return new ScriptCache(
    {
      alive: () => links().alive(),
      isSlow: (peer) => links().mesh.isSlow(peer),
      farthest: () => links().mesh.farthest,
      send: (to, message) => links().sendApplicationMessage(to, encodeScriptMessage(message)),
    },
    metrics.scripts,
  );
}

function createExchanges(service: () => Service, directory: string, log: Log) {
  return { billing: new BillingExchange(service, directory, log), departures: new Departures(service) };
}

/** The links carry the counter's commands, the messages between the script caches, what each node bills by, its request counts, and who is stopping. */
function linkOptionsOf(
  parts: Pick<ServerParts, 'security' | 'scripts' | 'metrics' | 'throttledLog'> & { links(): Links },
  { billing, departures }: ReturnType<typeof createExchanges>,
) {
  const { security, scripts, links, metrics, throttledLog } = parts;
  const application: MeshOptions['application'] = {
    linkUp(peer) {
      billing.linkUp(peer);
      departures.linkUp(peer);
      scripts.linkUp(peer);
      metrics.clusterHistory.linkUp(peer, links());
    },
    receive(from, message) {
      if (message.kind === PEER_MESSAGES.billing) billing.receive(from, message);
      else if (message.kind === PEER_MESSAGES.requestCounts) metrics.clusterHistory.receive(from, message);
      else if (message.kind === PEER_MESSAGES.departure) departures.receive(from, message);
      else scripts.receive(from, decodeScriptMessage(message));
    },
  };
  return { machine: COUNTER_MACHINE, application, security, throttledLog, random: Math.random };
}

function loadCredentials(settings: Settings, log: Log): Promise<CredentialReloader> {
  return CredentialReloader.start({
    files: settings,
    acceptsUnsecured: settings.unsecured === 'accept',
    requiresPeerAuth: settings.tokens !== undefined,
    resolver: new Resolver(log),
    log,
  });
}

/** Updates the disk metrics, and resolves with the free space in bytes. */
async function measureDisk(directory: string, metrics: Metrics): Promise<number | null> {
  const [used, free] = await Promise.all([
    usedBytes(directory).catch(() => null),
    freeBytes(directory).catch(() => null),
  ]);
  metrics.disk = { used, free };
  const kept = damagedDirectoryOf(directory);
  metrics.damagedData = await accessFile(kept).then(
    () => basename(kept),
    () => null,
  );
  return free;
}

const SCRUB_FAILED_ADVICE = "Check the kernel's log for I/O errors, and replace the disk if it has any";
const NO_DIRECT_IO_ADVICE =
  'O_DIRECT is not available here, so damage on the disk may stay hidden until a reboot. In production, use Linux with ext4 or XFS';

function startTimers(
  parts: Pick<ServerParts, 'service' | 'metrics' | 'gate' | 'log'>,
  servers: Servers,
  directory: string,
  { scrubber, diskScrubber }: ScrubbedStore,
) {
  const { service, metrics, gate, log } = parts;
  const checkDisk = diskMonitor(log, directory, () => measureDisk(directory, metrics));
  void checkDisk();
  const conditions = conditionsOf(service, servers);
  const tick = recordingDelay(metrics.loopDelays, TICK_MS, () => {
    service.tick();
    servers.redis?.tick();
    gate.tick(conditions);
  });
  metrics.scrubbers = [scrubber, diskScrubber];
  diskScrubber.onUnreadable = (error) =>
    log('warn', 'scrub failed', { directory, reason: explain(error), advice: SCRUB_FAILED_ADVICE });
  diskScrubber.onUnsupported = () =>
    log('warn', 'scrub cannot bypass the page cache', { directory, advice: NO_DIRECT_IO_ADVICE });
  const scrub = () => {
    if (service.node.failure !== null) return;
    void diskScrubber.step();
    try {
      scrubber.step();
    } catch (error) {
      service.node.halt(error as Error);
    }
  };
  return [
    setInterval(scrub, SCRUB_INTERVAL_MS),
    setInterval(tick, TICK_MS),
    setInterval(() => servers.dismiss(), ISOLATION_DISCONNECT_INTERVAL_MS),
    setInterval(checkDisk, DISK_CHECK_INTERVAL_MS),
    setInterval(() => metrics.activity.rotate(), TOP_INTERVAL_MS),
    setInterval(() => {
      metrics.sample(Date.now());
      metrics.clusterHistory.share(service.node.links);
    }, HISTORY_INTERVAL_MS),
  ];
}

/** The utilization is that since the previous call. */
function conditionsOf({ node, turnstile }: Service, { redis }: Servers): () => Conditions {
  let previous = performance.eventLoopUtilization();
  return () => {
    const current = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(current, previous);
    previous = current;
    const isBusy = utilization >= BUSY_UTILIZATION || node.links.mesh.hasBusyPeer;
    // A write to a busy counter also waits for the batch before it.
    return {
      isCpuBound: isBusy && node.core?.hasMajority === true,
      travelMs: 2 * (node.core?.travelTime ?? 0),
      parked: turnstile.waiting + (redis?.slowSteps() ?? 0),
    };
  };
}

interface ServerParts {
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
function createServers(parts: ServerParts) {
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
    execute: metered(service.execute, metrics.http, onThreshold),
    log,
    authenticator: new Authenticator(access),
    origins: settings.allowOrigins,
    hosts: settings.allowHosts,
    metrics,
    gate,
    certificateExpiry: () => security.credentials.tls?.expiresAt ?? null,
    peerRoutes: addRoutes,
    agent,
    onError,
  });
  const clients = createConnectionLimits(settings, log, metrics);
  const redis =
    settings.redis === undefined
      ? null
      : createRespServer({
          service,
          execute: metered(service.execute, metrics.redis, onThreshold),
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
      execute: metered(service.execute, metrics.grpc, onThreshold),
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

function createConnectionLimits({ grpc, tlsCert }: Settings, log: Log, metrics: Metrics): ConnectionLimits {
  const descriptors = maxDescriptors();
  const fitting = connectionsFor({ hasGrpc: grpc !== undefined, hasTls: tlsCert !== undefined });
  const limit = Math.min(fitting, maxClients(descriptors));
  const advice =
    'Idle connections are being closed. Find the client that is leaking them, or raise `ulimit -n` and the memory limit.';
  const throttledLog = throttled(log, { by: ['token'] });
  const warn = (token?: string) =>
    throttledLog('warn', 'too many connections', { token, limit, descriptors, advice });
  return new ConnectionLimits({
    limit,
    full: warn,
    dropped(token) {
      metrics.droppedConnections += 1;
      warn(token);
    },
  });
}

class Servers {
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

/** The other members, for testing reloaded TLS files against them. */
function peersOf(service: Service): CredentialPeers {
  const others = () => service.configuration().actors.filter((address) => address !== service.self);
  return {
    host: () => (service.self === null || others().length === 0 ? null : nodeEndpoint(service.self).host),
    async accepting(security) {
      const { requestPeer } = createPeerClient(security);
      const peers = others();
      const answers = await Promise.all(peers.map((peer) => requestPeer(peer, ID_PATH)));
      return peers.filter((_, index) => answers[index]?.status === 200);
    },
  };
}

/** Without a host, Node.js listens on `::`, or on 0.0.0.0 if there is no IPv6. */
function hostOf({ host }: ListenAddress): string | undefined {
  return host === '::' ? undefined : host;
}

function openTrace({ trace: file, traceSample: sample }: Settings, incarnation: number, log: Log) {
  if (!file) return null;
  const failed = (error: unknown) =>
    log('error', 'trace failed', { file, reason: explain(error), advice: TRACE_ADVICE });
  return new TraceFile({ file, incarnation, sample, failed });
}

/** Null without --backup. The code is loaded before the node serves, because loading the AWS SDK blocks for a while. */
async function openBackup(
  settings: Settings,
  directory: string,
  log: Log,
  metrics: Metrics,
): Promise<ContinuousBackup | null> {
  const { backup: location, backupInterval: interval, backupRetention: retention } = settings;
  if (!location) return null;
  const [archive, localPaths] = [await openArchive(location, log), ['/', settings.data]];
  const backup = await ContinuousBackup.open({
    archive,
    location,
    directory,
    localPaths,
    interval,
    retention,
    log,
  });
  metrics.backup = backup.health;
  return backup;
}

interface StoreObservers extends Pick<ServerParts, 'log' | 'metrics'> {
  readonly phases: Phases;
  readonly backup: ContinuousBackup | null;
}

/** Opens the store, waiting for the lock if this node's previous process is still shutting down. */
async function openStore(
  directory: string,
  settings: Settings,
  { log, metrics, phases, backup }: StoreObservers,
  isEmbedded: boolean,
) {
  // An embedded node has to be ready when it has started, and usually has no peers to copy from.
  const open = isEmbedded ? openLmdbStore : openOrRepair;
  const deadline = performance.now() + LOCK_TIMEOUT_MS;
  const throttledLog = throttled(log);
  const wrote = (milliseconds: number, bytes: number) => {
    if (milliseconds > SLOW_FLUSH_MS) {
      const took = Math.round(milliseconds);
      throttledLog('warn', 'disk is slow', { directory, milliseconds: took, advice: SLOW_DISK_ADVICE });
    }
    metrics.flushTimes.add(milliseconds / 1_000);
    metrics.journalBytes += bytes;
  };
  const checkpointed = (milliseconds: number, bytes: number) => {
    metrics.checkpointTimes.add(milliseconds / 1_000);
    metrics.checkpointBytes += bytes;
  };
  const space = spaceReporter(log, directory, metrics);
  const damaged = Promise.withResolvers<Error>();
  const journalBytes = Math.min(JOURNAL_BYTES, MEMORY.journalBytes);
  for (let attempt = 1; ; attempt += 1) {
    try {
      const store = await open({
        setAside: (damage, kept) =>
          log('error', 'damaged data set aside', { reason: explain(damage), kept, advice: REPAIR_ADVICE }),
        machine: COUNTER_MACHINE,
        endPhase: phases.end,
        damaged: damaged.resolve,
        directory,
        durability: settings.durability,
        journalBytes,
        wrote,
        applied: (write, { acks }) => backup?.applied(write, acks.horizon),
        checkpointed,
        space,
      });
      await checkMemberExposure(settings, store);
      return { store, damaged: damaged.promise };
    } catch (error) {
      if (!(error instanceof StoreInUseError) || performance.now() > deadline) throw error;
      if (attempt === 1) log('warn', 'waiting for another process to exit', { reason: explain(error) });
      await pause(LOCK_RETRY_INTERVAL_MS);
    }
  }
}
