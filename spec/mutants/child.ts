/**
 * Usage: node spec/mutants/child.ts NAME FIRST LAST. Simulates a mutant and prints what caught it as JSON.
 */
import { registerHooks } from 'node:module';
import { type Mutant, mutate } from './mutant.ts';
import { MUTANTS } from './table.ts';

const [name, first, last] = process.argv.slice(2);
const mutant = MUTANTS.find((one) => one.name === name);
if (mutant === undefined) throw new RangeError(`unknown mutant "${name}"`);

let isBroken = false;
const url = new URL(`../../src/${mutant.file}`, import.meta.url).href;
// Patch the source as it is loaded, without modifying any file.
registerHooks({
  load(loaded, context, nextLoad) {
    const result = nextLoad(loaded, context);
    if (loaded !== url) return result;
    isBroken = true;
    return { ...result, source: mutate(mutant, Buffer.from(result.source as Uint8Array).toString()) };
  },
});

const runSeed = mutant.isOfOperations === true ? await operations() : await simulation(mutant);
if (!isBroken) throw new Error(`the simulation does not load src/${mutant.file}`);

let caught: { readonly invariant: string; readonly seed: number } | null = null;
for (let seed = Number(first); seed <= Number(last) && caught === null; seed += 1) {
  try {
    runSeed(seed);
  } catch (error) {
    if (!(error instanceof Error && 'invariant' in error)) throw error;
    // A stale patch that refers to a missing name crashes every node, which must not count as being caught.
    if (error.cause instanceof ReferenceError) throw error.cause;
    caught = { invariant: String(error.invariant), seed };
  }
}
console.log(JSON.stringify(caught));

async function simulation({ areNodesChanged, isOfTime }: Mutant): Promise<(seed: number) => void> {
  if (isOfTime === true) return (await import('../simulation/time.ts')).runTimeSeed;
  const { run } = await import('../simulation/run.ts');
  const { drawChangingPlan, drawPlan } = await import('../simulation/plan.ts');
  const draw = areNodesChanged === true ? drawChangingPlan : drawPlan;
  return (seed) => run(draw(seed));
}

async function operations(): Promise<(seed: number) => void> {
  const { changingLeaders, randomRetries } = await import('../counter/operations.ts');
  const { compareWithRedis } = await import('../counter/redis.ts');
  return (seed) => {
    changingLeaders(seed);
    randomRetries(seed);
    compareWithRedis(seed);
  };
}
