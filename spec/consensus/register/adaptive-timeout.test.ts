import test from 'ava';
import { MIN_ADAPTIVE_TIMEOUT_TICKS } from '../../../src/base/limits.ts';
import { AdaptiveTimeout } from '../../../src/consensus/cluster/adaptive-timeout.ts';
import { SumBatcherDriver } from './sum-batcher-driver.ts';

test('time spent waiting for a majority does not count toward the adaptive timeout', (t) => {
  const driver = new SumBatcherDriver();
  driver.world.alive = new Set(['a']);
  driver.increments(5);
  // A ten-minute partition.
  driver.world.now = 60_000;
  driver.liveness('a', 'b', 'c');
  driver.world.now = 60_004;
  driver.counted('1.1', 5);
  const adaptiveTimeout = new AdaptiveTimeout();
  for (const ticks of driver.settled) adaptiveTimeout.settled(ticks);
  t.is(adaptiveTimeout.ticks, MIN_ADAPTIVE_TIMEOUT_TICKS);
});
