import test from 'ava';
import { type ThrottleOptions, throttled } from '../../../src/base/observe/throttle.ts';

function setUp(options: Omit<ThrottleOptions, 'clock'> = {}) {
  const lines: unknown[] = [];
  const clock = { now: 0 };
  return {
    lines,
    clock,
    log: throttled((...line) => lines.push(line), { ...options, clock: { monotonic: () => clock.now } }),
  };
}

test('a frequent event is logged once per minute, with the number of omitted lines', (t) => {
  const { lines, clock, log } = setUp();
  for (; clock.now < 120_000; clock.now += 1_000) log('error', 'a', { reason: clock.now });
  log('warn', 'b');
  t.deepEqual(lines, [
    ['error', 'a', { reason: 0 }],
    ['error', 'a', { reason: 60_000, omitted: 59 }],
    ['warn', 'b', {}],
  ]);
});

test('at most maxKinds different lines are logged per interval', (t) => {
  const { lines, clock, log } = setUp({ by: ['reason'], maxKinds: 2, intervalMs: 10 });
  for (const reason of [1, 1, 2, 3]) log('warn', 'a', { reason });
  clock.now = 10;
  log('warn', 'a', { reason: 4 });
  t.deepEqual(
    lines,
    [1, 2, 4].map((reason) => ['warn', 'a', { reason }]),
  );
});
