import { mock } from 'node:test';
import test from 'ava';
import { Watchdog } from '../../../src/consensus/store/watchdog.ts';

mock.timers.enable({ apis: ['setInterval'] });
test.after.always(() => mock.timers.reset());

const never = new Promise<never>(() => {});
const watchdogOf = (milliseconds: number) => new Watchdog(milliseconds, () => new Error('too late'));

/** The current state of `work`: `waits`, or its error message. */
const stateOf = (work: Promise<unknown>) =>
  Promise.race([
    work.catch((error: Error) => error.message),
    new Promise((resolve) => setImmediate(() => resolve('waits'))),
  ]);

test('work that finishes in time passes its result or error through', async (t) => {
  const watchdog = watchdogOf(100);
  t.is(await watchdog.guard(Promise.resolve(7)), 7);
  await t.throwsAsync(watchdog.guard(Promise.reject(new Error('no'))), { message: 'no' });
  mock.timers.tick(1_000);
});

test('each operation times out relative to its own start', async (t) => {
  const watchdog = watchdogOf(100);
  const first = watchdog.guard(never);
  mock.timers.tick(50);
  const second = watchdog.guard(never);
  mock.timers.tick(50);
  t.deepEqual([await stateOf(first), await stateOf(second)], ['waits', 'waits']);
  mock.timers.tick(10);
  t.deepEqual([await stateOf(first), await stateOf(second)], ['too late', 'waits']);
  mock.timers.tick(40);
  t.is(await stateOf(second), 'waits');
  mock.timers.tick(10);
  t.is(await stateOf(second), 'too late');
});

test('nothing times out after the watchdog is stopped', async (t) => {
  const watchdog = watchdogOf(100);
  const work = watchdog.guard(never);
  watchdog.stop();
  mock.timers.tick(1_000);
  t.is(await stateOf(work), 'waits');
});
