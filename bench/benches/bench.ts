import { chmod, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { NodeProcess } from '../../spec/cluster/processes.ts';
import { explain } from '../../src/observe/explain.ts';
import type { ExternalLoad, Load, Verifiable } from '../load/alternate.ts';
import { burnIn } from '../load/burn-in.ts';
import type { KeySpaceSize } from '../load/key-space.ts';
import type { Measured } from '../load/measured.ts';
import { type QuorateOptions, quorate, type RunningQuorate } from '../load/quorate.ts';
import type { Peer, RunningPeer } from '../peers/peer.ts';
import type { Params } from '../report/line.ts';
import type { Report } from '../report/report.ts';
import { isStopping, NotStarted, requireDisk, withResource } from '../resources.ts';

export interface Settings {
  /** The duration of each measurement, in seconds. */
  readonly seconds: number;
  /** Seconds of warm-up before each measurement. */
  readonly warmUp: number;
  /** Seconds of load on a freshly started server before its first measurement. */
  readonly burnIn: number;
  readonly seed: number;
  readonly nodes: number;
  /** Whether to trace the nodes, and check traces and client responses against the specification. */
  readonly isTraced: boolean;
  readonly durabilities: readonly QuorateOptions['durability'][];
  /** Whether to run only the parameter values that the targets need. */
  readonly isBrief: boolean;
  /** The number of counters in `capacity`, `join`, `upgrade` and `tail`, and of keys in `entries`. */
  readonly limit: number;
  /** Operations per second in `soak`, `upgrade`, `tail` and `recipes`. */
  readonly rate: number;
  /** The commit or checkout that `pairs`, `routes`, `keyspace`, `failover` and `tail` compare against, or `upgrade` starts from. */
  readonly against?: string;
  /** The rows, columns and other databases of `keyspace`. */
  readonly counters: readonly KeySpaceSize[];
  readonly modes: readonly string[];
  readonly peers: readonly string[];
  /** Whether `churn` and `failover` send idempotency keys, and `upgrade` stores one on every counter. */
  readonly keyed: boolean;
  /** Whether `churn` keeps one node down until the load ends. */
  readonly outage: boolean;
  /** The rows of `tail`, each as NAME[@RATE][:SECONDS]. */
  readonly rows: readonly string[];
  /** Whether `tail` prints the latency of each second. */
  readonly everySecond: boolean;
}

export interface Bench {
  readonly name: string;
  readonly description: string;
  /** The default duration of a measurement, in seconds. */
  readonly seconds: number;
  /** The default burn-in in seconds, rate and limit, if they differ from those of the other benchmarks. */
  readonly burnIn?: number;
  readonly rate?: number;
  readonly limit?: number;
  /** Set if the benchmark supports only this cluster size. */
  readonly nodes?: number;
  run(settings: Settings, report: Report): Promise<void>;
}

/** Makes the nodes forget idempotency keys as early as they can, so that their number levels off during a run. */
export const SHORT_RETENTION = ['--key-retention', '2m'];

export class Violated extends Error {
  override readonly name = 'Violated';
}

/** Runs `use` with a fresh cluster, then checks the traces if tracing is on. */
export async function withQuorate<T>(
  { isTraced }: Settings,
  options: Pick<QuorateOptions, 'nodes' | 'durability' | 'extraFlags' | 'hasGrpc' | 'tokens' | 'program'>,
  use: (running: RunningQuorate) => Promise<T>,
): Promise<T> {
  if (options.durability === 'disk') requireDisk();
  return withResource(
    quorate({ ...options, isTraced }).start(),
    (running) => running.stop(),
    async (running) => {
      const result = await use(running).catch(async (error: unknown) => {
        await printLogs(running.cluster.nodes);
        throw error;
      });
      const violations = await running.examine();
      if (violations.length > 0) throw new Violated(violations.join('\n'));
      // Node.js writes its profiles only on a clean exit.
      if (NodeProcess.nodeFlags.length > 0)
        await Promise.all(running.cluster.nodes.map((node) => node.stop('SIGTERM')));
      return result;
    },
  );
}

/** A failing node closes its port before it logs the reason. */
const LOG_TAIL = { waitMs: 2_000, lines: 40 };

/** Clients see only a refused connection, and a crash may be too rare to reproduce. */
async function printLogs(nodes: readonly NodeProcess[]): Promise<void> {
  if (isStopping) return;
  await pause(LOG_TAIL.waitMs);
  for (const { id, unexpectedExit, log } of nodes) {
    console.error(`node ${id}${unexpectedExit === null ? '' : ` exited with ${unexpectedExit}`}:`);
    console.error(log.split('\n').slice(-LOG_TAIL.lines).join('\n'));
  }
}

/** Reports a server that fails to start as skipped, so that the run can continue. */
export async function skipIfNotStarted(
  name: string,
  report: Report,
  use: () => Promise<void>,
): Promise<void> {
  try {
    await use();
  } catch (error) {
    if (!(error instanceof NotStarted)) throw error;
    report.skipped(name, explain(error).trim());
  }
}

/** Runs `use` with a warmed-up peer. Skips a peer that is not installed or fails to start. */
export async function withPeer<R extends RunningPeer>(
  peer: Peer<R>,
  settings: Settings,
  report: Report,
  use: (started: R) => Promise<void>,
): Promise<void> {
  const found = await peer.version();
  if ('reason' in found) {
    report.skipped(peer.name, found.reason);
    return;
  }
  report.peer(peer, found.version);
  report.progress.show(`starting ${peer.name}`);
  const start = async () => {
    const directory = await mkdtemp(join(tmpdir(), 'peer-'));
    await chmod(directory, 0o755);
    return { directory, started: await peer.start(directory) };
  };
  const stop = async ({ directory, started }: Awaited<ReturnType<typeof start>>) => {
    await started.stop();
    await rm(directory, { recursive: true, force: true });
  };
  await skipIfNotStarted(peer.name, report, () =>
    withResource(start(), stop, async ({ started }) => {
      await burnIn(peer.name, started, settings, report.progress);
      await use(started);
    }),
  );
}

/** `measured` is in the order of `loads`. */
export function reportAll(
  loads: readonly (Load | ExternalLoad)[],
  measured: readonly Measured[],
  report: Report,
  params: Params = {},
): void {
  for (const [index, { name }] of loads.entries()) {
    const one = measured[index];
    if (one !== undefined) report.measurement(name, one, params);
  }
}

/** Closes a load, which reads its counters back and verifies their sums unless the server is stateless. */
export async function verify(load: Verifiable, report: Report): Promise<void> {
  report.progress.show(`reading back ${load.sums.size} counters`);
  await load.close();
  if (load.isVerifiable) report.sums(load.name, load.sums);
}
