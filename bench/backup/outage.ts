/** Small nodes under a saturating load: whether they keep up with their files, and survive an outage of the bucket. */
import { setTimeout as pause } from 'node:timers/promises';
import type { S3Server } from '../../testbed/bucket.ts';
import { anonymousOf, cpuOf } from '../../testbed/process-stats.ts';
import { type Settings, SHORT_RETENTION, START_SECONDS, Violated, withQuorate } from '../benches/bench.ts';
import { closedLoopDuring, meanwhile } from '../load/closed-loop.ts';
import { CLIENTS, KeySpace } from '../load/key-space.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import type { Report } from '../report/report.ts';
import { formatLimits, withCgroups } from '../tail/cgroups.ts';
import { BUCKET, backupFlags, CUSTOMERS, MB, metricOfEach, type Part, withBucket, writes } from './part.ts';

/** The default interval in seconds, and the number of them that the outage lasts. */
const [INTERVAL, INTERVALS] = [2, 60];
const LIMITS = { memory: 512 };
const SAMPLE_MS = 250;
/** A node may have to write a full file of everything that the load has stored. */
const MAX_RECOVERY_SECONDS = 600;

export const outage: Part = {
  duration: ({ seconds, burnIn, interval = INTERVAL }) =>
    2 * START_SECONDS + burnIn + seconds + 1.5 * INTERVALS * interval,
  run: (settings, report) =>
    withBucket(async (bucket) => {
      if (bucket === null)
        return report.skipped('an outage of the bucket', "SeaweedFS's weed is not installed");
      const { nodes, interval = INTERVAL } = settings;
      const extraFlags = [...SHORT_RETENTION, ...backupFlags(`s3://${BUCKET}/outage`, interval)];
      await withCgroups(nodes, LIMITS, (cgroups) =>
        withQuorate({ nodes, extraFlags, before: cgroups.map(({ enter }) => enter) }, (running) =>
          measure(running, bucket, settings, report),
        ),
      );
    }),
};

async function measure(running: RunningQuorate, bucket: S3Server, settings: Settings, report: Report) {
  const { seed, seconds, burnIn, interval = INTERVAL } = settings;
  const keys = new KeySpace(CUSTOMERS);
  const load = await writes(running, keys, seed, true);
  const phase = async (title: string, isOver: IsOver) => {
    const name = `saturated nodes of ${formatLimits(LIMITS)} ${title}`;
    report.progress.show(name);
    const watched = watch(running, isOver);
    const measured = await closedLoopDuring(
      load.workers,
      () => cpuOf(running.pids),
      () => watched,
    );
    const peaks = await watched;
    report.measurement(name, measured, { clients: CLIENTS, interval });
    report.figure(`${name}: peak anonymous memory of a node`, peaks.memory / MB, 'MB');
    return { name, ...peaks };
  };

  // Until a node has stored its first file, the age counts from its start.
  await meanwhile(load.workers, () =>
    watch(running, (elapsed, age) => elapsed >= burnIn && hasNewBackups(elapsed, age)),
  );
  const before = await phase('before the outage', (elapsed) => elapsed >= seconds);
  // A file is at most two intervals old if each is finished before the next one is due.
  report.atMost(2 * interval, `${before.name}: largest age of a node's backup, s`, before.age);
  bucket.signal('SIGSTOP');
  await phase(`during an outage of ${INTERVALS} intervals`, (elapsed) => elapsed >= INTERVALS * interval);
  bucket.signal('SIGCONT');
  const after = await phase('after the outage', hasNewBackups);
  report.figure(`${after.name}: time until each has stored a new snapshot`, after.elapsed, 's');
  await load.close();
  await keys.verify(running);
  report.sums('keyed writes through the outage', keys);
}

/** Takes the seconds since a phase began, and the largest age of a node's backup. */
type IsOver = (elapsed: number, age: number) => boolean;

const hasNewBackups: IsOver = (elapsed, age) => {
  if (age < elapsed) return true;
  if (elapsed > MAX_RECOVERY_SECONDS)
    throw new Violated(`a node has stored no backup for ${MAX_RECOVERY_SECONDS} s`);
  return false;
};

/** Samples the nodes until the phase is over. Resolves with the largest `age` in seconds and `memory` in bytes. */
async function watch(running: RunningQuorate, isOver: IsOver) {
  const since = performance.now();
  const peaks = { age: 0, memory: 0 };
  for (;;) {
    await pause(SAMPLE_MS);
    const elapsed = (performance.now() - since) / 1_000;
    const age = Math.max(...(await metricOfEach(running, 'quorate_backup_age_seconds')));
    peaks.age = Math.max(peaks.age, age);
    peaks.memory = Math.max(peaks.memory, ...running.pids.map(anonymousOf));
    if (isOver(elapsed, age)) return { ...peaks, elapsed };
  }
}
