import test from 'ava';
import { Histogram } from '../../../src/base/observe/prometheus.ts';
import { recordingDelay } from '../../../src/base/observe/timing.ts';

test('event loop delay is the time by which a tick is late, and a stall counts once', (t) => {
  const delays = new Histogram();
  const times = [0, 10, 19, 279, 289];
  const tick = recordingDelay(delays, 10, { monotonic: () => times.shift() as number }, () => {});
  while (times.length > 0) tick();
  t.is(delays.sum, 0.25);
  t.is(delays.counts[0], 3);
});
