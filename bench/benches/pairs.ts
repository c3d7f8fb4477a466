import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SOURCE_LAUNCHER } from '../../spec/built.ts';
import { checkOut, hasCommit } from '../../spec/check-out.ts';
import { ProcessCluster } from '../../spec/cluster/processes.ts';
import { alternate } from '../load/alternate.ts';
import { Increments } from '../load/increments.ts';
import { type Measured, merge, perSecond, ratioOf } from '../load/measured.ts';
import { RunningQuorate } from '../load/quorate.ts';
import type { Report } from '../report/report.ts';
import { requireDisk, withResource } from '../resources.ts';
import type { Bench, Settings } from './bench.ts';

const CLIENTS = 64;
const COUNTERS = 100;
/** Two starts of the same code can differ by 10%, so a single pair means little. */
const PAIRS = 6;
const ROUNDS = 12;

interface Code {
  readonly name: string;
  readonly program: string;
  /** One measurement per pair. */
  readonly measured: Measured[];
}

export const pairs: Bench = {
  name: 'pairs',
  description: `throughput of this code vs. another commit, over ${PAIRS} pairs of fresh clusters`,
  seconds: 6,
  async run(settings, report) {
    const { against } = settings;
    if (!hasCommit(against)) throw new Error(`--against needs a commit of this repository; got ${against}`);
    requireDisk();
    const former = checkOut(against, mkdtempSync(join(tmpdir(), 'former-')));
    const own: Code = { name: 'this code', program: SOURCE_LAUNCHER, measured: [] };
    const other: Code = { name: against, program: join(former, 'src/quorate.mjs'), measured: [] };
    for (let pair = 0; pair < PAIRS; pair += 1)
      await measure(pair % 2 === 0 ? [own, other] : [other, own], settings, report);
    for (const { name, measured } of [own, other])
      report.measurement(name, merge(measured), { clients: CLIENTS });
    const ratio = ratioOf(perSecond, merge(own.measured), merge(other.measured));
    report.atLeast(0.97, `throughput, this code vs. ${against}`, ratio);
  },
};

/** Starts one cluster per version, in the given order, and alternates the load between them. */
function measure(
  [first, second]: readonly [Code, Code],
  settings: Settings,
  { progress }: Report,
): Promise<void> {
  return withLoad(first, settings, (one) =>
    withLoad(second, settings, async (other) => {
      const measureBoth = (seconds: number) =>
        alternate([one, other], { seconds, warmUp: settings.warmUp / 10, rounds: ROUNDS }, progress);
      // Alternate during the burn-in too. Otherwise the cluster that starts first is up to 10% slower.
      await measureBoth(settings.burnIn);
      const measured = await measureBoth(settings.seconds);
      for (const [at, part] of measured.entries()) [first, second][at]?.measured.push(part);
    }),
  );
}

function withLoad(
  { name, program }: Code,
  { nodes, seed }: Settings,
  use: (load: Increments) => Promise<void>,
) {
  const start = async () =>
    new RunningQuorate(await ProcessCluster.start(nodes, ['--log-level', 'warn'], false, program), false);
  return withResource(
    start(),
    (running) => running.stop(),
    async (running) => {
      const load = await Increments.open({ name, running, clients: CLIENTS, counters: COUNTERS, seed });
      await use(load);
      await load.close();
    },
  );
}
