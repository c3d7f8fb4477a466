/** Runs nodes inside an application's process. Signals, V8 flags and the exit code remain the application's. */
import { mkdtempSync } from 'node:fs';
import { realpath, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { TICK_MS } from '../../base/limits.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { defaultSettings } from '../../service/settings.ts';
import { freePorts, LOOPBACK, loopbackAddress, requiredPorts, savePorts } from '../node/local-ports.ts';
import { type RunningNode, startNode } from '../node/node.ts';
import { memoized } from './memoized.ts';
import { advancedTime, type Options, parseOptions } from './options.ts';
import type { Server, ServerOptions } from './types.ts';

/** How long the nodes may take to become ready. */
const EMBEDDED_STARTUP_TIMEOUT_MS = 60_000;

/** `onTemporary` receives the path of a temporary data directory as soon as it exists. */
export async function startServer(
  given: ServerOptions,
  onTemporary?: (path: string) => void,
): Promise<Server> {
  const options = parseOptions(given);
  const running: RunningNode[] = [];
  let temporary: string | null = null;
  let shift = options.time === undefined ? 0 : options.time - Date.now();
  const advanceTime = async (byOrTo: unknown) => {
    // Their clocks differ slightly, and all of them must reach a period's end.
    const now = Math.min(...running.map(({ service }) => service.now));
    const time = advancedTime(now, byOrTo);
    shift += time - now;
    return new Date(time);
  };
  const stop = memoized(async () => {
    const results = await Promise.allSettled(running.map((node) => node.stop()));
    if (temporary !== null) await rm(temporary, { recursive: true, force: true });
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  });
  try {
    // Synchronous, because a child whose parent died in the meantime would end without knowing what to delete.
    const data = resolve(options.data ?? mkdtempSync(join(tmpdir(), 'quorate-')));
    if (options.data === undefined) temporary = data;
    if (temporary !== null) onTemporary?.(temporary);
    const required = await requiredPorts(options);
    // One at a time, so that none is still starting if another fails.
    for (let index = 0; index < options.nodes; index += 1) {
      const node = await startOnce(index, required?.[index], { ...options, data, shift: () => shift });
      running.push({ ...node, stop: memoized(node.stop) });
    }
    const ports = running.map(({ port }) => port);
    if (temporary === null) await savePorts(data, ports);
    await bootstrap(running);
    await untilReady(running);
    const nodes = running.map((node) => ({ ...urlsOf(node), stop: node.stop }));
    const urls = nodes.map(({ url }) => url);
    return {
      ...urlsOf(running[0] as RunningNode),
      urls,
      nodes,
      data,
      advanceTime,
      stop,
      [Symbol.asyncDispose]: stop,
    };
  } catch (cause) {
    await stop().catch(() => {});
    const error = new Error(`cannot start Quorate: ${explain(cause)}`, { cause });
    throw Object.assign(error, { code: 'start-failed' });
  }
}

/** The nodes of this process that have not been told to stop, as the real path of `data` joined with their index. */
const active = new Set<string>();

/** The store's lock is what keeps a second node out, but it can't tell this process from another one. */
async function startOnce(
  ...[index, required, options]: Parameters<typeof startMember>
): Promise<RunningNode> {
  const { data } = options;
  const keyOf = async () => join(await realpath(data).catch(() => data), `${index}`);
  const rejectIfActive = async () => {
    if (active.has(await keyOf()))
      throw new Error(
        `${data}: this process is already using this data directory. Await stop() of its server first`,
      );
  };
  await rejectIfActive();
  const node = await startMember(index, required, options).catch(async (error) => {
    // A concurrent call may have won the lock.
    await rejectIfActive();
    throw error;
  });
  const key = await keyOf();
  active.add(key);
  const stop = () => {
    active.delete(key);
    return node.stop();
  };
  return { ...node, stop };
}

type MemberOptions = Options & { readonly data: string; readonly shift: () => number };

/** Without `required`, the node binds port 0, so that parallel tests can't race for a port. */
async function startMember(
  index: number,
  required: number | undefined,
  { nodes, data, port: chosen, redisPort, grpcPort, durability, policies, onLog, shift }: MemberOptions,
): Promise<RunningNode> {
  const id = String(index + 1);
  // A single node has no peers to find it, so it can move if something has taken its previous port.
  const canMove = required !== undefined && chosen === undefined && nodes === 1;
  const [port = 0] = canMove ? await freePorts([required]) : [required];
  const settings = {
    ...defaultSettings(),
    id,
    data,
    durability,
    ...(policies === undefined ? {} : { policies: resolve(policies) }),
    listen: { host: LOOPBACK, port },
    redis: { host: LOOPBACK, port: redisPort === undefined ? 0 : redisPort + index },
    ...(grpcPort === undefined
      ? {}
      : { grpc: { host: LOOPBACK, port: grpcPort === 0 ? 0 : grpcPort + index } }),
    ...(port === 0 ? {} : { advertise: loopbackAddress(port) }),
  };
  const log: Log = (level, message, fields) => {
    // Deferred, so that a callback that throws can't interrupt the node.
    if (onLog !== undefined && level !== 'debug')
      queueMicrotask(() => onLog({ id, level, message, ...fields }));
  };
  return startNode(settings, log, shift, true);
}

/** Configures the nodes that are new. The others rejoin their cluster by themselves. */
async function bootstrap(nodes: readonly RunningNode[]): Promise<void> {
  const addresses = nodes.map(({ port }) => loopbackAddress(port));
  for (const { service } of nodes) {
    if (service.configuration().epoch > 0) continue;
    const result = await service.configure({ addresses, forget: [], epoch: null });
    if (result.type !== 'configured') throw new Error(result.reason);
  }
}

async function untilReady(nodes: readonly RunningNode[]): Promise<void> {
  const deadline = performance.now() + EMBEDDED_STARTUP_TIMEOUT_MS;
  for (;;) {
    const reason = nodes.map(whyNotReady).find((one) => one !== null);
    if (reason === undefined) return;
    if (performance.now() > deadline)
      throw new Error(`a node is not ready after ${EMBEDDED_STARTUP_TIMEOUT_MS / 1_000} s: ${reason}`);
    await pause(TICK_MS);
  }
}

/** Stricter than GET /readyz, because a test may use a TTL or stop a node right away. */
function whyNotReady({ service }: RunningNode): string | null {
  const { ready, reason } = service.readiness();
  if (!ready) return reason;
  if (!service.clockStatus().isSynchronized) return 'its clock is not synchronized';
  const absent = service.configuration().nodes.find(({ reachableSince }) => reachableSince === undefined);
  return absent === undefined ? null : `it cannot reach ${absent.address}`;
}

function urlsOf({ port, redisPort, grpcPort }: RunningNode) {
  return {
    url: `http://${LOOPBACK}:${port}`,
    redisUrl: `redis://${LOOPBACK}:${redisPort}`,
    grpcAddress: grpcPort === null ? null : `${LOOPBACK}:${grpcPort}`,
  };
}
