import test from 'ava';
import { AdaptiveTimeout } from '../../src/cluster/environment.ts';
import { MIN_ADAPTIVE_TIMEOUT_TICKS } from '../../src/limits.ts';
import { Originating } from './originating.ts';

test('the time that a batch waited for a majority is not what batches usually take', (t) => {
  const originating = new Originating();
  originating.world.alive = new Set(['a']);
  originating.increments(5);
  // A partition of ten minutes.
  originating.world.now = 60_000;
  originating.liveness('a', 'b', 'c');
  originating.world.now = 60_004;
  originating.learned('1.1', 5);
  const adaptiveTimeout = new AdaptiveTimeout();
  for (const ticks of originating.settled) adaptiveTimeout.settled(ticks);
  t.is(adaptiveTimeout.ticks, MIN_ADAPTIVE_TIMEOUT_TICKS);
});
