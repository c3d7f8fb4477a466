/**
 * `npm test` has to end within minutes on two slow cores. `npm run test:full` adds more seeds, larger models, slow
 * variants of scenarios, and the tests of the tools that measure.
 */
import test from 'ava';

export const isFull = process.env.QUORATE_TESTS === 'full';

/** Declares a test that only `npm run test:full` runs. `npm test` lists it as skipped. */
export const slowTest = isFull ? test.serial : test.serial.skip;
