import { buyAll } from '../../history/buyers.ts';
import { Sale } from '../../history/sale.ts';
import { Shoppers } from '../../history/shoppers.ts';
import type { Stage } from '../stage.ts';
import type { Scenario } from './scenario.ts';

const STOCK = 10_000;
const CLIENTS = 64;

type Fault = 'kill' | 'part' | 'pause';

const FAULTS: readonly Fault[] = ['kill', 'part', 'pause', 'part', 'kill', 'pause'];

/** Runs `sell` on a new stock, and spreads the faults evenly over the sale. Every other fault hits two instances. */
async function sellOut(
  stage: Stage,
  faults: readonly Fault[],
  sell: (urls: readonly string[], sale: Sale) => Promise<void>,
): Promise<void> {
  const sale = new Sale(STOCK);
  const sold = sell(
    stage.nodes.map(({ url }) => url),
    sale,
  );
  // If the clients fail, the sale never gets there.
  const reaches = (step: number) => Promise.race([sale.reaches(step / (faults.length + 2)), sold]);
  for (const [at, fault] of faults.entries()) {
    await reaches(at + 1);
    stage.phase(`${fault} ${at + 1}`);
    const victims = at % 2 === 0 ? [stage.random.pick(stage.nodes)] : stage.nodes.slice(at % 3, (at % 3) + 2);
    if (fault === 'part') await stage.partition(victims);
    for (const victim of victims) {
      if (fault === 'kill') await victim.stop('SIGKILL');
      if (fault === 'pause') victim.pause();
    }
    try {
      await reaches(at + 1.5);
    } finally {
      if (fault === 'part') await stage.deployment.network.heal();
      for (const victim of victims) {
        if (fault === 'kill') await victim.start();
        if (fault === 'pause') victim.resume();
      }
    }
  }
  await sold;
  await stage.recover();
}

function shop(stage: Stage, faults: readonly Fault[], names: readonly string[]): Promise<void> {
  const seed = stage.random.below(2 ** 31);
  return sellOut(stage, faults, (urls, sale) => new Shoppers(urls, sale, names, seed).run(CLIENTS));
}

const stock: Scenario = {
  name: 'stock',
  goal: 'Clients buy from a stock with a lower bound, retrying with an idempotency key after 200 ms, while instances are killed, partitioned and paused. The stock sells out without overselling.',
  nodes: 5,
  load: { clients: 10 },
  run: (stage) => sellOut(stage, FAULTS, (urls, sale) => buyAll(urls, sale, CLIENTS)),
};

const holds: Scenario = {
  name: 'holds',
  goal: 'Clients hold part of a stock, and commit, void or abandon the hold, while instances are killed, partitioned and paused. Every abandoned hold comes back, and the stock sells out without overselling.',
  nodes: 5,
  load: { clients: 10 },
  run: (stage) => shop(stage, FAULTS, ['stock']),
};

const allOrNothing: Scenario = {
  name: 'all-or-nothing',
  goal: 'Clients take from three stocks at once, directly or through holds. The instances that coordinate their requests are killed at random, partitioned and paused, and the clients retry with the same key. One stock sells out without overselling, and the others drop by exactly as much.',
  nodes: 5,
  load: { clients: 10 },
  run: (stage) => shop(stage, [...FAULTS, 'kill', 'kill', 'kill', 'kill'], ['seats', 'meals', 'bags']),
};

export const stocks: readonly Scenario[] = [stock, holds, allOrNothing];
