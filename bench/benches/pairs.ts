import { alternate } from '../load/alternate.ts';
import { type Code, otherCode, THIS_CODE } from '../load/code.ts';
import { CLIENTS, KeySpace, KeySpaceLoad, PIPELINE } from '../load/key-space.ts';
import { type Measured, merge, perSecond, ratioOf, serverCpu } from '../load/measured.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import { bounded, plain, Requests } from '../load/requests.ts';
import type { Report } from '../report/report.ts';
import { type Bench, type Settings, withQuorate } from './bench.ts';

const COUNTERS = 100;
/** Two starts of the same code can differ by more than most optimizations gain, so a single pair means little. */
const PAIRS = 6;
const ROUNDS = 12;
/** In the order of `withLoads`. */
const LOADS = [`HTTP, ${plain.name}`, `HTTP, ${bounded.name}`, `INCR in pipelines of ${PIPELINE}`];

interface Competitor extends Code {
  /** For each load, one measurement per pair. */
  readonly measured: readonly Measured[][];
}

export const pairs: Bench = {
  name: 'pairs',
  description: `throughput and CPU of this code vs. another commit, over ${PAIRS} pairs of fresh clusters`,
  seconds: 6,
  async run(settings, report) {
    const own: Competitor = { ...THIS_CODE, measured: LOADS.map(() => []) };
    const other: Competitor = { ...otherCode(settings.against ?? 'HEAD'), measured: LOADS.map(() => []) };
    for (let pair = 0; pair < PAIRS; pair += 1)
      await measure(pair % 2 === 0 ? [own, other] : [other, own], settings, report);
    for (const [at, load] of LOADS.entries()) {
      const [ours, theirs] = [merge(own.measured[at] ?? []), merge(other.measured[at] ?? [])];
      report.measurement(`${own.name}, ${load}`, ours, { clients: CLIENTS });
      report.measurement(`${other.name}, ${load}`, theirs, { clients: CLIENTS });
      const which = `${load}: this code vs. ${other.name}`;
      report.atLeast(0.97, `throughput, ${which}`, ratioOf(perSecond, ours, theirs));
      report.atMost(1.05, `CPU per increment, ${which}`, ratioOf(serverCpu, ours, theirs));
    }
  },
};

/** Starts one cluster per version, in the given order, and alternates the loads between them. */
function measure(
  [first, second]: readonly [Competitor, Competitor],
  settings: Settings,
  { progress }: Report,
): Promise<void> {
  return withLoads(first, settings, (ones) =>
    withLoads(second, settings, async (others) => {
      const loads = ones.flatMap((one, at) => [one, ...others.slice(at, at + 1)]);
      const measureAll = (seconds: number) =>
        alternate(loads, { seconds, warmUp: settings.warmUp / 10, rounds: ROUNDS }, progress);
      // Alternate during the burn-in too. Otherwise the cluster that starts first is slower.
      await measureAll(settings.burnIn / LOADS.length);
      const measured = await measureAll(settings.seconds);
      for (const [at, part] of measured.entries()) [first, second][at % 2]?.measured[at >> 1]?.push(part);
    }),
  );
}

function withLoads(
  { name, program }: Code,
  settings: Settings,
  use: (loads: readonly (Requests | KeySpaceLoad)[]) => Promise<void>,
): Promise<void> {
  const { nodes, seed } = settings;
  const open = async (running: RunningQuorate) => {
    const keys = new KeySpace(COUNTERS);
    const atLeader = await running.respAtLeader();
    const loads = [
      ...[plain, bounded].map((kind) => new Requests({ name, running, kind, counters: COUNTERS, seed })),
      await KeySpaceLoad.open({ name, running: atLeader, keys, pipeline: PIPELINE, seed }),
    ];
    await use(loads);
    for (const load of loads) await load.close();
    await keys.verify(atLeader);
  };
  return withQuorate({ ...settings, isTraced: false }, { nodes, durability: 'disk', program }, open);
}
