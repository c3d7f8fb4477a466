import test from 'ava';
import { present } from '../../src/base/assert.ts';
import { TestCluster } from '../consensus/engine/test-cluster.ts';
import { holders, loadedCounts, names, write } from '../consensus/sync/steps.ts';
import { run } from '../simulation/counter/run.ts';
import { drawPlan } from '../simulation/plan.ts';
import type { Observer } from '../simulation/simulation.ts';
import { check, describe } from './check.ts';
import { corruptions } from './corruptions-of-runs.ts';
import { sampleOf } from './forgery.ts';
import { testRejections } from './rejecting.ts';
import { recordRuns } from './scripted.ts';
import { recording, recordSeed, tracesOf } from './simulated.ts';

const NODES = ['a', 'b', 'c'];
const script = recordRuns();

test('the trace checker allows runs that are packed, open, outbid or chosen in part', (t) => {
  const { violation } = check(tracesOf(script), { killed: true });
  t.is(violation && describe(violation), null);
});

test('the trace checker allows a trace of one counter of each run, as sampling produces', (t) => {
  for (const sampled of ['plain', 'packed', 'open', 'outbid', 'shared']) {
    const { violation } = check(tracesOf(sampleOf(script, sampled)), { killed: true });
    t.is(violation && describe(violation), null, sampled);
  }
});

test('the trace checker allows a node to acknowledge a late run that it knows to be chosen', (t) => {
  const { lines, tracing } = recording(NODES);
  const cluster = TestCluster.led(NODES, { tracing });
  write(cluster, 'a', 'x');
  const late = cluster.sent.flatMap(({ message }) => (message.type === 'run' ? message : []));
  // `c` was not asked to vote. Its copy of the chosen run isn't durable yet.
  write(cluster, 'c', 'y');
  cluster.testNode('c').core.receive('a', late);
  cluster.quiet();
  t.true(cluster.routes('acceptedSlots').includes('c>a'));
  cluster.crash('c');
  cluster.testNode('c').core.read('x', false, () => {});
  cluster.connectAll();
  const { violation } = check(tracesOf(lines), { killed: true });
  t.is(violation && describe(violation), null);
});

test('the trace checker allows a late promise of a term that only a chosen run has recorded', (t) => {
  const { lines, tracing } = recording(NODES);
  const cluster = new TestCluster(NODES, { tracing });
  cluster.connect(['a', 'b']);
  write(cluster, 'a', 'first');
  cluster.settle();
  cluster.connectAll();
  cluster.settle();
  // `c` missed the election, and its copy of the chosen run isn't durable yet.
  cluster.sent.length = 0;
  write(cluster, 'c', 'x');
  const ballot = present(cluster.testNode('a').disk.shared.standing, 'the term');
  t.is(cluster.testNode('c').disk.shared.standing, null);
  cluster
    .testNode('c')
    .core.receive('a', [{ type: 'counter', counter: 'x', message: { type: 'prepare', ballot } }]);
  cluster.quiet();
  t.deepEqual([cluster.routes('promise'), holders(cluster, 'x')], [['c>a'], 'abc']);
  const { violation } = check(tracesOf(lines), { killed: true });
  t.is(violation && describe(violation), null);
});

test('a traced follower leaves its runs packed', (t) => {
  const cluster = TestCluster.led(NODES, { tracing: recording(NODES).tracing });
  cluster.hungDisks.add('b');
  write(cluster, 'a', ...names(10));
  t.true(cluster.testNode('b').isWriting);
  t.deepEqual(loadedCounts(cluster), [10, 0, 0]);
});

// `npm test` checks no other trace of a simulation. simulated.slow.test.ts has many.
test('the trace checker allows a trace from simulated faults', (t) => {
  const { violation } = check(tracesOf(recordSeed(3)), { killed: true });
  t.is(violation && describe(violation), null);
});

test('tracing changes nothing that a simulated cluster does', (t) => {
  for (const seed of [3, 16]) {
    const plan = drawPlan(seed);
    const transcript = (tracing: Observer['tracing']) => {
      const lines: string[] = [];
      run(plan, { log: { lines, withMessages: true }, tracing });
      return lines.join('\n');
    };
    t.is(transcript(recording(plan.nodes).tracing), transcript(undefined), `seed ${seed}`);
  }
});

testRejections(corruptions, [() => script]);
