/** Tests for runner.system.test.ts to run. Most of them fail. */
import { setTimeout as pause, setImmediate } from 'node:timers/promises';
import test from 'ava';
import * as fc from 'fast-check';
import { SYSTEM_CLOCK } from '../../../src/base/clock.ts';

let isRunning = false;
for (const title of ['first', 'second'])
  test(title, async (t) => {
    t.false(isRunning);
    isRunning = true;
    await setImmediate();
    isRunning = false;
    t.log('only shown on failure');
  });

test('property', async (t) => {
  await fc.assert(fc.property(fc.double(), (drawn) => void t.fail(`drew ${drawn} and ${Math.random()}`)));
});

for (const [name, use] of Object.entries({
  'Date.now': () => Date.now(),
  'new Date': () => new Date(),
  'performance.now': () => SYSTEM_CLOCK.monotonic(),
  'AbortSignal.timeout': () => AbortSignal.timeout(1),
  setInterval: () => clearInterval(setInterval(() => {})),
  setTimeout: () => pause(1),
}))
  test(`real time by ${name}`, async (t) => t.not(await use(), null));
