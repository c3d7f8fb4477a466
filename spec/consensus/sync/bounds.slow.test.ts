/** The bounds on runs and advances, which take thousands of votes to reach. */
import test from 'ava';
import { MAX_UNFLUSHED } from '../../../src/consensus/engine/overload.ts';
import { ADVANCE_INTERVAL_TICKS, SLOTS_PER_ADVANCE } from '../../../src/consensus/sync/advances.ts';
import { RUN_SIZE } from '../../../src/consensus/sync/sequencer.ts';
import { run } from '../engine/messages.ts';
import { TestCluster } from '../engine/test-cluster.ts';
import { advancesTo, contended, names, runsIn, statesIn, write } from './steps.ts';

test('an acknowledgment does not visit all the runs that wait behind an open slot', (t) => {
  const cluster = contended();
  write(cluster, 'a', 'busy');
  const waiting = 1_000;
  for (let left = waiting; left > 0; left -= 1) write(cluster, 'a', 'x');
  cluster.hungDisks.add('b');
  write(cluster, 'a', 'x');
  const { ballot, from, to } = runsIn(cluster).at(-1) ?? t.fail();
  let comparisons = 0;
  const counted = (slot: number) => {
    comparisons += 1;
    return slot;
  };
  cluster.testNode('a').core.receive('b', [
    {
      type: 'acceptedSlots',
      ballot,
      get from() {
        return counted(from);
      },
      get to() {
        return counted(to);
      },
    },
  ]);
  cluster.quiet();
  t.is(cluster.testNode('a').answers.length, waiting + 1);
  t.true(comparisons < 50, `${comparisons} comparisons`);
});

test('a voter whose flush hangs keeps a bounded number of votes, even if they are for few counters', (t) => {
  const node = TestCluster.led().testNode('b');
  const totals = Object.fromEntries(names(RUN_SIZE.votes).map((counter) => [counter, 1]));
  node.writes.length = 0;
  for (let slot = 2; slot < 2 * MAX_UNFLUSHED; slot += RUN_SIZE.votes) {
    node.core.receive('a', [run(`t1.a/${slot}`, totals)]);
    node.turn();
  }
  node.finish();
  t.is(node.writes[1]?.runs?.flatMap(({ votes }) => votes).length, MAX_UNFLUSHED);
});

test('an advance is limited in size, and is sent early once it is full', (t) => {
  const cluster = TestCluster.led();
  write(cluster, 'a', ...names(2 * SLOTS_PER_ADVANCE + 1));
  cluster.tick(ADVANCE_INTERVAL_TICKS);
  t.deepEqual(
    advancesTo(cluster, 'c').map((advance) => statesIn(advance).length),
    [SLOTS_PER_ADVANCE, SLOTS_PER_ADVANCE, 1],
  );
});
