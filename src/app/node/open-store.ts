/** Opens the node's store, and connects it to the log, the metrics and the backups. */

import type { Clock } from '../../base/clock.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import type { Phases } from '../../base/observe/timing.ts';
import { MEMORY } from '../../base/runtime/memory.ts';
import { StoreInUseError } from '../../consensus/index.ts';
import { JOURNAL_BYTES, openLmdbStore, openOrRepair } from '../../consensus/io.ts';
import { COUNTER_MACHINE } from '../../counter/machine.ts';
import type { ContinuousBackup } from '../../service/backup/continuous.ts';
import type { Settings } from '../../service/settings.ts';
import type { Metrics } from '../../service/statistics/metrics.ts';
import { checkMemberExposure } from './exposure.ts';
import { spaceReporter } from './health.ts';

/** A slower flush is logged as a warning. A healthy disk takes about 10 ms, and a busy one about 100 ms. */
const SLOW_FLUSH_MS = 1_000;
/** How long a starting node waits for another process to release its data directory, and how often it retries. */
const LOCK_TIMEOUT_MS = 5_000;
const LOCK_RETRY_INTERVAL_MS = 20;

const REPAIR_ADVICE =
  'This node copies the counters from the other nodes, and then serves again. Check its disk, and see docs/operate/repair.md#damaged-data.';
const SLOW_DISK_ADVICE =
  'Writes are waiting for this disk. Check whether it is failing or something else is writing to it. The node exits if a write takes 10 s.';

interface StoreObservers {
  readonly clock: Clock;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly phases: Phases;
  readonly backup: ContinuousBackup | null;
}

/** Opens the store, waiting for the lock if this node's previous process is still shutting down. */
export async function openStore(
  directory: string,
  settings: Settings,
  { clock, log, metrics, phases, backup }: StoreObservers,
  isEmbedded: boolean,
) {
  // An embedded node has to be ready when it has started, and usually has no peers to copy from.
  const open = isEmbedded ? openLmdbStore : openOrRepair;
  const deadline = clock.monotonic() + LOCK_TIMEOUT_MS;
  const throttledLog = throttled(log, { clock });
  const wrote = (milliseconds: number, bytes: number) => {
    if (milliseconds > SLOW_FLUSH_MS) {
      const took = Math.round(milliseconds);
      throttledLog('warn', 'disk is slow', { directory, milliseconds: took, advice: SLOW_DISK_ADVICE });
    }
    metrics.flushTimes.add(milliseconds / 1_000);
    metrics.journalBytes += bytes;
  };
  const checkpointed = (milliseconds: number, bytes: number) => {
    metrics.checkpointTimes.add(milliseconds / 1_000);
    metrics.checkpointBytes += bytes;
  };
  const space = spaceReporter(log, directory, metrics);
  const damaged = Promise.withResolvers<Error>();
  const journalBytes = Math.min(JOURNAL_BYTES, MEMORY.journalBytes);
  for (let attempt = 1; ; attempt += 1) {
    try {
      const store = await open({
        setAside: (damage, kept) =>
          log('error', 'damaged data set aside', { reason: explain(damage), kept, advice: REPAIR_ADVICE }),
        machine: COUNTER_MACHINE,
        clock,
        endPhase: phases.end,
        damaged: damaged.resolve,
        directory,
        durability: settings.durability,
        journalBytes,
        wrote,
        applied: (write, { acks }) => backup?.applied(write, acks.horizon),
        checkpointed,
        space,
      });
      await checkMemberExposure(settings, store);
      return { store, damaged: damaged.promise };
    } catch (error) {
      if (!(error instanceof StoreInUseError) || clock.monotonic() > deadline) throw error;
      if (attempt === 1) log('warn', 'waiting for another process to exit', { reason: explain(error) });
      await clock.pause(LOCK_RETRY_INTERVAL_MS);
    }
  }
}
