import type { RunningPeer } from '../peers/peer.ts';
import type { Progress } from '../report/progress.ts';
import type { Load } from './alternate.ts';
import { closedLoop } from './closed-loop.ts';
import { Increments } from './increments.ts';
import { cpuOf } from './process-stats.ts';

export interface BurnIn {
  /** Seconds; 0 skips the burn-in. */
  readonly burnIn: number;
  readonly seed: number;
}

/**
 * Puts a freshly started server under load from 64 clients before it is measured, so that its JIT compiler can warm up.
 */
export async function burnIn(
  name: string,
  running: RunningPeer,
  settings: BurnIn,
  progress: Progress,
): Promise<void> {
  if (settings.burnIn === 0) return;
  const load = await Increments.open({ name, running, clients: 64, counters: 100, seed: settings.seed });
  await serve(load, settings, progress);
  await load.close();
}

/** The same burn-in for an arbitrary load. */
export async function serve(
  { name, workers, pids }: Load,
  { burnIn: seconds }: BurnIn,
  progress: Progress,
): Promise<void> {
  if (seconds === 0) return;
  progress.show(`${name}: burn-in`, () => `of ${seconds}`);
  await closedLoop(workers, { seconds, warmUp: 0, cpu: () => cpuOf(pids) });
}
