import { alternate } from '../load/alternate.ts';
import { burnIn } from '../load/burn-in.ts';
import { Increments } from '../load/increments.ts';
import { perSecond, ratioOf } from '../load/measured.ts';
import { type Bench, reportAll, verify, withQuorate } from './bench.ts';

const CLIENTS = 64;
const ROUNDS = 4;

export const hot: Bench = {
  name: 'hot',
  description: `throughput of ${CLIENTS} clients on one hot counter vs. 100 counters`,
  seconds: 12,
  async run(settings, report) {
    for (const durability of settings.durabilities) {
      await withQuorate(settings, { nodes: settings.nodes, durability }, async (running) => {
        await burnIn(durability, running, settings, report.progress);
        const load = (name: string, counters: number) =>
          Increments.open({
            ...settings,
            running,
            clients: CLIENTS,
            counters,
            name: `${durability}, ${name}`,
          });
        const loads = [await load('one counter', 1), await load('100 counters', 100)];
        const measured = await alternate(loads, { ...settings, rounds: ROUNDS }, report.progress);
        reportAll(loads, measured, report, { clients: CLIENTS, durability });
        const [one, many] = measured;
        if (one === undefined || many === undefined) return;
        report.atLeast(0.9, `${durability}, one counter vs. 100 counters`, ratioOf(perSecond, one, many));
        for (const each of loads) await verify(each, report);
      });
    }
  },
};
