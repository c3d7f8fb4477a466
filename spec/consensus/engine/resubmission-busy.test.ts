import test from 'ava';
import { MAX_CONCURRENT_RESUBMISSIONS } from '../../../src/consensus/engine/resubmission.ts';
import { TestCluster } from './test-cluster.ts';
import { TestNode } from './test-node.ts';

const MANY = Array.from(
  { length: MAX_CONCURRENT_RESUBMISSIONS + 44 },
  (_, i) => `counter-${String(i).padStart(3, '0')}`,
);

test('a counter frees its resubmission slot once its increments are committed, even if clients keep it busy', (t) => {
  const former = new TestNode();
  for (const counter of MANY) former.increment(counter, 5);
  former.quiet();
  former.store.kill();
  const testCluster = new TestCluster(['a', 'b', 'c'], {}, { a: former.disk });
  const resubmitted = testCluster.testNode('a');
  // c is down, so a read that requires all nodes keeps waiting.
  testCluster.connect(['a', 'b']);
  for (const counter of MANY.slice(0, MAX_CONCURRENT_RESUBMISSIONS)) resubmitted.read(counter, true);
  for (let i = 0; i < 200; i += 1) {
    testCluster.quiet();
    testCluster.tick(1);
  }
  t.is(resubmitted.disk.allPending.size, 0);
});
