import type { Cut } from '../../../testbed/network/network.ts';
import type { Instance } from '../instance.ts';
import type { Stage } from '../stage.ts';
import { HOT, type Scenario } from './scenario.ts';

/** The longest acceptable time without a 200 on the majority side after the leader is partitioned, in milliseconds. */
const FAILOVER_MS = 1_500;
/** The same limit if TCP resets reveal the partition, which happens by the next heartbeat. */
const RESET_FAILOVER_MS = 500;
/** The latency limit for a 202 from an instance that knows it has no majority, in milliseconds. */
const RECORDED_MS = 100;

function sidesOf({ nodes, majority }: Stage): { majority: Instance[]; minority: Instance[] } {
  return { majority: nodes.slice(0, majority), minority: nodes.slice(majority) };
}

const majorityMinority: Scenario = {
  name: 'majority-minority',
  goal: 'A partition leaves a majority on one side, and clients keep writing to both. The majority returns 200 after a short gap. The minority returns 202, and each of those writes is applied exactly once after the partition heals.',
  nodes: 5,
  async run(stage) {
    const sides = sidesOf(stage);
    stage.phase('steady');
    await stage.wait(3);
    await stage.partition(sides.minority);
    stage.phase('cut', sides);
    await stage.wait(2);
    stage.phase('later', sides);
    await stage.wait(4);
    stage.expectCounted('cut', 'majority', FAILOVER_MS);
    stage.expectCounted('later', 'majority', FAILOVER_MS);
    stage.expectRecorded('later', 'minority', RECORDED_MS);
    await stage.heal();
    await stage.wait(2);
  },
};

const halves: Scenario = {
  name: 'halves',
  goal: 'An even-sized cluster splits in half, so neither side has a majority. Both return 202 for writes and reject consistent reads. After the partition heals, every write is applied exactly once.',
  nodes: 4,
  async run(stage) {
    const half = Math.ceil(stage.nodes.length / 2);
    const sides = { left: stage.nodes.slice(0, half), right: stage.nodes.slice(half) };
    stage.phase('steady');
    await stage.wait(2);
    await stage.partition(sides.left);
    stage.phase('cut', sides);
    await stage.wait(2);
    stage.phase('later', sides);
    await stage.wait(3);
    for (const side of ['right', ...(half > stage.nodes.length / 2 ? [] : ['left'])])
      stage.expectRecorded('later', side, RECORDED_MS);
    await stage.heal();
    await stage.wait(2);
  },
};

const oneWay: Scenario = {
  name: 'one-way',
  goal: 'The leader can receive but not send, and then send but not receive. The others fail over, and the old leader never commits anything on its own.',
  nodes: 5,
  async run(stage) {
    stage.phase('steady');
    for (const name of ['cannot send', 'cannot receive']) {
      await stage.wait(2);
      const leader = await stage.leader();
      const others = stage.others(leader);
      await (name === 'cannot send' ? stage.cut([leader], others) : stage.cut(others, [leader]));
      stage.phase(name, { others, leader: [leader] });
      await stage.wait(4);
      stage.expectCounted(name, 'others', FAILOVER_MS);
      await stage.heal();
    }
    await stage.wait(1);
  },
};

const ring: Scenario = {
  name: 'ring',
  goal: 'Each instance can reach only its two neighbors. With 3 or 5 instances, each still reaches a majority and keeps returning 200, even though no two of them reach the same one.',
  nodes: 5,
  async run(stage) {
    const { nodes } = stage;
    stage.phase('steady');
    await stage.wait(2);
    const isNeighbor = (a: number, b: number) =>
      Math.abs(a - b) === 1 || (nodes.length > 3 && Math.abs(a - b) === nodes.length - 1);
    for (const [a, node] of nodes.entries()) {
      const unreachable = nodes.filter((_, b) => a !== b && !isNeighbor(a, b));
      await stage.cut([node], unreachable);
    }
    stage.phase('ring');
    await stage.wait(6);
    if (nodes.length <= 5) stage.expectCounted('ring', 'all', FAILOVER_MS);
    await stage.heal();
    await stage.wait(1);
  },
};

const bridge: Scenario = {
  name: 'bridge',
  goal: "The cluster splits in two, except for one instance that reaches both sides. The leader is on one side, so the other can't reach it. With an odd number of instances, each side and the bridge form a majority, and all keep returning 200.",
  nodes: 5,
  async run(stage) {
    stage.phase('steady');
    await stage.wait(2);
    const leader = await stage.leader();
    const ordered = [leader, ...stage.others(leader)];
    const half = Math.floor(ordered.length / 2);
    const sides = {
      "leader's side": ordered.slice(0, half),
      bridge: ordered.slice(half, half + 1),
      'far side': ordered.slice(half + 1),
    };
    await stage.cut(sides["leader's side"], sides['far side']);
    await stage.cut(sides['far side'], sides["leader's side"]);
    stage.phase('bridge', sides);
    await stage.wait(6);
    for (const [side, nodes] of Object.entries(sides))
      if (side === 'bridge' || nodes.length + 1 >= stage.majority)
        stage.expectCounted('bridge', side, FAILOVER_MS);
    await stage.heal();
    await stage.wait(1);
  },
};

function isolateLeader(how: Cut): Scenario {
  return {
    name: how === 'drop' ? 'isolate-leader' : 'isolate-leader-reset',
    goal: `The leader is isolated by ${how === 'drop' ? 'silently dropping packets' : 'rejecting packets with TCP resets'}, three times. The others fail over quickly each time.`,
    nodes: 5,
    load: { counters: [HOT] },
    async run(stage) {
      stage.phase('steady');
      await stage.wait(2);
      for (const round of [1, 2, 3]) {
        const leader = await stage.leader();
        const name = `isolated ${round}`;
        await stage.partition([leader], how);
        stage.phase(name, { others: stage.others(leader), leader: [leader] });
        await stage.wait(3);
        stage.expectCounted(name, 'others', how === 'drop' ? FAILOVER_MS : RESET_FAILOVER_MS);
        await stage.heal();
        await stage.wait(1);
      }
    },
  };
}

const flapping: Scenario = {
  name: 'flapping',
  goal: 'Links between random pairs fail and recover every few hundred milliseconds, some in one direction only and some with resets. No write is lost or duplicated, and the cluster recovers as soon as the faults stop.',
  nodes: 5,
  async run(stage) {
    const { random, nodes, deployment } = stage;
    stage.phase('steady');
    await stage.wait(1);
    stage.phase('flapping');
    for (let i = 0; i < 25; i += 1) {
      const [a, b] = [random.pick(nodes), random.pick(nodes)];
      const how = random.pick(['drop', 'reject'] as const);
      await stage.cut([a], [b], how);
      if (random.chance(0.7)) await stage.cut([b], [a], how);
      await stage.wait(random.between(0.1, 0.9));
      if (random.chance(0.6)) await deployment.network.heal([random.pick(nodes).id]);
    }
    await stage.heal();
    await stage.wait(1);
  },
};

const blackout: Scenario = {
  name: 'blackout',
  goal: 'No instance can reach any other, so each returns 202. After the network heals, every write is applied exactly once and all instances agree.',
  nodes: 5,
  async run(stage) {
    stage.phase('steady');
    await stage.wait(2);
    await stage.cut(stage.nodes, stage.nodes);
    stage.phase('dark');
    await stage.wait(2);
    stage.phase('later');
    await stage.wait(4);
    stage.expectRecorded('later', 'all', RECORDED_MS);
    await stage.heal();
    await stage.wait(2);
  },
};

const unplug: Scenario = {
  name: 'unplug',
  goal: "An instance's network interface goes down and comes back up, so it has no traffic and no addresses in between. A second instance is also killed and restarted while its interface is down.",
  nodes: 5,
  async run(stage) {
    const { deployment } = stage;
    const [one, two] = [stage.node(1), stage.node(2)];
    stage.phase('steady');
    await stage.wait(1);
    await deployment.network.unplug(one.id);
    stage.phase('unplugged', { others: stage.others(one) });
    await stage.wait(4);
    await deployment.network.plug(one.id);
    await stage.recover();
    await stage.wait(1);
    await deployment.network.unplug(two.id);
    stage.phase('unplugged and killed', { others: stage.others(two) });
    await two.stop('SIGKILL');
    two.launch();
    await stage.wait(2);
    await deployment.network.plug(two.id);
    await two.live();
    await stage.recover();
    await stage.wait(1);
  },
};

const restartInside: Scenario = {
  name: 'restart-inside',
  goal: "During a partition, the minority's instances return 202 and are then killed and restarted, as is one of the majority. The majority stays available, and every write is applied exactly once after the partition heals.",
  nodes: 5,
  async run(stage) {
    const sides = sidesOf(stage);
    stage.phase('steady');
    await stage.wait(2);
    await stage.partition(sides.minority);
    stage.phase('cut', sides);
    await stage.wait(3);
    for (const node of [...sides.minority, ...sides.majority.slice(0, 1)]) {
      await node.stop('SIGKILL');
      await node.start();
    }
    stage.phase('restarted', sides);
    await stage.wait(3);
    stage.expectRecorded('restarted', 'minority', RECORDED_MS);
    await stage.heal();
    await stage.wait(1);
  },
};

export const partitions: readonly Scenario[] = [
  majorityMinority,
  halves,
  oneWay,
  ring,
  bridge,
  isolateLeader('drop'),
  isolateLeader('reject'),
  flapping,
  blackout,
  unplug,
  restartInside,
];
