/**
 * Usage: node spec/mutants/child.ts NAME PINNED MOST [original]. Simulates a mutant with the seed PINNED and then with
 * the seeds 1 to MOST, and prints what caught it as JSON.
 */
import type { Workload } from '../counter/account-runs.ts';
import { loadSimulation, type SimulationName } from '../simulation/table.ts';
import type { Caught } from './catch.ts';
import { patchOnLoad } from './mutant.ts';
import { MUTANTS } from './table.ts';

const [name, pinned, most, code] = process.argv.slice(2);
const mutant = MUTANTS.find((one) => one.name === name);
if (mutant === undefined) throw new RangeError(`unknown mutant "${name}"`);

interface Runner {
  readonly runSeed: (seed: number) => void;
  /** Identifies the kind of run that a seed produces. */
  readonly profileOf?: (seed: number) => unknown;
}

const isPatched = patchOnLoad(code === 'original' ? { ...mutant, to: mutant.from } : mutant);
const { runSeed, profileOf } = await (mutant.simulation === 'operations'
  ? operations()
  : mutant.simulation === 'accounts' ||
      mutant.simulation === 'history' ||
      mutant.simulation === 'caps' ||
      mutant.simulation === 'switches' ||
      mutant.simulation === 'anchors'
    ? accounts(mutant.simulation)
    : simulation(mutant.simulation));
if (!isPatched()) throw new Error(`the simulation does not load src/${mutant.file}`);

let caught: Caught | null = null;
for (const seed of seeds(Number(pinned), Number(most))) {
  try {
    runSeed(seed);
  } catch (error) {
    if (!(error instanceof Error && 'invariant' in error)) throw error;
    // A stale patch that refers to a missing name crashes every node, which must not count as being caught.
    if (error.cause instanceof ReferenceError) throw error.cause;
    caught = { seed, caughtBy: String(error.invariant) };
    break;
  }
}
console.log(JSON.stringify(caught));

/** The profile that caught a mutant before is the most likely to catch it again, so its seeds come first. */
function* seeds(first: number, last: number): Generator<number> {
  yield first;
  const profile = profileOf?.(first);
  for (const isSame of [true, false])
    for (let seed = 1; seed <= last; seed += 1) if ((profileOf?.(seed) === profile) === isSame) yield seed;
}

async function simulation(name: SimulationName = 'basic'): Promise<Runner> {
  const { draw, run } = await loadSimulation(name);
  return { runSeed: (seed) => run(draw(seed)), profileOf: (seed) => draw(seed).profile };
}

async function operations(): Promise<Runner> {
  const { changingLeaders } = await import('../counter/operations.ts');
  const { compareWithRedis } = await import('../counter/redis.ts');
  const runSeed = (seed: number) => {
    changingLeaders(seed);
    compareWithRedis(seed);
  };
  return { runSeed };
}

async function accounts(workload: Workload): Promise<Runner> {
  const { compareAccounts } = await import('../counter/account-runs.ts');
  return { runSeed: (seed) => compareAccounts(seed, workload) };
}
