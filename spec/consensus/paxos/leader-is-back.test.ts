import test from 'ava';
import { ReplicaHarness } from './replica-harness.ts';

test('a batch queued during a loss of quorum is forwarded to the recovered leader without running phase 1', (t) => {
  const harness = new ReplicaHarness({ promise: '1.b' });
  harness.world.alive = new Set(['a']);
  t.deepEqual(harness.submit('a1'), []);
  t.deepEqual(harness.liveness('a', 'b', 'c'), ['to b: submit a1, leader 1.b']);
});

test('a proposer forwards its queue if it finds a live leader after backing off', (t) => {
  const harness = new ReplicaHarness();
  harness.submit('a1');
  harness.world.alive = new Set(['a', 'b']);
  harness.nack('1.a', '2.c');
  // Meanwhile b takes over, which a learns from b's accept.
  harness.accept('b', '3.b/1');
  t.deepEqual(harness.tickAt(harness.replica.alarm ?? 0), ['to b: submit a1, leader 3.b']);
});
