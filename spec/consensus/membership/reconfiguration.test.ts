import test from 'ava';
import { TICK_MS } from '../../../src/base/limits.ts';
import { peerTimeouts } from '../../../src/consensus/cluster/peer-timeouts.ts';
import { Reconfiguration } from '../../../src/consensus/membership/reconfiguration.ts';
import type { ConfigResult } from '../../../src/consensus/membership/results.ts';
import { configResponse } from '../../../src/protocols/http/routes/config.ts';
import { FakeClock } from '../../fake-clock.ts';
import { TestCluster } from '../engine/test-cluster.ts';

const UNCONFIGURED = {
  address: null,
  obstacle: null,
  isOldCopy: false,
  epoch: 0,
};

/** Changes the membership to `addresses`, with `a` as the coordinator. `act` runs once the change is chosen. */
async function change(
  cluster: TestCluster,
  addresses: readonly string[],
  act: () => void,
  greet = async () => {},
): Promise<ConfigResult> {
  const { core } = cluster.testNode('a');
  const clock = new FakeClock();
  const reconfiguration = new Reconfiguration({
    clock,
    links: {
      identify: async (asked) => new Map(asked.map((address) => [address, address])),
      helloResults: new Map(),
      mesh: { nearestFirst: () => 0, isSlow: () => false, farthest: 0, timeouts: peerTimeouts() },
      requestPeer: async () => ({ status: 200, hello: undefined, body: JSON.stringify(UNCONFIGURED) }),
    },
    greet,
    core: () => core,
  });
  let outcome: ConfigResult | null = null;
  const asked = reconfiguration
    .change({ addresses, forget: [], epoch: core.members.membership.configuration.epoch })
    .then((received) => {
      outcome = received;
    });
  for (let isDecided = false; outcome === null;) {
    cluster.tick(1);
    if (!isDecided && core.members.membership.configuration.epoch > 1) {
      isDecided = true;
      act();
    }
    await clock.elapse(TICK_MS);
  }
  await asked;
  return outcome;
}

test('a change does not wait for a node that goes down during the transfer', async (t) => {
  const cluster = new TestCluster(['a', 'b', 'c', 'd']);
  cluster.connectAll();
  const outcome = await change(cluster, ['a', 'b', 'c'], () => {
    for (const node of ['a', 'b', 'd']) cluster.disconnect(node, 'c');
  });
  t.is(outcome.type, 'configured');
});

test('a change is rejected for good if another one is chosen while it probes the nodes', async (t) => {
  const cluster = new TestCluster(['a', 'b', 'c', 'd']);
  cluster.connectAll();
  const { core } = cluster.testNode('b');
  const overtake = async () => {
    core.propose({ voters: ['a', 'b', 'c'].map((id) => ({ address: id, id })), drained: [] });
    cluster.tick(200);
  };
  t.is((await change(cluster, ['a', 'b'], () => {}, overtake)).type, 'conflict');
  cluster.tick(200);
  t.is(core.members.membership.configuration.epoch, 2);
});

test("a change during the previous one's state transfer is rejected with the progress and Retry-After", async (t) => {
  const cluster = new TestCluster(['a', 'b', 'c', 'd']);
  cluster.connectAll();
  const { core } = cluster.testNode('a');
  core.propose({ voters: [{ address: 'a', id: 'a' }], drained: [] });
  cluster.tick(200);
  Object.defineProperty(core.members, 'isCaughtUp', { value: false });
  core.members.carriedOver = () => 0.5;
  const { status, headers, text } = configResponse([], await change(cluster, ['a', 'e'], () => {}));
  t.like({ status, headers }, { status: 409, headers: { 'Retry-After': '1' } });
  t.regex(text, /a 50%/);
});
