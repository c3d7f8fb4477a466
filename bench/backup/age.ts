/** How old the backups of a large store get under a steady load on new names, from its first full file on. */
import { setTimeout as pause } from 'node:timers/promises';
import { cpuOf } from '../../testbed/process-stats.ts';
import { type Settings, START_SECONDS, Violated, withQuorate } from '../benches/bench.ts';
import { formatCounters, KeySpace } from '../load/key-space.ts';
import { openLoop } from '../load/open-loop.ts';
import { caughtUp, type RunningQuorate } from '../load/quorate.ts';
import type { Report } from '../report/report.ts';
import { backupFlags, MINUTE, metricOfEach, type Part, withDirectory, writes } from './part.ts';

/** The counters in the store, as a multiple of `--limit`. */
const STORED = 2;
const INTERVALS = 6;
const SAMPLES_PER_INTERVAL = 50;

export const age: Part = {
  duration: ({ limit, interval = MINUTE }) =>
    2 * START_SECONDS + (STORED * limit) / 20_000 + INTERVALS * interval,
  run: (settings, report) =>
    withDirectory((directory) =>
      withQuorate({ nodes: settings.nodes }, async (running) => {
        const { limit, interval = MINUTE } = settings;
        const stored = new KeySpace(STORED * limit);
        report.progress.show(`storing ${formatCounters(stored.counters)}`);
        await stored.fill(await running.respAtLeader());
        // After a restart of all nodes, each has to write a full file while the load changes other rows.
        const { nodes } = running.cluster;
        await Promise.all(nodes.map((node) => node.stop('SIGTERM')));
        for (const node of nodes)
          node.extraFlags = [...backupFlags(directory, interval), '--log-level', 'info'];
        await Promise.all(nodes.map((node) => node.start()));
        await Promise.all(nodes.map(caughtUp));
        await measure(running, stored, settings, report);
      }),
    ),
};

async function measure(running: RunningQuorate, stored: KeySpace, settings: Settings, report: Report) {
  const { seed, rate, interval = MINUTE } = settings;
  const name = `${formatCounters(stored.counters)}, and ${rate} new ones per second`;
  report.progress.show(name);
  const added = new KeySpace('new');
  const load = await writes(running, added, seed, false);
  const cpu = () => cpuOf(running.pids);
  const loaded = openLoop(load.workers, { seconds: INTERVALS * interval, warmUp: 0, rate, cpu });
  const worst = { node: 0, cluster: 0 };
  while (
    await Promise.race([pause((1_000 * interval) / SAMPLES_PER_INTERVAL, true), loaded.then(() => false)])
  ) {
    // Until a node has stored its first file, the age counts from its start.
    const ages = await metricOfEach(running, 'quorate_backup_age_seconds');
    worst.node = Math.max(worst.node, ...ages);
    worst.cluster = Math.max(worst.cluster, Math.min(...ages));
  }
  await load.close();
  report.measurement(name, await loaded, { rate, interval });
  const fulls = running.cluster.nodes.map(({ log }) =>
    log.match(/(?<="full backup stored".*"milliseconds":)\d+/g),
  );
  if (fulls.includes(null)) throw new Violated(`a node has stored no full file in ${INTERVALS} intervals`);
  report.figure(`${name}: longest full file`, Math.max(...fulls.flat().map(Number)) / 1_000, 's');
  report.figure(`${name}: worst age of the cluster's latest backup`, worst.cluster / interval, 'intervals');
  report.atMost(
    3,
    `${name}: worst age of a node's backup, intervals of ${interval} s`,
    worst.node / interval,
  );
  await added.verify(running);
  report.sums(name, added);
}
