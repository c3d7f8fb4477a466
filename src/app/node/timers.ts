/** Everything that a running node does at intervals. */

import { access as accessFile } from 'node:fs/promises';
import { basename } from 'node:path';
import type { Timer } from '../../base/clock.ts';
import { BUSY_UTILIZATION, HISTORY_INTERVAL_MS, TICK_MS, TOP_INTERVAL_MS } from '../../base/limits.ts';
import { explain } from '../../base/observe/explain.ts';
import { recordingDelay } from '../../base/observe/timing.ts';
import type { Conditions } from '../../base/overload/gate.ts';
import { damagedDirectoryOf, freeBytes, usedBytes } from '../../consensus/index.ts';
import { SCRUB_INTERVAL_MS, type ScrubbedStore } from '../../consensus/io.ts';
import type { Metrics } from '../../service/statistics/metrics.ts';
import { diskMonitor } from './health.ts';
import type { ServerParts, Servers } from './servers.ts';
import type { Service } from './service.ts';

/** How often a node without a majority closes its Redis connections. */
const ISOLATION_DISCONNECT_INTERVAL_MS = 1_000;
/** How often the free space is checked. */
const DISK_CHECK_INTERVAL_MS = 10_000;

const SCRUB_FAILED_ADVICE = "Check the kernel's log for I/O errors, and replace the disk if it has any";
const NO_DIRECT_IO_ADVICE =
  'O_DIRECT is not available here, so damage on the disk may stay hidden until a reboot. In production, use Linux with ext4 or XFS';

export function startTimers(
  parts: Pick<ServerParts, 'service' | 'metrics' | 'gate' | 'log'>,
  servers: Servers,
  directory: string,
  { scrubber, diskScrubber }: ScrubbedStore,
): Timer[] {
  const { service, metrics, gate, log } = parts;
  const { clock } = service;
  const checkDisk = diskMonitor(log, directory, () => measureDisk(directory, metrics));
  void checkDisk();
  const conditions = conditionsOf(service, servers);
  const tick = recordingDelay(metrics.loopDelays, TICK_MS, clock, () => {
    service.tick();
    servers.redis?.tick();
    gate.tick(conditions);
  });
  metrics.scrubbers = [scrubber, diskScrubber];
  diskScrubber.onUnreadable = (error) =>
    log('warn', 'scrub failed', { directory, reason: explain(error), advice: SCRUB_FAILED_ADVICE });
  diskScrubber.onUnsupported = () =>
    log('warn', 'scrub cannot bypass the page cache', { directory, advice: NO_DIRECT_IO_ADVICE });
  const scrub = () => {
    if (service.node.failure !== null) return;
    void diskScrubber.step();
    try {
      scrubber.step();
    } catch (error) {
      service.node.halt(error as Error);
    }
  };
  return [
    clock.setInterval(scrub, SCRUB_INTERVAL_MS),
    clock.setInterval(tick, TICK_MS),
    clock.setInterval(() => servers.dismiss(), ISOLATION_DISCONNECT_INTERVAL_MS),
    clock.setInterval(checkDisk, DISK_CHECK_INTERVAL_MS),
    clock.setInterval(() => metrics.activity.rotate(), TOP_INTERVAL_MS),
    clock.setInterval(() => {
      metrics.sample(clock.wall());
      metrics.clusterHistory.share(service.node.links);
    }, HISTORY_INTERVAL_MS),
  ];
}

/** The utilization is that since the previous call. */
function conditionsOf({ node, turnstile }: Service, { redis }: Servers): () => Conditions {
  let previous = performance.eventLoopUtilization();
  return () => {
    const current = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(current, previous);
    previous = current;
    const isBusy = utilization >= BUSY_UTILIZATION || node.links.mesh.hasBusyPeer;
    // A write to a busy counter also waits for the batch before it.
    return {
      isCpuBound: isBusy && node.core?.status.hasMajority === true,
      travelMs: 2 * (node.core?.status.travelTime ?? 0),
      parked: turnstile.waiting + (redis?.slowSteps() ?? 0),
    };
  };
}

/** Updates the disk metrics, and resolves with the free space in bytes. */
async function measureDisk(directory: string, metrics: Metrics): Promise<number | null> {
  const [used, free] = await Promise.all([
    usedBytes(directory).catch(() => null),
    freeBytes(directory).catch(() => null),
  ]);
  metrics.disk = { used, free };
  const kept = damagedDirectoryOf(directory);
  metrics.damagedData = await accessFile(kept).then(
    () => basename(kept),
    () => null,
  );
  return free;
}
