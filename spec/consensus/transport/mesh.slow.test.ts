/** Relaying and the verdicts on slow nodes, in virtual time. spec/simulation/counter/partial checks progress under random faults. */
import test from 'ava';
import { SLOW_COOLDOWN_MS, ticks } from '../../../src/base/limits.ts';
import { NO_ACKS } from '../../../src/consensus/register/acks.ts';
import { SLOW_LINK_COOLDOWN_MS } from '../../../src/consensus/transport/detour.ts';
import { GONE } from '../../../src/consensus/transport/hello.ts';
import type { Link } from '../../../src/consensus/transport/link.ts';
import { IDLE_PADDING_INTERVAL_MS } from '../../../src/consensus/transport/prober.ts';
import { CUT, starve } from '../../simulation/counter/partial/faults.ts';
import {
  INTACT,
  type Machine,
  MeshCluster,
  type Wire,
} from '../../simulation/counter/partial/mesh-cluster.ts';
import { numbered } from './nodes.ts';

function add(machine: Machine, counter: string): void {
  machine.execute({ type: 'sum', counter, amount: 1n }, () => {});
}

function started() {
  const cluster = new MeshCluster(1, 3);
  add(cluster.machines[0] as Machine, 'first');
  cluster.runFor(1_500);
  const { leader } = cluster;
  const [follower, relay] = cluster.machines.filter((machine) => machine !== leader) as [Machine, Machine];
  return { cluster, leader, follower, relay, term: leader.core.stats.term };
}

test('a broken link is relayed and logged, and is used again once it has healed', (t) => {
  const { cluster, leader, follower, relay, term } = started();
  const relays = () => [leader.mesh.relayOf(follower.node), follower.mesh.relayOf(leader.node)];
  cluster.shape(leader, follower, CUT);
  cluster.runFor(6_000);
  t.deepEqual(relays(), [relay.node, relay.node]);
  cluster.shape(leader, follower, INTACT);
  cluster.runFor(8_000);
  t.deepEqual(relays(), [undefined, undefined]);
  t.deepEqual(leader.logged.slice(2), ['link down', 'link relayed', 'link up', 'link restored']);
  t.is(cluster.leader.core.stats.term, term);
});

test('a slow link is bypassed until its cooldown has ended, or until the relay fails', (t) => {
  for (const ends of ['cooldown', 'relay']) {
    const { cluster, leader, follower, relay } = started();
    cluster.shape(leader, follower, { latency: 100 });
    cluster.runFor(3_000);
    cluster.shape(leader, follower, INTACT);
    cluster.runFor(10_000);
    t.is(leader.mesh.relayOf(follower.node), relay.node);
    if (ends === 'relay') relay.crash();
    cluster.runFor(ends === 'relay' ? 10 : SLOW_LINK_COOLDOWN_MS);
    t.is(leader.mesh.relayOf(follower.node), undefined);
    t.true(leader.core.status.alive.has(follower.node));
  }
});

test('a node counts as slow if its links are lost again soon after they have reopened', (t) => {
  const { cluster, leader, follower, relay } = started();
  for (const isSlow of [false, true]) {
    for (const change of [CUT, INTACT]) {
      for (const peer of [leader, relay]) cluster.shape(follower, peer, change);
      cluster.runFor(1_000);
    }
    t.is(leader.mesh.isSlow(follower.node), isSlow);
  }
});

test('a leader with a slow disk is replaced', (t) => {
  const { cluster, leader, follower } = started();
  leader.host.diskSlowness = 500;
  cluster.every(
    () => 50,
    () => add(follower, 'first'),
  );
  cluster.runFor(5_000);
  t.true(follower.mesh.isSlow(leader.node));
  t.false(cluster.leader === leader);
});

test('a node that returns from a partition relays at once, and those that depend on it are ready', (t) => {
  const cluster = new MeshCluster(1, 5);
  const [hub, ...leaves] = cluster.machines as [Machine, ...Machine[]];
  const shape = (ofHub: Partial<Wire>, ofOthers: Partial<Wire>) => {
    for (const [a, b] of cluster.pairs) cluster.shape(a, b, a === hub || b === hub ? ofHub : ofOthers);
  };
  for (const leaf of leaves)
    cluster.every(
      () => 100,
      () => add(leaf, 'first'),
    );
  cluster.runFor(1_500);
  shape(CUT, INTACT);
  cluster.runFor(2_000);
  shape(INTACT, CUT);
  cluster.runFor(1_500);
  for (const { core } of leaves) t.is(core.status.alive.size, 5);
  cluster.runFor(2_000);
  for (const { readiness } of leaves) t.true(readiness.ready, readiness.reason);
});

test('a relayed peer that crashes becomes unreachable', (t) => {
  const { cluster, leader, follower } = started();
  cluster.shape(leader, follower, CUT);
  cluster.runFor(2_000);
  t.true(follower.core.status.alive.has(leader.node));
  leader.crash();
  cluster.runFor(200);
  t.false(follower.core.status.alive.has(leader.node));
});

test('a peer that either end rejects gets no relayed link', (t) => {
  for (const end of ['leader', 'follower'] as const) {
    const { cluster, ...nodes } = started();
    nodes[end].admit = () => ({ status: GONE, reason: 'it has lost its store' });
    cluster.shape(nodes.leader, nodes.follower, CUT);
    cluster.runFor(3_000);
    t.deepEqual([nodes.leader.core.status.alive.size, nodes.follower.core.status.alive.size], [2, 2]);
  }
});

test('a tunnel that loses a segment delivers nothing after it, and is replaced', (t) => {
  const { cluster, leader, follower, relay } = started();
  cluster.shape(leader, follower, CUT);
  cluster.runFor(2_000);
  const before = follower.mesh.linkTo(leader.node);
  const hop = relay.mesh.linkTo(follower.node) as Link;
  const send = hop.sendMesh.bind(hop);
  let segments = 0;
  hop.sendMesh = (message) => (message.type === 'segment' && segments++ === 0) || send(message);
  cluster.runFor(1_000);
  t.true(follower.core.status.alive.has(leader.node));
  t.false(follower.mesh.linkTo(leader.node) === before);
});

test('all links of an idle node go down soon after its interface starts to drop large packets', (t) => {
  const cluster = new MeshCluster(1, 7);
  const [faulty, ...others] = cluster.machines as [Machine, ...Machine[]];
  cluster.runFor(10_000);
  for (const peer of others) cluster.wire(faulty, peer).maxBytes = 1_400;
  cluster.runFor(IDLE_PADDING_INTERVAL_MS + 3_000);
  t.is(faulty.linked.size, 0);
});

test('a single path that drops large packets is bypassed, and sooner if the cluster is in use', (t) => {
  for (const isInUse of [true, false])
    for (const to of ['leader', 'relay'] as const) {
      const { cluster, follower, ...peers } = started();
      if (isInUse)
        cluster.every(
          () => 500,
          () => add(peers.leader, 'first'),
        );
      cluster.runFor(10_000);
      cluster.wire(follower, peers[to]).maxBytes = 1_400;
      cluster.runFor(1_500 + (isInUse ? 2_000 : 2 * IDLE_PADDING_INTERVAL_MS));
      t.not(follower.mesh.relayOf(peers[to].node), undefined);
    }
});

test('a short pause costs the leader nothing', (t) => {
  const { cluster, leader, follower, term } = started();
  leader.host.pause(true);
  cluster.runFor(350);
  leader.host.pause(false);
  cluster.runFor(3_000);
  t.false(follower.mesh.isSlow(leader.node));
  t.is(cluster.leader.core.stats.term, term);
});

test('a leader whose turns are long because it is working stays, and a starved one is replaced', (t) => {
  for (const isWorking of [true, false]) {
    const { cluster, leader } = started();
    starve(cluster, leader, 20, 200);
    cluster.every(
      () => 10,
      () => {
        if (isWorking || leader.host.isAwake) leader.cpuTime += 8;
      },
    );
    cluster.runFor(4_000);
    t.is(cluster.leader === leader, isWorking);
  }
});

test('leadership stops moving if whichever node leads becomes slow', (t) => {
  const { cluster } = started();
  for (const machine of cluster.machines)
    starve(cluster, machine, 20, 150, () => machine.core.stats.isLeader);
  cluster.runFor(15_000);
  const { term } = cluster.leader.core.stats;
  cluster.runFor(20_000);
  t.is(cluster.leader.core.stats.term, term);
});

test('a distant node stays ready, and is waited for again after it has recovered', (t) => {
  const { cluster, leader, follower, relay } = started();
  for (const peer of [leader, relay]) cluster.shape(follower, peer, { latency: 100 });
  cluster.runFor(3_000);
  t.true(leader.mesh.isSlow(follower.node));
  t.true(follower.readiness.ready);
  for (const { mesh } of cluster.machines)
    t.deepEqual(
      cluster.world.nodes.filter((node) => mesh.isToBlame(node)),
      [follower.node],
    );
  for (const peer of [leader, relay]) cluster.shape(follower, peer, INTACT);
  cluster.runFor(SLOW_COOLDOWN_MS + 3_000);
  t.false(leader.mesh.isSlow(follower.node));
  t.deepEqual(leader.logged.slice(2), ['node is slow', 'node has recovered']);
});

test('a node whose links flapped before a long partition is waited for as soon as that heals', (t) => {
  const { cluster, leader, follower, relay } = started();
  for (const [change, lasts] of [
    [CUT, 1_000],
    [INTACT, 500],
    [CUT, 15_000],
    [INTACT, 1_500],
  ] as const) {
    for (const peer of [leader, relay]) cluster.shape(follower, peer, change);
    cluster.runFor(lasts);
  }
  t.true(follower.readiness.ready);
  t.false(leader.mesh.isSlow(follower.node));
});

test('no reply is overdue while a long frame is still arriving', (t) => {
  const { cluster, leader, follower } = started();
  cluster.shape(leader, follower, { bytesPerMs: 10 });
  follower.mesh.linkTo(leader.node)?.send(Array(40).fill(numbered(1, 'x'.repeat(500))), NO_ACKS);
  cluster.runFor(1_000);
  t.true(leader.mesh.echoAge(follower.node) >= ticks(1_000));
});

test('a slow node is still used when a majority needs it', (t) => {
  const { cluster, leader, follower, relay } = started();
  for (const peer of [leader, relay]) cluster.shape(follower, peer, { latency: 60 });
  cluster.runFor(3_000);
  leader.crash();
  const results: string[] = [];
  cluster.runFor(1_000);
  for (const machine of [follower, relay]) {
    machine.execute({ type: 'sum', counter: 'first', amount: 1n }, ({ type }) => results.push(type));
    machine.core.snapshots.take(
      () => ({ close() {} }),
      ({ type }) => results.push(type),
    );
  }
  cluster.runFor(2_000);
  t.deepEqual(results.sort(), ['counted', 'counted', 'snapshot', 'snapshot']);
});

test('a catch-up over narrow links sends each page once', (t) => {
  const [wide = 0, narrow = 0] = [Infinity, 50].map((bytesPerMs) => {
    const { cluster, leader, follower, relay } = started();
    follower.crash();
    for (let number = 0; number < 300; number += 1) add(leader, `${number}`.padEnd(500, '.'));
    cluster.runFor(1_000);
    for (const peer of [leader, relay]) cluster.shape(follower, peer, { bytesPerMs });
    follower.receivedBytes = 0;
    follower.start();
    cluster.runFor(6_000);
    t.is(follower.host.disk.counters.size, 301);
    return follower.receivedBytes;
  });
  t.true(narrow < 1.1 * wide, `${narrow} bytes instead of ${wide}`);
});
