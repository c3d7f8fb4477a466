/**
 * `npm run test:full` goes beyond the two tiers of ava.config.mjs: it adds more seeds, larger models, slow variants of
 * scenarios, and the tests of the benchmarks. With QUORATE_SHARE, any run adds one share of that (see share.ts).
 */
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { parseShare, shareOf } from './share.ts';

/**
 * Only for assertions that need all seeds in one run, and for sizes that take too long for a share. No share sets it, so
 * CI never runs what depends on it. Otherwise, choose how much to run with the functions below.
 */
export const isFull = process.env.QUORATE_TESTS === 'full';

const share = parseShare(process.env.QUORATE_SHARE);

/** Whether this run includes the optional work with this name or seed. */
export function hasTurn(key: string | number): boolean {
  return isFull || shareOf(key) === share;
}

/** Like `slowTest`, for a file's own way of declaring a test. */
export function slow<Declare extends (title: string, ...rest: never[]) => void>(declare: Declare): Declare {
  return ((title: string, ...rest: never[]) =>
    hasTurn(title) ? declare(title, ...rest) : test.serial.skip(title, () => {})) as Declare;
}

/**
 * Declares a test that runs only in `npm run test:full` and in one share. Other runs list it as skipped, so it must
 * not depend on another slow test.
 */
export const slowTest = slow<typeof test.serial.skip>(test.serial);

/**
 * The seeds 1 to `usual`, followed by those up to `full` whose turn it is. `baseline` is their number without a share.
 * Derive thresholds of coverage from it, so that a share's extra seeds can only help to reach them.
 */
export function seeds(usual: number, full: number): readonly number[] & { readonly baseline: number } {
  const all = Array.from({ length: full }, (_, at) => at + 1);
  const chosen = all.filter((seed) => seed <= usual || hasTurn(seed));
  return Object.assign(chosen, { baseline: isFull ? full : usual });
}

/** `full` if it is this test file's turn, or else `usual`. One share gets all of the extra work, so keep it under a minute. */
export function sized<Size>(usual: Size, full: Size): Size {
  return hasTurn(relative(import.meta.dirname, fileURLToPath(test.meta.file))) ? full : usual;
}

/** How many of a property's `count` random cases to run: usually a fifth in `npm test`, and all of them elsewhere. */
export function runs(count: number): number {
  return process.env.QUORATE_TESTS === 'quick' ? sized(Math.ceil(count / 5), count) : count;
}
