import test from 'ava';
import { ProcessCluster } from '../../testbed/cluster/processes.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { buyAll } from '../history/buyers.ts';
import { Sale } from '../history/sale.ts';
import { SEED } from '../seed.ts';
import { traceCheck } from '../trace/examine.ts';

/** Set `QUORATE_STOCK=10000` for a longer run. */
const STOCK = Number(process.env.QUORATE_STOCK ?? 1_200);
const CLIENTS = 64;

test('64 clients sell out a stock without overselling while nodes are killed and paused', async (t) => {
  const random = new SeededRandom(SEED);
  const cluster = await ProcessCluster.start(3, [], traceCheck());
  t.teardown(() => cluster.dispose());
  const { nodes } = cluster;
  const sale = new Sale(STOCK);
  const bought = buyAll(
    nodes.map(({ url }) => url),
    sale,
    CLIENTS,
  );
  for (const share of [0.15, 0.3, 0.45, 0.6, 0.75]) {
    await sale.reaches(share);
    const victim = random.pick(nodes);
    if (random.chance(0.5)) {
      victim.signal('SIGSTOP');
      await sale.reaches(share + 0.1);
      victim.signal('SIGCONT');
    } else {
      await victim.stop('SIGKILL');
      await sale.reaches(share + 0.05);
      await victim.start();
    }
  }
  await t.notThrowsAsync(bought);
  for (const node of nodes) {
    await node.ready();
    t.is((await node.request('GET', '/counter/stock/consistent_value')).body, '0');
  }
  t.deepEqual(await cluster.examineTraces(), []);
});
