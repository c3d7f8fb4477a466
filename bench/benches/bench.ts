import { chmod, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { explain } from '../../src/observe/explain.ts';
import { demandDisk, during, NotStarted } from '../during.ts';
import type { Kept, Load, OwnLoad } from '../load/alternate.ts';
import type { Measured } from '../load/measured.ts';
import { type QuorateOptions, quorate, type RunningQuorate } from '../load/quorate.ts';
import { runIn } from '../load/run-in.ts';
import type { Peer, RunningPeer } from '../peers/peer.ts';
import type { Params } from '../report/line.ts';
import type { Report } from '../report/report.ts';

export interface Settings {
  /** Seconds of each measurement. */
  readonly seconds: number;
  /** Seconds before each. */
  readonly warmUp: number;
  /** Seconds under load before the first measurement of what was started. */
  readonly runIn: number;
  readonly seed: number;
  readonly nodes: number;
  /** Traces what the nodes do, and holds it and what clients were told against the specification. */
  readonly isTraced: boolean;
  readonly durabilities: readonly QuorateOptions['durability'][];
  /** Of what a bench varies, the smallest only. */
  readonly isBrief: boolean;
  /** Of what `scale` varies, the most counters. */
  readonly limit: number;
  /** Of `soak`: operations a second. */
  readonly rate: number;
  /** Of `pairs`: the commit to compare with. */
  readonly against: string;
}

export interface Bench {
  readonly name: string;
  readonly goal: string;
  /** Unless it is said. */
  readonly seconds: number;
  /** The only number of them that it can be run with. */
  readonly nodes?: number;
  run(settings: Settings, report: Report): Promise<void>;
}

export class Violated extends Error {
  override readonly name = 'Violated';
}

/** A cluster for one bench; afterwards all that it did is examined, if it was traced. */
export async function withQuorate<T>(
  { isTraced }: Settings,
  options: Pick<QuorateOptions, 'nodes' | 'durability' | 'more'>,
  use: (running: RunningQuorate) => Promise<T>,
): Promise<T> {
  if (options.durability === 'disk') demandDisk();
  return during(
    quorate({ ...options, isTraced }).start(),
    (running) => running.stop(),
    async (running) => {
      const result = await use(running);
      const violations = await running.examine();
      if (violations.length > 0) throw new Violated(violations.join('\n'));
      return result;
    },
  );
}

/** What does not start is told, and the rest goes on. */
export async function ifItStarts(name: string, report: Report, use: () => Promise<void>): Promise<void> {
  try {
    await use();
  } catch (error) {
    if (!(error instanceof NotStarted)) throw error;
    report.skipped(name, explain(error).trim());
  }
}

/** With a peer that has run in. If it is not installed or does not start, that is told, and the rest goes on. */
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
  await ifItStarts(peer.name, report, () =>
    during(start(), stop, async ({ started }) => {
      await runIn(peer.name, started, settings, report.progress);
      await use(started);
    }),
  );
}

/** `measured` is in the order of `loads`. */
export function reportAll(
  loads: readonly (Load | OwnLoad)[],
  measured: readonly Measured[],
  report: Report,
  params: Params = {},
): void {
  for (const [index, { name }] of loads.entries()) {
    const one = measured[index];
    if (one !== undefined) report.measurement(name, one, params);
  }
}

/** Every run ends so: with the sums read back, where they are kept. */
export async function verified(load: Kept, report: Report): Promise<void> {
  report.progress.show(`reading ${load.counters.length} counters back`);
  await load.close();
  if (load.isKept) report.sums(load.name, load.sums);
}
