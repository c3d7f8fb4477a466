import test from 'ava';
import { Watchdog } from '../../../src/consensus/store/watchdog.ts';
import { storeClock } from './store-clock.ts';

const never = new Promise<never>(() => {});

function watchdogOf(milliseconds: number) {
  const clock = storeClock();
  return { clock, watchdog: new Watchdog(milliseconds, clock, () => new Error('too late')) };
}

/** The current state of `work`: `waits`, or its error message. */
const stateOf = (work: Promise<unknown>) =>
  Promise.race([
    work.catch((error: Error) => error.message),
    new Promise((resolve) => setImmediate(() => resolve('waits'))),
  ]);

test('work that finishes in time passes its result or error through', async (t) => {
  const { clock, watchdog } = watchdogOf(100);
  t.is(await watchdog.guard(Promise.resolve(7)), 7);
  await t.throwsAsync(watchdog.guard(Promise.reject(new Error('no'))), { message: 'no' });
  clock.advance(1_000);
});

test('each operation times out relative to its own start', async (t) => {
  const { clock, watchdog } = watchdogOf(100);
  const first = watchdog.guard(never);
  clock.advance(50);
  const second = watchdog.guard(never);
  clock.advance(50);
  t.deepEqual([await stateOf(first), await stateOf(second)], ['waits', 'waits']);
  clock.advance(10);
  t.deepEqual([await stateOf(first), await stateOf(second)], ['too late', 'waits']);
  clock.advance(40);
  t.is(await stateOf(second), 'waits');
  clock.advance(10);
  t.is(await stateOf(second), 'too late');
});

test('time during which the process was suspended does not count toward the timeout', async (t) => {
  const { clock, watchdog } = watchdogOf(100);
  const work = watchdog.guard(never);
  clock.skip(30_000);
  clock.advance(10);
  t.is(await stateOf(work), 'waits');
});

test('nothing times out after the watchdog is stopped', async (t) => {
  const { clock, watchdog } = watchdogOf(100);
  const work = watchdog.guard(never);
  watchdog.stop();
  clock.advance(1_000);
  t.is(await stateOf(work), 'waits');
});
