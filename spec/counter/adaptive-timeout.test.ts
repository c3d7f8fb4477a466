import test from 'ava';
import { AdaptiveTimeout } from '../../src/cluster/environment.ts';
import { MIN_ADAPTIVE_TIMEOUT_TICKS } from '../../src/limits.ts';
import { Originating } from './originating.ts';

test('time spent waiting for a majority does not count toward the adaptive timeout', (t) => {
  const originating = new Originating();
  originating.world.alive = new Set(['a']);
  originating.increments(5);
  // A ten-minute partition.
  originating.world.now = 60_000;
  originating.liveness('a', 'b', 'c');
  originating.world.now = 60_004;
  originating.learned('1.1', 5);
  const adaptiveTimeout = new AdaptiveTimeout();
  for (const ticks of originating.settled) adaptiveTimeout.settled(ticks);
  t.is(adaptiveTimeout.ticks, MIN_ADAPTIVE_TIMEOUT_TICKS);
});
