/**
 * `npm run test:full` goes beyond what CI runs: it adds more seeds, larger models, slow variants of scenarios, and the
 * tests of the benchmarks. ava.config.mjs defines the two tiers that CI does run.
 */
import test from 'ava';

export const isFull = process.env.QUORATE_TESTS === 'full';

/** Declares a test that only `npm run test:full` runs. Other runs list it as skipped. */
export const slowTest = isFull ? test.serial : test.serial.skip;

/** Like `slowTest`, for a file's own way of declaring a test. */
export function slow<Declare extends (title: string, ...rest: never[]) => void>(declare: Declare): Declare {
  return isFull ? declare : (((title: string) => test.serial.skip(title, () => {})) as Declare);
}

/** How many of a property's `count` random cases to run: a fifth in `npm test`, and all of them elsewhere. */
export function runs(count: number): number {
  return process.env.QUORATE_TESTS === 'quick' ? Math.ceil(count / 5) : count;
}
