/** Can a write be charged to a period after a report has shown that period as final? */

import test from 'ava';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { SNAPSHOT_TIMEOUT_TICKS } from '../../../src/consensus/sync/snapshots.ts';
import { usageOf } from '../../../src/counter/limits/usage.ts';
import type { CounterState } from '../../../src/counter/state/state.ts';
import { NOTHING } from '../../../src/counter/value.ts';
import { plainKey, withKey } from '../../../src/service/api/keys.ts';
import { PLAIN } from '../../counter/operations.ts';
import { readSnapshot, type SnapshotResult } from '../../simulation/snapshot.ts';
import { TestCluster, typeOf } from '../engine/test-cluster.ts';
import { READ_TIMEOUT } from '../engine/test-node.ts';

const MIDNIGHT = Date.UTC(2027, 1, 1);
const LATER = MIDNIGHT + 3_600_000;
const ends = [MIDNIGHT, Date.UTC(2027, 2, 1)] as const;
const start = Date.UTC(2027, 0, 1);
const limits = [{ type: 'calendar', max: 100n, calendar: 'month/1/UTC', ends, history: 3, start }] as const;

type Finalizers = 'none' | 'majority' | 'all';

function add(cluster: TestCluster, node: NodeId, amount: bigint): void {
  const operation = withKey({ ...PLAIN, amount, limits }, plainKey(`key ${amount}`, 86_400_000));
  cluster.testNode(node).core.apply('acme', operation, () => {});
  cluster.quiet();
}

function beforeMidnight(): TestCluster {
  const cluster = TestCluster.led();
  cluster.setTime(MIDNIGHT - 1_000);
  add(cluster, 'a', 1n);
  cluster.settle();
  return cluster;
}

/** January's usage in a snapshot at b, or why there is none. */
function january(cluster: TestCluster, finalizers: Finalizers) {
  const results: SnapshotResult<CounterState>[] = [];
  const { core, disk } = cluster.testNode('b');
  const read = () => readSnapshot(core, disk, (result) => results.push(result), finalizers === 'all');
  cluster.setTime(LATER);
  if (finalizers === 'majority')
    core.snapshots.finalize(false, (failure) => (failure ? results.push(failure) : read()));
  else read();
  cluster.quiet();
  for (let left = READ_TIMEOUT + SNAPSHOT_TIMEOUT_TICKS; left > 0 && results.length === 0; left -= 1)
    cluster.tick(1);
  const [result] = results;
  return result?.type === 'snapshot' ? usageOf(result.values.get('acme') ?? NOTHING, LATER)[0]?.used : result;
}

/** Only the leader stores a vote for 10 more, and then all nodes restart without links. */
function strandVote(cluster: TestCluster): void {
  cluster.isLost = () => true;
  add(cluster, 'a', 10n);
  cluster.crash('a', 'b', 'c');
  cluster.isLost = () => false;
}

/** Each leaves a vote from January undecided, and returns what gets it chosen. */
const SCHEDULES: Record<string, (cluster: TestCluster) => () => void> = {
  'an unreachable node has the vote'(cluster) {
    strandVote(cluster);
    cluster.isLost = (_from, _to, { type }) => type === 'prepareAll';
    cluster.connect(['b', 'c']);
    return () => {
      cluster.isolate('c');
      cluster.isLost = () => false;
      cluster.connect(['a', 'b']);
    };
  },
  "the leader's flush hangs"(cluster) {
    cluster.hungDisks.add('a');
    const release = cluster.delay((from, _, message) => from === 'a' && typeOf(message) === 'run');
    add(cluster, 'a', 10n);
    return () => {
      cluster.hungDisks.clear();
      release();
    };
  },
  'only a run in flight has the vote'(cluster) {
    cluster.hungDisks.add('a');
    const release = cluster.delay((_from, _to, message) => ['run', 'heartbeat'].includes(typeOf(message)));
    add(cluster, 'a', 10n);
    cluster.crash('a');
    cluster.connectAll();
    return release;
  },
  'the vote is in a higher ballot that the leader has not heard of'(cluster) {
    const release = cluster.delay((from, to, message) => {
      const type = typeOf(message);
      if (from === 'c') return to === 'a' || type !== 'prepare';
      return type === 'prepareAll' || (to === 'a' && type !== 'readPage');
    });
    add(cluster, 'c', 10n);
    for (let left = READ_TIMEOUT; left > 0 && !cluster.routes('accept').includes('c>b'); left -= 1)
      cluster.tick(1);
    return release;
  },
  'only the new leader knows that its term has passed over the vote'(cluster) {
    strandVote(cluster);
    cluster.isLost = (_from, _to, { type }) => type === 'catchUp' || type === 'advance';
    cluster.connect(['b', 'c']);
    cluster.settle();
    cluster.connectAll();
    return () => {
      cluster.isolate('b');
      cluster.isLost = () => false;
      cluster.settle();
      cluster.connectAll();
    };
  },
};

for (const [title, schedule] of Object.entries(SCHEDULES)) {
  test(`a finalized period doesn't change if ${title}`, (t) => {
    for (const finalizers of ['none', 'majority', 'all'] as const) {
      const cluster = beforeMidnight();
      const heal = schedule(cluster);
      const reported = january(cluster, finalizers);
      heal();
      cluster.settle();
      cluster.connectAll();
      const used = january(cluster, 'all');
      // This shows that the schedule is dangerous.
      if (finalizers === 'none') t.deepEqual([reported, used], [1n, 11n]);
      else if (typeof reported === 'bigint') t.is(used, reported);
      else t.deepEqual([reported?.type, typeof used], ['no majority', 'bigint']);
    }
  });
}

test('a majority can finalize once it has a leader, but a request for all nodes names the missing one', (t) => {
  const cluster = beforeMidnight();
  strandVote(cluster);
  cluster.connect(['b', 'c']);
  t.is(january(cluster, 'majority'), 1n);
  t.like(january(cluster, 'all'), { type: 'no majority', unresponsive: ['a'] });
  cluster.crash('b', 'c');
  cluster.connect(['a', 'c']);
  cluster.settle();
  cluster.connectAll();
  t.is(january(cluster, 'all'), 1n);
});

test('a removed node is not needed to finalize', (t) => {
  const cluster = beforeMidnight();
  cluster.isolate('c');
  cluster.change('a', ['a', 'b']);
  t.is(january(cluster, 'all'), 1n);
});
