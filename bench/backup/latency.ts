/** The p99 of an open loop, with and without backups to a directory. */

import { cpuOf } from '../../testbed/process-stats.ts';
import { type Settings, START_SECONDS, Violated, withQuorate } from '../benches/bench.ts';
import { KeySpace } from '../load/key-space.ts';
import { type Measured, merge, p99, ratioOf, serverCpu } from '../load/measured.ts';
import { openLoop } from '../load/open-loop.ts';
import { backupFlags, MINUTE, metricOfEach, type Part, withDirectory, writes } from './part.ts';

const COUNTERS = 10_000;
const LOADS = { 'plain increments': false, 'keyed writes': true };

/**
 * A measurement covers whole intervals, or it could miss a node's file. The warm-up covers at least one, so that every file in
 * the measurement has a whole interval of changes.
 */
function timesOf({ seconds, burnIn, interval = MINUTE }: Settings) {
  return { interval, seconds: Math.ceil(seconds / interval) * interval, warmUp: Math.max(burnIn, interval) };
}

export const latency: Part = {
  duration(settings) {
    const { seconds, warmUp } = timesOf(settings);
    return Object.keys(LOADS).length * settings.pairs * 2 * (START_SECONDS + warmUp + seconds);
  },
  async run(settings, report) {
    const { pairs, rate } = settings;
    const params = { rate, interval: timesOf(settings).interval };
    for (const [name, isKeyed] of Object.entries(LOADS)) {
      const rounds = { with: [] as Measured[], without: [] as Measured[] };
      for (let pair = 1; pair <= pairs; pair += 1)
        for (const side of pair % 2 === 0 ? (['with', 'without'] as const) : (['without', 'with'] as const)) {
          report.progress.show(`${name} ${side} backups, pair ${pair} of ${pairs}`);
          const measured = withDirectory((path) => measure(settings, isKeyed, side === 'with' ? path : null));
          rounds[side].push(await measured);
        }
      const [on, off] = [merge(rounds.with), merge(rounds.without)];
      report.measurement(`${name} without backups`, off, params);
      report.measurement(`${name} with backups`, on, params);
      report.atMost(1.5, `p99 of ${name}, with backups vs. without`, ratioOf(p99, on, off));
      report.figure(`CPU time of ${name}, with backups vs. without`, ratioOf(serverCpu, on, off), 'x');
    }
  },
};

/** Uses a fresh cluster, which has no backups if `location` is null. */
function measure(settings: Settings, isKeyed: boolean, location: string | null): Promise<Measured> {
  const { nodes, seed, rate } = settings;
  const { interval, ...times } = timesOf(settings);
  const extraFlags = location === null ? [] : backupFlags(location, interval);
  return withQuorate({ nodes, extraFlags }, async (running) => {
    const keys = new KeySpace(COUNTERS);
    const load = await writes(running, keys, seed, isKeyed);
    const measured = await openLoop(load.workers, { ...times, rate, cpu: () => cpuOf(running.pids) });
    await load.close();
    // Backups that fail would cost nothing.
    if (location !== null && (await metricOfEach(running, 'quorate_backup_failures_total')).some(Boolean))
      throw new Violated('a backup has failed');
    await keys.verify(running);
    return measured;
  });
}
