import { setTimeout as pause } from 'node:timers/promises';
import { LoadClient } from '../../src/cli/load-client.ts';
import { alternate, type Load } from '../load/alternate.ts';
import { burnIn } from '../load/burn-in.ts';
import { Increments } from '../load/increments.ts';
import { perSecond, ratioOf, type Worker } from '../load/measured.ts';
import { type Bench, reportAll, verify, withQuorate } from './bench.ts';

const CLIENTS = 64;
const COUNTERS = 100;
/** The effect is small compared with the machine's noise, so it takes many rounds. */
const ROUNDS = 20;
/** The paths that an open dashboard polls, with their intervals in ms. A real browser would compete for the CPU. */
const POLLS = [
  ['/dashboard/nodes', 200],
  ['/dashboard/counters?limit=20', 1_000],
  ['/dashboard/top', 3_000],
] as const;

export const dashboard: Bench = {
  name: 'dashboard',
  description: `throughput of ${CLIENTS} clients with and without an open dashboard`,
  seconds: 60,
  async run(settings, report) {
    await withQuorate(settings, { nodes: settings.nodes, durability: 'disk' }, async (running) => {
      await burnIn('disk', running, settings, report.progress);
      const name = 'without a dashboard';
      const alone = await Increments.open({
        ...settings,
        running,
        clients: CLIENTS,
        counters: COUNTERS,
        name,
      });
      const page = POLLS.map(([path, ms]) => ({ path, ms, client: new LoadClient(running.node(0).url) }));
      const background = page.map(
        ({ path, ms, client }): Worker =>
          async () => {
            const { status, body } = await client.get(path);
            if (status !== 200) throw new Error(`${path} returned ${status}: ${body}`);
            await pause(ms);
          },
      );
      const watched: Load = {
        name: 'with a dashboard',
        workers: alone.workers,
        pids: alone.pids,
        background,
      };
      const loads = [watched, alone];
      const measured = await alternate(loads, { ...settings, rounds: ROUNDS }, report.progress);
      for (const { client } of page) client.close();
      reportAll(loads, measured, report, { clients: CLIENTS });
      const [one, other] = measured;
      if (one === undefined || other === undefined) return;
      report.atLeast(0.98, 'with vs. without a dashboard', ratioOf(perSecond, one, other));
      await verify(alone, report);
    });
  },
};
