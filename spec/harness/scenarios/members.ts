import { setTimeout as pause } from 'node:timers/promises';
import type { Status } from '../../../src/protocols/http/routes/status.ts';
import { InvariantViolation } from '../../history/operation.ts';
import type { Instance } from '../instance.ts';
import { type Stage, within } from '../stage.ts';
import type { Scenario } from './scenario.ts';

/** The longest acceptable time without a response during a membership change, in milliseconds. */
const GAP_MS = 600;
/** The same limit while a node is down or has just started. */
const GAP_AFTER_FAULT_MS = 1_000;
/** The limit for POST /config during a fault. The coordinator waits one second for an unreachable member. */
const ANSWERED_MS = 2_000;

const LOAD = {
  clients: 64,
  counters: Array.from({ length: 100 }, (_, i) => `stock-${i}`),
  pace: 100,
  // Consistent reads block while a node is partitioned, so some clients only write.
  mixes: [
    { reads: 0, values: 0.1 },
    { reads: 0.4, values: 0.1 },
  ],
};

/**
 * Asks `coordinator` to change the membership to `members`. Every node that stays must serve its clients throughout,
 * and all members must afterward. `fault` runs first, and counts toward the gaps.
 */
async function change(
  stage: Stage,
  name: string,
  coordinator: Instance,
  members: readonly Instance[],
  limit = GAP_MS,
  fault = async () => {},
): Promise<void> {
  const before = stage.members;
  const staying = before.filter((node) => members.includes(node) && node.isRunning);
  const sides = sidesOf(staying);
  stage.phase(name, { ...sides, all: [...new Set([...before, ...members])] });
  await fault();
  const running = sidesOf(staying.filter((node) => node.isRunning));
  for (const side of [...Object.keys(running), 'all']) stage.expectServed(name, side, limit);
  const began = performance.now();
  await accepted(coordinator, members, before);
  const took = performance.now() - began;
  const within = limit === GAP_MS ? GAP_AFTER_FAULT_MS : ANSWERED_MS;
  stage.expectations.push({ what: `${name}: POST /config`, limit: within, measure: () => took });
  stage.members = members;
  await stage.wait(1);
  const after = `${name}, after`;
  stage.phase(after, sidesOf(members));
  await stage.wait(2);
  for (const node of members) if (node.isRunning) stage.expectServed(after, `${node.id}`, limit);
}

/** Makes each node its own side, so that availability is measured per node. */
function sidesOf(nodes: readonly Instance[]): Record<string, Instance[]> {
  return Object.fromEntries(nodes.map((node) => [`${node.id}`, [node]]));
}

async function accepted(
  coordinator: Instance,
  members: readonly Instance[],
  before: readonly Instance[],
): Promise<void> {
  const keepsMajority = 2 * before.filter((node) => members.includes(node)).length > before.length;
  const { status, body } = await post(
    coordinator,
    members,
    keepsMajority ? null : await epochAt(coordinator),
  );
  expect(status === 200, `${coordinator.node} returned ${status} for a membership change: ${body}`);
}

function post(coordinator: Instance, members: readonly Instance[], epoch: number | null = null) {
  return coordinator.request('/config', JSON.stringify({ actors: members.map(({ node }) => node), epoch }));
}

/** Waits for removed nodes to exit on their own. */
async function leave(...removed: readonly Instance[]): Promise<void> {
  for (const node of removed) {
    const code = await node.exited();
    expect(code === 0, `${node.node} was removed, but exited with code ${code}`);
  }
}

function expect(holds: boolean, otherwise: string): void {
  if (!holds) throw new InvariantViolation(otherwise);
}

async function loseDisk(stage: Stage, node: Instance): Promise<void> {
  await node.stop('SIGKILL');
  await stage.deployment.lose(node);
  stage.load.lose(node);
}

const grow: Scenario = {
  name: 'grow-and-shrink',
  goal: 'The cluster grows from one node to three and then five, shrinks to three, and finally replaces all three at once. Clients are barely affected, and removed nodes exit on their own.',
  nodes: 8,
  spare: 7,
  load: LOAD,
  async run(stage) {
    const { nodes } = stage;
    stage.phase('steady');
    await stage.wait(2);
    await change(stage, '1 to 3', stage.node(1), nodes.slice(0, 3));
    await change(stage, '3 to 5', stage.node(2), nodes.slice(0, 5));
    await change(stage, '5 to 3', stage.node(4), nodes.slice(2, 5));
    await leave(stage.node(1), stage.node(2));
    await change(stage, '3 others', stage.node(3), nodes.slice(5));
    await leave(...nodes.slice(2, 5));
    await stage.recover();
  },
};

const replace: Scenario = {
  name: 'lost-disks',
  goal: 'A node is killed, loses its disk, and is replaced at the same address. Then another is replaced by a new machine.',
  nodes: 4,
  spare: 1,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth] = [1, 2, 3, 4].map((id) => stage.node(id)) as Four;
    stage.phase('steady');
    await stage.wait(2);
    await loseDisk(stage, third);
    await third.start();
    await change(stage, 'same address', first, [first, second, third], GAP_AFTER_FAULT_MS);
    await loseDisk(stage, first);
    await change(stage, 'another machine', third, [second, third, fourth], GAP_AFTER_FAULT_MS);
    await stage.recover();
  },
};

/** This only catches hangs. A repair includes two starts of the process. */
const REPAIR_TIMEOUT_MS = 120_000;

/** The counter whose record is damaged. The clients may not have written any particular one of theirs yet. */
const VICTIM = 'stock-victim';

const damaged: Scenario = {
  name: 'damaged-disks',
  goal: 'Each of three nodes is damaged once the previous one has been repaired. Each finds the damage and replaces itself without an operator, while the other two keep serving.',
  nodes: 3,
  changesMembers: true,
  load: LOAD,
  async prepare(stage) {
    await stage.node(1).request(`/counter/${VICTIM}`, '7');
  },
  async run(stage) {
    stage.phase('steady');
    await stage.wait(2);
    for (const [index, node] of stage.nodes.entries()) {
      const name = `node ${node.id} is damaged`;
      const others = stage.others(node);
      await within(
        `${node.node} has the counter`,
        async () => (await node.request(`/counter/${VICTIM}/value`)).body === '7',
      );
      stage.phase(name, sidesOf(others));
      await node.stop('SIGTERM');
      await stage.deployment.damage(node, VICTIM);
      node.launch();
      await within(`${node.node} has replaced itself`, () => isHealthy(stage, index + 2), REPAIR_TIMEOUT_MS);
      // A 202 stays in the damaged data. That is only allowed while the cluster says that it is waiting for it.
      const { leavers } = JSON.parse((await node.request('/config')).body) as Status;
      if (leavers.some(({ address }) => address === node.node)) stage.load.lose(node);
      stage.expectCount(`${name}: departing nodes`, leavers.length, 'nodes');
      for (const { id } of others) stage.expectCounted(name, `${id}`, GAP_AFTER_FAULT_MS);
      await stage.recover();
      await stage.wait(1);
    }
  },
};

/** Whether all nodes are ready in `epoch`, and have all counters. */
async function isHealthy({ nodes }: Stage, epoch: number): Promise<boolean> {
  const responses = await Promise.all(nodes.map((node) => node.request('/status')));
  return responses.every(({ status, body }) => {
    const own = status === 200 ? (JSON.parse(body) as Status) : null;
    const isComplete = own?.nodes.every((one) => one.reachableSince !== undefined && one.carriedOver === 1);
    return own?.ready && own.epoch === epoch && isComplete;
  });
}

type Four = [Instance, Instance, Instance, Instance];

const away: Scenario = {
  name: 'removed-while-away',
  goal: 'Two of five nodes are partitioned and keep returning 202. Meanwhile, the majority removes one of them. After the partition heals, its 202s are applied once and it exits, while the other node rejoins.',
  nodes: 6,
  spare: 1,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth, fifth, sixth] = stage.nodes as [...Four, Instance, Instance];
    stage.phase('steady');
    await stage.wait(2);
    await stage.partition([fourth, fifth]);
    stage.phase('cut', { cut: [fourth, fifth] });
    await stage.wait(2);
    await change(
      stage,
      'changed while partitioned',
      second,
      [first, second, third, fourth, sixth],
      GAP_AFTER_FAULT_MS,
    );
    await stage.heal();
    await leave(fifth);
    const { status, body } = await post(first, [...stage.members, fifth]);
    expect(status === 503, `adding a removed node again returned ${status}: ${body}`);
    await stage.recover();
  },
};

const twoChanges: Scenario = {
  name: 'two-changes',
  goal: 'Two nodes receive different membership changes at the same time. One succeeds, and the other is either rejected or applied after it.',
  nodes: 5,
  spare: 2,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth, fifth] = stage.nodes as [...Four, Instance];
    stage.phase('steady');
    await stage.wait(2);
    stage.phase('two changes', sidesOf([first, second, third]));
    const lists = [
      [first, second, third, fourth],
      [first, second, third, fifth],
    ] as const;
    const answers = await Promise.all([post(first, lists[0]), post(second, lists[1])]);
    const statuses = answers.map(({ status }) => status);
    const summary = answers.map(({ status, body }) => `${status} ${body}`).join('; ');
    expect(statuses.includes(200) && statuses.every((one) => one === 200 || one === 409), summary);
    const { body } = await first.request('/config');
    const { actors } = JSON.parse(body) as { readonly actors: readonly string[] };
    const won = lists.find((list) => list.every(({ node }) => actors.includes(node)));
    expect(won !== undefined, `the nodes are ${actors.join(', ')}`);
    stage.members = won ?? [];
    for (const { id } of [first, second, third]) stage.expectServed('two changes', `${id}`, GAP_MS);
    await stage.wait(1);
    await stage.recover();
  },
};

const move: Scenario = {
  name: 'move',
  goal: 'A node is stopped, and its data is started at another address. The others find it there without a membership change.',
  nodes: 4,
  spare: 1,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth] = stage.nodes as Four;
    await fourth.stop('SIGTERM');
    stage.phase('steady');
    await stage.wait(2);
    stage.phase('moving', sidesOf([first, second]));
    await third.stop('SIGTERM');
    await stage.deployment.moveDisk(third, fourth);
    await fourth.start();
    stage.members = [first, second, fourth];
    stage.phase('moved', sidesOf(stage.members));
    await stage.wait(3);
    for (const { id } of [first, second]) stage.expectCounted('moving', `${id}`, GAP_MS);
    for (const { id } of stage.members) stage.expectCounted('moved', `${id}`, GAP_MS);
    expect((await epochAt(first)) === 1, 'moving a node changed the epoch');
    await stage.recover();
  },
};

async function epochAt(node: Instance): Promise<number> {
  return (JSON.parse((await node.request('/config')).body) as { readonly epoch: number }).epoch;
}

const STEPS = ['probe', 'decide', 'close', 'transfer'] as const;
/** Milliseconds that the coordinator needs to reach the stage at which it is blocked. */
const HELD_AFTER_MS = 100;

/**
 * Requests a change from the first node and kills it at the given stage. The last two stages are short, and may be over
 * by then.
 */
async function killCoordinator(
  stage: Stage,
  step: (typeof STEPS)[number],
  members: readonly Instance[],
): Promise<void> {
  const [first, second, , fourth] = stage.nodes as Four;
  const epoch = await epochAt(first);
  // Block the stage: either the joining node does not respond, or the promises do not arrive.
  if (step === 'probe') fourth.pause();
  if (step === 'decide') await stage.cut(stage.others(first), [first], 'drop');
  let isAnswered = false;
  const requested = post(first, members).then(() => {
    isAnswered = true;
  });
  if (step === 'probe' || step === 'decide') await pause(HELD_AFTER_MS);
  else while (!isAnswered && (await epochAt(step === 'close' ? first : second)) === epoch) await pause(1);
  await first.stop('SIGKILL');
  fourth.resume();
  await requested;
  if (step === 'decide') await stage.deployment.network.heal([first.id]);
}

const coordinator: Scenario = {
  name: 'kill-coordinator',
  goal: 'The coordinator of a membership change is killed at each stage: probe, decide, close and transfer. The same change is then requested from another node, and is applied exactly once.',
  nodes: 4,
  spare: 1,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth] = [1, 2, 3, 4].map((id) => stage.node(id)) as Four;
    stage.phase('steady');
    await stage.wait(2);
    const three = [first, second, third];
    for (const step of STEPS) {
      const members = stage.members.length === 3 ? [...three, fourth] : three;
      await change(stage, step, second, members, GAP_AFTER_FAULT_MS, () =>
        killCoordinator(stage, step, members),
      );
      if (!members.includes(fourth)) {
        await leave(fourth);
        await stage.deployment.lose(fourth);
        await fourth.start();
      }
      await first.start();
      await stage.recover();
    }
  },
};

export const members: readonly Scenario[] = [grow, replace, damaged, move, away, twoChanges, coordinator];
