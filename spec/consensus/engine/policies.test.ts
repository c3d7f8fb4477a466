import test from 'ava';
import { MAX_RETENTION_MS } from '../../../src/base/limits.ts';
import { UNBOUNDED } from '../../../src/counter/limits/bounds.ts';
import type { Policy } from '../../../src/counter/limits/policy.ts';
import { plainAdd } from '../../../src/counter/ops/add.ts';
import { plainKey, withKey } from '../../../src/service/api/keys.ts';
import { TestCluster } from './test-cluster.ts';

const UNTIL = Date.UTC(2027, 1, 1);

/** An override raises `max` from 1 to 100. */
const policy: Policy = {
  name: 'api',
  mode: 'enforce',
  expiry: { type: 'never' },
  billingUnit: null,
  resolve: (_, now) => ({
    policy: 'api',
    name: 'free',
    bounds: { ...UNBOUNDED, max: now < UNTIL ? 100n : 1n },
    // Even a proposer that checks nothing must not get the old bounds.
    ...{ since: 0, until: Infinity, later: () => [] },
  }),
};

test('an origin whose clock is wrong does not revive an override that has ended', (t) => {
  for (const operation of [plainAdd(5n), withKey(plainAdd(5n), plainKey('key', MAX_RETENTION_MS))]) {
    const cluster = TestCluster.led();
    const origin = cluster.testNode('b');
    const outcomes: string[] = [];
    cluster.setTime(UNTIL + 10_000);
    origin.time = UNTIL - 10_000;
    origin.clock.isSynchronized = false;
    origin.core.apply('acme', { ...operation, policy }, (reply) => {
      outcomes.push(reply.type === 'applied' ? reply.result.type : reply.type);
    });
    cluster.tick(2);
    origin.time = UNTIL + 10_000;
    origin.clock.isSynchronized = true;
    origin.core.clockSynchronized();
    cluster.quiet();
    t.deepEqual(outcomes, ['out of bounds']);
  }
});

test('the first read of a counter that expired long ago has the current time, to resolve its plan with', (t) => {
  const cluster = TestCluster.led();
  const { core } = cluster.testNode('a');
  const replies: unknown[] = [];
  cluster.setTime(UNTIL - 10_000);
  core.apply('acme', { type: 'assign', assignment: 'override' }, () => {});
  core.apply('acme', { ...plainAdd(1n), expiry: { type: 'idle', time: 1_000 } }, () => {});
  cluster.settle();
  cluster.setTime(UNTIL);
  core.read('acme', false, (reply) =>
    replies.push(reply.type === 'read' && [reply.vote?.state.assignment, reply.time]),
  );
  cluster.settle();
  t.deepEqual(replies, [['override', UNTIL]]);
});
