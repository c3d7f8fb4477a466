import type { RunningPeer } from '../peers/peer.ts';
import type { Progress } from '../report/progress.ts';
import type { Load } from './alternate.ts';
import { closedLoop } from './closed-loop.ts';
import { Increments } from './increments.ts';
import { cpuOf } from './usage.ts';

export interface RunIn {
  /** Seconds; 0 leaves it out. */
  readonly runIn: number;
  readonly seed: number;
}

/**
 * Lets a program that was just started serve 64 clients before it is measured. Programs that are compiled while they
 * run get faster during that time.
 */
export async function runIn(
  name: string,
  running: RunningPeer,
  settings: RunIn,
  progress: Progress,
): Promise<void> {
  if (settings.runIn === 0) return;
  const load = await Increments.open({ name, running, clients: 64, counters: 100, seed: settings.seed });
  await serve(load, settings, progress);
  await load.close();
}

/** The same warm-up for a load that does not count increments. */
export async function serve(
  { name, workers, pids }: Load,
  { runIn: seconds }: RunIn,
  progress: Progress,
): Promise<void> {
  if (seconds === 0) return;
  progress.show(`${name}: running in`, () => `of ${seconds}`);
  await closedLoop(workers, { seconds, warmUp: 0, cpu: () => cpuOf(pids) });
}
