/** A majority remains, so no kind of request may keep waiting for a node that is gone, at whichever step it went. */
import test from 'ava';
import { plainKey, withKey } from '../../../src/service/api/keys.ts';
import { PLAIN } from '../../counter/operations.ts';
import { readSnapshot } from '../../simulation/snapshot.ts';
import { TestCluster } from '../engine/test-cluster.ts';
import { READ_TIMEOUT, type TestNode } from '../engine/test-node.ts';

type Start = (node: TestNode, done: (reply: { readonly type: string }) => void) => void;

const ADD = { ...PLAIN, amount: 1n };

/** Each request, with the type of its reply. */
const REQUESTS: Record<string, readonly [string, Start]> = {
  'an increment': ['counted', ({ core }, done) => core.increment('hits', 1n, done)],
  'an operation': ['applied', ({ core }, done) => core.apply('hits', ADD, done)],
  'a keyed operation': [
    'applied',
    ({ core }, done) => core.apply('hits', withKey(ADD, plainKey('k', 86_400_000)), done),
  ],
  'a read': ['read', ({ core }, done) => core.read('hits', false, done)],
  'a list of holds': [
    'entries',
    ({ core }, done) => core.listEntries({ counter: 'hits', namespace: 'hold', after: '', limit: 9 }, done),
  ],
  'a snapshot': ['snapshot', ({ core, disk }, done) => readSnapshot(core, disk, done)],
  'raising the horizon': ['survey', ({ core }, done) => core.raiseHorizon(1, done)],
  finalizing: [
    'final',
    ({ core }, done) => core.snapshots.finalize(false, (failure) => done(failure ?? { type: 'final' })),
  ],
};

for (const [title, [expected, start]] of Object.entries(REQUESTS))
  test(`${title} survives the loss of the leader or a follower after any message`, (t) => {
    for (const [origin, lost] of [
      ['a', 'b'],
      ['b', 'a'],
      ['b', 'c'],
      ['c', 'a'],
    ] as const)
      for (let delivered = 0, left = -1; left < 0; delivered += 1) {
        const cluster = TestCluster.led();
        const replies: string[] = [];
        left = delivered;
        cluster.isLost = (from, to) => [from, to].includes(lost) && --left < 0;
        cluster.testNode(lost).core.apply('hits', withKey(ADD, plainKey('other', 86_400_000)), () => {});
        start(cluster.testNode(origin), ({ type }) => replies.push(type));
        cluster.quiet();
        while (left >= 0 && replies.length === 0) cluster.tick(1);
        cluster.isLost = () => false;
        cluster.isolate(lost);
        for (let tick = 0; tick < READ_TIMEOUT && replies.length === 0; tick += 1) cluster.tick(1);
        t.deepEqual(replies, [expected], `at ${origin}, after ${delivered} messages of ${lost}`);
      }
  });
