import { setTimeout as pause } from 'node:timers/promises';
import { LINK_PROBE_INTERVAL_MS, scaleOf } from '../../../src/base/limits.ts';
import { paddingPeriod } from '../../../src/consensus/transport/prober.ts';
import type { Stage } from '../stage.ts';
import { HOT, type Scenario } from './scenario.ts';

const smoke: Scenario = {
  name: 'smoke',
  goal: 'No faults: every write is applied, latency stays low, and all instances agree.',
  nodes: 5,
  async run(stage) {
    stage.phase('steady');
    await stage.wait(5);
    await stage.recover();
  },
};

const twentyOne: Scenario = {
  name: 'twenty-one',
  goal: '21 instances on one machine are partitioned into 11 and 10, and converge after the partition heals. Then 10 of them are killed at once.',
  nodes: 21,
  load: { pace: 1_000 },
  async run(stage) {
    const { nodes, majority } = stage;
    const sides = { majority: nodes.slice(0, majority), minority: nodes.slice(majority) };
    stage.phase('steady');
    await stage.wait(5);
    await stage.partition(sides.minority);
    stage.phase('cut', sides);
    await stage.wait(8);
    await stage.heal();
    await stage.wait(2);
    stage.phase('killed', { others: sides.majority });
    await Promise.all(sides.minority.map((node) => node.stop('SIGKILL')));
    await stage.wait(4);
    await Promise.all(sides.minority.map((node) => node.start()));
    await stage.recover();
    await stage.wait(2);
  },
};

/** Three times what version 1.0 sent with 21 nodes, per node and second. */
const IDLE_BYTES = 2_250;
const RESTART_CONNECTIONS = 800;

const overhead: Scenario = {
  name: 'overhead',
  goal: '21 idle instances send little, and restarting 10 of them at once opens few connections.',
  nodes: 21,
  load: { pace: 5_000 },
  async prepare(stage) {
    // A cluster has no leader until its first write.
    await stage.load.increment(stage.node(1), HOT);
    await stage.linked();
    // The node's timers don't follow --scale. On a busy machine, the write's last messages start the padding seconds later.
    await pause(2 * paddingPeriod(LINK_PROBE_INTERVAL_MS * scaleOf(stage.nodes.length)));
    const began = performance.now();
    const { bytes, packets } = await stage.trafficOf(() => stage.wait(12));
    const nodeSeconds = (stage.nodes.length * (performance.now() - began)) / 1_000;
    stage.expectCount('idle traffic per node, without headers', bytes / nodeSeconds, 'B/s', IDLE_BYTES);
    stage.expectCount('idle traffic per node, with ACKs', packets / nodeSeconds, 'packets/s');
  },
  async run(stage) {
    // Every other one, because the lower address dials.
    const minority = stage.nodes
      .filter(({ id }) => id % 2 === 0)
      .slice(0, stage.nodes.length - stage.majority);
    stage.phase('restart', { others: stage.others(...minority) });
    const { connections, failedConnections } = await stage.trafficOf(async () => {
      await Promise.all(minority.map((node) => node.stop('SIGKILL')));
      await Promise.all(minority.map((node) => node.start()));
      await stage.recover();
      await stage.linked();
      await stage.wait(2);
    });
    stage.expectCount('the restart opened', connections, 'connections', RESTART_CONNECTIONS);
    stage.expectCount('nodes that were down refused', failedConnections, 'connections');
  },
};

const MANY = Array.from({ length: 10_000 }, (_, i) => `counter-${i}`);
/** The number of clients that create the counters. */
const WRITERS = 64;

const tenThousand: Scenario = {
  name: 'ten-thousand',
  goal: '10,000 counters are created, then written at random through a partition and a kill -9 of all instances. Every counter ends up exact on every instance.',
  nodes: 5,
  load: { counters: MANY },
  async prepare(stage) {
    const { load, nodes } = stage;
    const next = MANY.entries();
    const write = async () => {
      for (const [index, counter] of next)
        await load.increment(stage.node(1 + (index % nodes.length)), counter);
    };
    await Promise.all(Array.from({ length: WRITERS }, write));
  },
  async run(stage) {
    const { nodes, majority } = stage;
    stage.phase('steady');
    await stage.wait(4);
    const minority = nodes.slice(majority);
    await stage.partition(minority);
    stage.phase('cut', { majority: nodes.slice(0, majority), minority });
    await stage.wait(6);
    await stage.heal();
    stage.phase('all killed', {});
    await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
    await Promise.all(nodes.map((node) => node.start()));
    await stage.recover();
    await stage.wait(2);
  },
};

const soak: Scenario = {
  name: 'soak',
  goal: 'Random faults follow one another while memory, file descriptors and disk usage are sampled. Use --scale 10 to run ten times as long.',
  nodes: 5,
  async run(stage) {
    stage.phase('soak');
    const until = 60;
    for (let passed = 0; passed < until;) {
      const seconds = stage.random.between(1, 4);
      await inject(stage, seconds);
      await stage.wait(1);
      passed += seconds + 1;
    }
    await stage.recover();
  },
};

async function inject(stage: Stage, seconds: number): Promise<void> {
  const { random, nodes } = stage;
  const some = nodes.filter(() => random.chance(0.4));
  const fault = random.pick(['part', 'cut', 'kill', 'stop', 'pause'] as const);
  if (fault === 'part' || fault === 'cut') {
    const how = random.pick(['drop', 'reject'] as const);
    if (fault === 'part') await stage.partition(some, how);
    else await stage.cut(some, nodes, how);
    await stage.wait(seconds);
    await stage.deployment.network.heal();
  } else if (fault === 'pause') {
    for (const node of some) node.pause();
    await stage.wait(seconds);
    for (const node of some) node.resume();
  } else {
    await Promise.all(some.map((node) => node.stop(fault === 'kill' ? 'SIGKILL' : 'SIGTERM')));
    await stage.wait(seconds);
    await Promise.all(some.map((node) => node.start()));
  }
}

export const sizes: readonly Scenario[] = [smoke, twentyOne, overhead, tenThousand, soak];
