import test from 'ava';
import { MIN_ADAPTIVE_TIMEOUT_TICKS } from '../../../src/base/limits.ts';
import { MIN_HEDGE_TICKS } from '../../../src/consensus/cluster/adaptive-timeout.ts';
import { accepted, promise } from './messages.ts';
import { TestNode } from './test-node.ts';

/** Ticks until an unanswered accept for `x` is sent to all nodes, and ticks from then until it is retried. */
function waits(testNode: TestNode, amount: number): number[] {
  const waited: number[] = [];
  testNode.increment('x', amount);
  testNode.quiet();
  testNode.sent();
  for (let ticks = 1; waited.length < 2 && ticks <= 4 * MIN_ADAPTIVE_TIMEOUT_TICKS; ticks += 1) {
    testNode.tick(1);
    testNode.quiet();
    if (!testNode.sent().some((line) => line.includes('accept '))) continue;
    waited.push(ticks);
    ticks = 0;
  }
  return waited;
}

function elected(testNode: TestNode, after: number): void {
  testNode.increment('x', 1);
  testNode.quiet();
  testNode.tick(after);
  for (const from of ['b', 'c']) testNode.core.receive(from, [promise('x', '1.a')]);
  testNode.quiet();
  testNode.core.receive('b', [accepted('x', '1.a/1')]);
  testNode.quiet();
}

test('the hedge delay and the retry timeout grow with the average batch latency', (t) => {
  const [quick, slow] = [new TestNode().connect(), new TestNode().connect()];
  elected(quick, 0);
  elected(slow, 90);
  t.deepEqual([...quick.answers, ...slow.answers], ['1: counted 1 in 1.a/1', '1: counted 1 in 1.a/1']);
  t.deepEqual(waits(quick, 2), [MIN_HEDGE_TICKS, MIN_ADAPTIVE_TIMEOUT_TICKS]);
  const [hedge = 0, adaptiveTimeout = 0] = waits(slow, 2);
  t.true(
    hedge > MIN_HEDGE_TICKS && hedge < adaptiveTimeout && adaptiveTimeout > MIN_ADAPTIVE_TIMEOUT_TICKS,
    `${hedge}, ${adaptiveTimeout}`,
  );
});
