/** Histories in which a node could lose an entry, and that the simulation rarely finds. Each catches a mutant. */

import test from 'ava';
import { MAX_RETENTION_MS } from '../../../src/base/limits.ts';
import {
  type Ballot,
  compareVotes,
  type NodeId,
  type Vote,
  voteId,
} from '../../../src/consensus/paxos/ballot.ts';
import { counterVote } from '../../../src/counter/machine.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { type CounterState, withEntries } from '../../../src/counter/state/state.ts';
import { plainKey, withKey } from '../../../src/service/api/keys.ts';
import { TestCluster, typeOf } from '../engine/test-cluster.ts';
import { holders, purge, remove } from './steps.ts';

/** Adds 1 to `x` with an idempotency key. */
function order(cluster: TestCluster, node: NodeId, key: string): void {
  const operation = withKey(int64Add(1n), plainKey(key, MAX_RETENTION_MS));
  cluster.testNode(node).core.apply('x', operation, () => {});
  cluster.quiet();
}

/** Tells `node` that a vote in `ballot` is chosen, whose proposer has evicted the entry that `vote` wrote. */
function learnEviction(cluster: TestCluster, node: NodeId, vote: Vote<CounterState>, ballot: Ballot): void {
  const chosen = counterVote(ballot, 1, withEntries(vote.state, { runs: [], floor: voteId(vote) }));
  const message = { type: 'learn', chosen } as const;
  cluster.testNode(node).core.receive(ballot.node, [{ type: 'counter', counter: 'x', message }]);
  cluster.settle();
}

function acceptedVote(cluster: TestCluster, node: NodeId): Vote<CounterState> {
  return cluster.testNode(node).disk.counters.get('x')?.vote as Vote<CounterState>;
}

test('a leader does not pass its slot with a later vote that has evicted the entries of that slot', (t) => {
  const cluster = TestCluster.led();
  cluster.isLost = (_, to) => to === 'a';
  order(cluster, 'a', 'first');
  const vote = acceptedVote(cluster, 'a');
  // A ballot of a later epoch is the only higher one that doesn't end the term.
  learnEviction(cluster, 'a', vote, { epoch: 2, term: 1, round: 0, node: 'b' });
  const { disk, core } = cluster.testNode('a');
  t.true(core.stats.isLeader);
  t.is(disk.entries.size, 0);
  t.true(compareVotes(disk.shared.commitPoint, vote) < 0);
});

test('a new leader catches up if an entry is evicted while it recovers the counter', (t) => {
  const cluster = TestCluster.led();
  cluster.disconnect('a', 'b');
  cluster.isLost = (_, __, message) => ['advance', 'prepare'].includes(typeOf(message));
  order(cluster, 'a', 'first');
  const vote = acceptedVote(cluster, 'c');
  cluster.disconnect('a', 'c');
  t.deepEqual(cluster.leaders, ['b']);
  learnEviction(cluster, 'b', vote, { epoch: 1, term: 2, round: 1, node: 'c' });
  const { disk } = cluster.testNode('b');
  t.true(compareVotes(disk.shared.commitPoint, vote) < 0);
  cluster.isLost = () => false;
  cluster.connectAll();
  cluster.settle();
  t.is(disk.entries.size, 1);
  t.true(compareVotes(disk.shared.commitPoint, vote) > 0);
});

test('a node that missed the whole life of a counter does not count a retry again', (t) => {
  const cluster = TestCluster.led(['a', 'b', 'c'], { absentVoterTimeout: 0 });
  cluster.isolate('c');
  order(cluster, 'a', 'first');
  remove(cluster, 'a', 'x');
  purge(cluster);
  t.is(holders(cluster, 'x'), '');
  // c can't catch up, and takes over the counter because the leader doesn't respond.
  cluster.isLost = (_, __, message) => ['catchUp', 'prepareAll', 'submit'].includes(typeOf(message));
  cluster.isolate('a');
  cluster.connect(['b', 'c']);
  order(cluster, 'c', 'first');
  cluster.tick(100);
  t.true(cluster.routes('accept').includes('c>b'));
  t.deepEqual(cluster.values('x'), [0, 0, 0]);
});

test('rows from a sender that is below the target do not complete a catch-up', (t) => {
  const cluster = TestCluster.led();
  const before = cluster.testNode('c').disk.shared.commitPoint;
  cluster.isolate('c');
  order(cluster, 'a', 'first');
  cluster.settle();
  cluster.isLost = (_, __, { type }) => type === 'entriesPage';
  cluster.connectAll();
  const { core, disk } = cluster.testNode('c');
  const page = { type: 'entriesPage', start: before, after: '', until: null, entries: [] } as const;
  core.receive('b', [{ ...page, commitPoint: before }]);
  cluster.settle();
  t.true(cluster.routes('catchUpEntries').length > 0);
  t.deepEqual(disk.shared.commitPoint, before);
});
