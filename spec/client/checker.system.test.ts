import test, { type ExecutionContext } from 'ava';
import { ProcessCluster } from '../../testbed/cluster/processes.ts';
import { fullTest } from '../extent.ts';
import { runRound } from './checker/round.ts';

const cluster = await ProcessCluster.start(3);
test.after.always(() => cluster.dispose());

async function check(t: ExecutionContext, seed: number) {
  const { outcomes, violations, batches } = await runRound(cluster, seed);
  t.deepEqual(violations, [], `npm run client-checker -- --rounds 1 --seed ${seed}`);
  t.true(batches > 0);
  return outcomes;
}

test('every outcome that the client reports matches the final totals', async (t) => {
  // Unknown is always true, so a run proves little without these. A busy machine may need more rounds to see them.
  const missing = new Set([
    'merged add: ok',
    'merged add: NotCounted',
    'hold: OutOfBounds',
    'withHolds: AbortError',
  ]);
  for (let seed = 0; seed < 30 && (seed < 2 || missing.size > 0); seed += 1)
    for (const outcome of await check(t, seed)) missing.delete(outcome);
  t.deepEqual([...missing], []);
});

fullTest('every job that has run is billed exactly once, through outages of a minute', async (t) => {
  // These seeds pause and kill two nodes.
  for (const seed of [202, 204])
    t.deepEqual((await runRound(cluster, seed, { outageMs: 60_000 })).violations, []);
});

fullTest('every outcome matches the final totals while nodes are paused and killed', async (t) => {
  for (let seed = 100; seed < 120; seed += 1) await check(t, seed);
});
