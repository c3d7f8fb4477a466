import { cpuOf } from '../../testbed/process-stats.ts';
import type { Progress } from '../report/progress.ts';
import { type LoadTime, type Measured, type Merged, merge, type Worker } from './measured.ts';

export interface Load {
  measure(time: LoadTime): Promise<Measured>;
  /** Absent if another program generates the load. */
  readonly workers?: readonly Worker[];
  close?(): Promise<unknown>;
}

export interface Named {
  readonly name: string;
  readonly load: Load;
  /** The PIDs of the servers. */
  readonly pids: readonly number[];
}

export interface Rounds {
  /** The total seconds per load, across all rounds. */
  readonly seconds: number;
  /** Seconds of warm-up before each round. */
  readonly warmUp: number;
  /** Should be even, so that each load runs first as often as it runs last. */
  readonly rounds: number;
}

/**
 * Measures the loads in alternating rounds, so that changes in machine speed affect all of them equally. The order is
 * reversed after each round. An extra first round is discarded, because V8 keeps optimizing for a few seconds. Returns
 * the results in the order of `loads`.
 */
export async function alternate(
  loads: readonly Named[],
  { seconds, warmUp, rounds }: Rounds,
  progress: Progress,
): Promise<Merged[]> {
  const parts = loads.map((): Measured[] => []);
  const there = [...loads.entries()];
  const back = there.toReversed();
  for (let round = 0; round <= rounds; round += 1) {
    for (const [index, { name, load, pids }] of round % 2 === 0 ? back : there) {
      const which = round === 0 ? 'discarded' : `round ${round} of ${rounds}`;
      progress.show(name, () => `of ${(warmUp + seconds / rounds).toFixed(1)}, ${which}`);
      const measured = await load.measure({ seconds: seconds / rounds, warmUp, cpu: () => cpuOf(pids) });
      if (round > 0) parts[index]?.push(measured);
    }
  }
  return parts.map(merge);
}
