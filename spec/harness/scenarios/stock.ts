import { Buyers } from '../../history/buyers.ts';
import type { Scenario } from './scenario.ts';

const STOCK = 10_000;
const CLIENTS = 64;

const stock: Scenario = {
  name: 'stock',
  goal: 'Clients buy from a stock with a lower bound, retrying with an idempotency key after 200 ms, while instances are killed, partitioned and paused. The stock sells out without overselling.',
  nodes: 5,
  load: { clients: 10 },
  async run(stage) {
    const buyers = new Buyers(
      stage.nodes.map(({ url }) => url),
      STOCK,
    );
    const bought = buyers.run(CLIENTS);
    // Awaited below. This avoids an unhandled rejection if injecting a fault fails first.
    bought.catch(() => {});
    const faults = ['kill', 'part', 'pause', 'part', 'kill', 'pause'] as const;
    for (const [at, fault] of faults.entries()) {
      const from = (at + 1) / 8;
      await buyers.sells(from);
      stage.phase(`${fault} ${at + 1}`);
      const victims =
        at % 2 === 0 ? [stage.random.pick(stage.nodes)] : stage.nodes.slice(at % 3, (at % 3) + 2);
      if (fault === 'part') await stage.partition(victims);
      for (const victim of victims) {
        if (fault === 'kill') await victim.stop('SIGKILL');
        if (fault === 'pause') victim.pause();
      }
      await buyers.sells(from + 1 / 16);
      if (fault === 'part') await stage.site.network.heal();
      for (const victim of victims) {
        if (fault === 'kill') await victim.start();
        if (fault === 'pause') victim.resume();
      }
    }
    await bought;
    await stage.recover();
  },
};

export const stocks: readonly Scenario[] = [stock];
