/** How much a run covers. `npm run test:full` adds more seeds, larger models, slow variants of scenarios, and the tests of the benchmarks. */
import test from 'ava';
import { SEED } from './seed.ts';

export const isFull = process.env.QUORATE_TESTS === 'full';

/** Like `fullTest`, for a file's own way of declaring a test. */
export function inFull<Declare extends (title: string, ...rest: never[]) => void>(declare: Declare): Declare {
  return isFull ? declare : (((title: string) => test.skip(title, () => {})) as Declare);
}

/** Declares a test that runs only in `npm run test:full`. Other runs count it as skipped. */
export const fullTest = inFull<typeof test.skip>(test);

/**
 * The seeds from 1 to `usual`, or to `full`. With QUORATE_SEED, `usual` more follow, which start there. `baseline` is the number of
 * the fixed ones. Derive thresholds of coverage from it, so that new seeds can only help to reach them.
 */
export function seeds(usual: number, full: number): readonly number[] & { readonly baseline: number } {
  const from = (first: number, length: number) => Array.from({ length }, (_, at) => first + at);
  const baseline = sized(usual, full);
  return Object.assign([...new Set([...from(1, baseline), ...from(SEED, usual)])], { baseline });
}

export function sized<Size>(usual: Size, full: Size): Size {
  return isFull ? full : usual;
}

/** How many of a property's `count` random cases to run: a fifth in `npm test`, and all of them elsewhere. */
export function runs(count: number): number {
  return process.env.QUORATE_TESTS === 'quick' ? Math.ceil(count / 5) : count;
}
