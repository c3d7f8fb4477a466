/** The size of an incremental file, in a store whose other rows don't change. */

import { cpuOf } from '../../testbed/process-stats.ts';
import { START_SECONDS, Violated, withQuorate } from '../benches/bench.ts';
import { KeySpace } from '../load/key-space.ts';
import { openLoop } from '../load/open-loop.ts';
import { withPolicies } from '../load/requests.ts';
import { POLICY } from '../tail/policy.ts';
import {
  backupFlags,
  CUSTOMERS,
  MB,
  MINUTE,
  metricOfEach,
  type Part,
  withDirectory,
  writes,
} from './part.ts';

const RATE = 100;
/** The counters that don't change, as a share of `--limit`. */
const IDLE_SHARE = 0.1;
/** The last file's interval must lie within the load, wherever in an interval the node writes its files. */
const secondsOfLoad = (interval: number) => 2 * interval + 2;

export const size: Part = {
  duration: ({ limit, interval = MINUTE }) =>
    START_SECONDS + (IDLE_SHARE * limit) / 20_000 + secondsOfLoad(interval),
  async run({ nodes, seed, limit, interval = MINUTE }, report) {
    const [idle, customers] = [new KeySpace(Math.ceil(IDLE_SHARE * limit)), new KeySpace(CUSTOMERS)];
    const name = `a file with ${interval} s of ${RATE} keyed writes per second`;
    report.progress.show(name);
    const measure = (extraFlags: readonly string[]) =>
      withQuorate({ nodes, extraFlags }, async (running) => {
        await idle.fill(await running.respAtLeader());
        const load = await writes(running, customers, seed, true);
        const cpu = () => cpuOf(running.pids);
        await openLoop(load.workers, { seconds: secondsOfLoad(interval), warmUp: 0, rate: RATE, cpu });
        const { bytes, counters, entries, milliseconds } = lastFileIn(running.node(0).log);
        await load.close();
        const [records = 0] = await metricOfEach(running, 'quorate_store_records');
        const [keys = 0] = await metricOfEach(running, 'quorate_store_keys');
        report.atMost(1, `${name}: size, MB per minute`, (bytes / MB) * (MINUTE / interval));
        report.figure(`${name}: its counters and keys`, counters + entries, 'records');
        report.figure(`${name}: those in the store`, records + keys, 'records');
        report.figure(`${name}: time to write it`, milliseconds, 'ms');
        await customers.verify(running);
        report.sums(name, customers);
      });
    await withDirectory((directory) =>
      withPolicies([{ ...POLICY, prefix: customers.prefix }], (flags) =>
        measure([...flags, ...backupFlags(directory, interval), '--log-level', 'debug']),
      ),
    );
  },
};

function lastFileIn(log: string): Record<'bytes' | 'counters' | 'entries' | 'milliseconds', number> {
  const line = log.match(/^.*"incremental backup stored".*\n/gm)?.at(-1);
  if (line === undefined) throw new Violated('the node has stored no incremental file');
  return JSON.parse(line);
}
