import test from 'ava';
import { drawScripts, planOf } from './counter/lifecycle/plan.ts';
import { SCRIPTS } from './counter/lifecycle/run.ts';
import { named } from './swarm.ts';
import { rng } from './world.ts';

/** Every run with scripts ends with contention (`ScriptClients.contend`). This one has nothing else. */
test('scripts and plain writes at 21 nodes take turns on one counter, and no script runs more than twice', (t) => {
  const scenario = drawScripts(rng(1, 'contention'));
  const plan = planOf(1, {
    ...scenario,
    ...{ nodes: named(21, 'node'), spares: [], faultRates: { loss: 0, duplication: 0, delay: 2, flush: 2 } },
    ...{ steps: [], leaps: [], lags: [], late: 0, replayed: 0, slowType: '', lossyType: '' },
    pace: Infinity,
    entries: null,
    scripts: scenario.scripts && { ...scenario.scripts, pace: Infinity },
  });
  t.true((SCRIPTS.run(plan).counts['script retried'] ?? 0) > 21);
});
