import type { Progress } from '../report/progress.ts';
import { closedLoop } from './closed-loop.ts';
import { type LoadTime, type Measured, type Merged, merge, type Worker } from './measured.ts';
import type { Sums } from './sums.ts';
import { cpuOf } from './usage.ts';

export interface Load {
  readonly name: string;
  readonly workers: readonly Worker[];
  /** Background load. Its latency is not measured, but its CPU is. */
  readonly beside?: readonly Worker[];
  /** The processes of the servers. */
  readonly pids: readonly number[];
}

/** A load that another program makes and measures. */
export interface OwnLoad extends Pick<Load, 'name' | 'pids'> {
  measure(time: LoadTime): Promise<Measured>;
}

/** Increments that can be read back. */
export interface Kept {
  readonly name: string;
  readonly counters: readonly string[];
  readonly sums: Pick<Sums, 'counters' | 'total' | 'recorded'>;
  /** False: there is nothing to read back. */
  readonly isKept: boolean;
  /** Throws if the counters are not the sum of the acknowledged increments. */
  close(): Promise<void>;
}

export interface Rounds {
  /** Seconds of each load, in all rounds together. */
  readonly seconds: number;
  /** Seconds of warm-up before each round. */
  readonly warmUp: number;
  /** An even number, so that each load is as often the first as the last. */
  readonly rounds: number;
}

/**
 * Measures the loads in turns, so that a change in the machine's speed affects all of them. The order is reversed in
 * each round, so that no load is always the first. The first round does not count: programs on V8 get faster for some
 * seconds. The results are in the order of the loads.
 */
export async function alternate(
  loads: readonly (Load | OwnLoad)[],
  { seconds, warmUp, rounds }: Rounds,
  progress: Progress,
): Promise<Merged[]> {
  const parts = loads.map((): Measured[] => []);
  const there = [...loads.entries()];
  const back = there.toReversed();
  for (let round = 0; round <= rounds; round += 1) {
    for (const [index, load] of round % 2 === 0 ? back : there) {
      const which = round === 0 ? 'not counted' : `round ${round} of ${rounds}`;
      progress.show(load.name, () => `of ${(warmUp + seconds / rounds).toFixed(1)}, ${which}`);
      const time = { seconds: seconds / rounds, warmUp, cpu: () => cpuOf(load.pids) };
      const measured = await ('measure' in load
        ? load.measure(time)
        : closedLoop(load.workers, time, load.beside));
      if (round > 0) parts[index]?.push(measured);
    }
  }
  return parts.map(merge);
}
