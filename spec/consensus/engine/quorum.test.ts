import test from 'ava';
import { NodeEnvironment } from '../../../src/consensus/cluster/environment.ts';
import { SLOW_VOTER_COOLDOWN_TICKS } from '../../../src/consensus/cluster/quorums.ts';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { NO_ACKS } from '../../../src/consensus/register/acks.ts';
import { synchronizedClock } from '../cluster/clock.ts';

function environmentOf(self: NodeId, nodes: readonly NodeId[], alive: readonly NodeId[]): NodeEnvironment {
  const environment = new NodeEnvironment({
    view: { epoch: 1, self, nodes, leavers: [], before: [], gone: [] },
    incarnation: 1,
    isTraced: false,
    clock: synchronizedClock(),
    random: () => 0,
    minority: 'accept',
    commitTimeout: 100,
    acks: NO_ACKS,
    hasPending: false,
  });
  for (const node of alive) environment.alive.add(node);
  return environment;
}

const THREE = ['a', 'b', 'c'];
const FIVE = ['a', 'b', 'c', 'd', 'e'];

test('a quorum is this node and its successors in the list, up to a majority', (t) => {
  for (const [self, nodes, quorum] of [
    ['a', ['a'], 'a'],
    ['a', ['a', 'b'], 'ab'],
    ['a', THREE, 'ab'],
    ['b', THREE, 'bc'],
    ['c', THREE, 'ca'],
    ['d', FIVE, 'dea'],
    ['a', ['a', 'b', 'c', 'd'], 'abc'],
  ] as const) {
    t.is(environmentOf(self, nodes, nodes).quorum.join(''), quorum);
  }
});

test('the quorum includes all nodes while any of them is unreachable', (t) => {
  t.is(environmentOf('c', FIVE, ['a', 'b', 'd']).quorum.join(''), 'abcde');
});

test('a slow voter is avoided for a while, and the quorum grows by one if this node is slow itself', (t) => {
  const environment = environmentOf('a', THREE, THREE);
  environment.observed({ type: 'late', nodes: ['b'] });
  t.is(environment.quorum.join(''), 'ac');
  environment.observed({ type: 'late', nodes: ['c'] });
  t.is(environment.quorum.join(''), 'ab', 'both peers are slow');
  environment.now = SLOW_VOTER_COOLDOWN_TICKS - 1;
  environment.observed({ type: 'late', nodes: ['c'] });
  environment.observed({ type: 'late', nodes: ['a'] });
  t.is(environment.quorum.join(''), 'abc');
  environment.now = SLOW_VOTER_COOLDOWN_TICKS;
  t.is(environment.quorum.join(''), 'abc');
  environment.now = 2 * SLOW_VOTER_COOLDOWN_TICKS;
  t.is(environment.quorum.join(''), 'ab');
});
