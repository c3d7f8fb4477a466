import { setTimeout as pause } from 'node:timers/promises';
import { InvariantViolation } from '../../history/operation.ts';
import type { Instance } from '../instance.ts';
import type { Stage } from '../stage.ts';
import type { Scenario } from './scenario.ts';

/** Milliseconds without an answer that the clients of a node may have while the nodes change. */
const GAP_MS = 600;
/** The same while a node is down, or has just been started. */
const GAP_AFTER_FAULT_MS = 1_000;
/** Milliseconds for POST /config during a fault. The driver waits one second for a listed node that is cut off. */
const ANSWERED_MS = 2_000;

const LOAD = {
  clients: 64,
  counters: Array.from({ length: 100 }, (_, i) => `stock-${i}`),
  pace: 100,
  // A read waits while its node is cut off. Clients that only write go on there.
  mixes: [
    { reads: 0, values: 0.1 },
    { reads: 0.4, values: 0.1 },
  ],
};

/**
 * Asks `driver` to make these the nodes. Clients of each node that stays must be answered throughout, and afterwards
 * those of all nodes. `fault` comes first, and counts for the gaps.
 */
async function change(
  stage: Stage,
  name: string,
  driver: Instance,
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
  for (const side of [...Object.keys(running), 'all']) stage.demandServed(name, side, limit);
  const began = performance.now();
  await accepted(driver, members, before);
  const took = performance.now() - began;
  const within = limit === GAP_MS ? GAP_AFTER_FAULT_MS : ANSWERED_MS;
  stage.demands.push({ what: `${name}: POST /config`, limit: within, measure: () => took });
  stage.members = members;
  await stage.during(1);
  const after = `${name}, after`;
  stage.phase(after, sidesOf(members));
  await stage.during(2);
  for (const node of members) if (node.isRunning) stage.demandServed(after, `${node.id}`, limit);
}

/** The clients of each node by themselves. */
function sidesOf(nodes: readonly Instance[]): Record<string, Instance[]> {
  return Object.fromEntries(nodes.map((node) => [`${node.id}`, [node]]));
}

async function accepted(
  driver: Instance,
  members: readonly Instance[],
  before: readonly Instance[],
): Promise<void> {
  const keepsMajority = 2 * before.filter((node) => members.includes(node)).length > before.length;
  const { status, body } = await post(driver, members, keepsMajority ? null : await epochAt(driver));
  expect(status === 200, `${driver.node} answers ${status} to a change of the nodes: ${body}`);
}

function post(driver: Instance, members: readonly Instance[], epoch: number | null = null) {
  return driver.ask('/config', JSON.stringify({ actors: members.map(({ node }) => node), epoch }));
}

/** Removed nodes end by themselves. */
async function leave(...removed: readonly Instance[]): Promise<void> {
  for (const node of removed) {
    const code = await node.ended();
    expect(code === 0, `${node.node} was removed, and ended with exit code ${code}`);
  }
}

function expect(holds: boolean, otherwise: string): void {
  if (!holds) throw new InvariantViolation(otherwise);
}

async function loseDisk(stage: Stage, node: Instance): Promise<void> {
  await node.end('SIGKILL');
  await stage.site.lose(node);
  stage.load.lose(node);
}

const grow: Scenario = {
  name: 'grow-and-shrink',
  goal: 'One node becomes three, then five, then three of them, then three others, all at once. Clients hardly notice; removed nodes end by themselves.',
  nodes: 8,
  spare: 7,
  load: LOAD,
  async run(stage) {
    const { nodes } = stage;
    stage.phase('calm');
    await stage.during(2);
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
  goal: 'A node is killed and its disk is gone. It is replaced at its own address; then another one is, by another machine.',
  nodes: 4,
  spare: 1,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth] = [1, 2, 3, 4].map((id) => stage.node(id)) as Four;
    stage.phase('calm');
    await stage.during(2);
    await loseDisk(stage, third);
    await third.start();
    await change(stage, 'same address', first, [first, second, third], GAP_AFTER_FAULT_MS);
    await loseDisk(stage, first);
    await change(stage, 'another machine', third, [second, third, fourth], GAP_AFTER_FAULT_MS);
    await stage.recover();
  },
};

type Four = [Instance, Instance, Instance, Instance];

const away: Scenario = {
  name: 'removed-while-away',
  goal: 'Two of five nodes are cut off and go on recording. The others remove one of them meanwhile. After heal its 202s are counted once, and it ends by itself; the other one belongs to the cluster again.',
  nodes: 6,
  spare: 1,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth, fifth, sixth] = stage.nodes as [...Four, Instance, Instance];
    stage.phase('calm');
    await stage.during(2);
    await stage.part([fourth, fifth]);
    stage.phase('cut', { cut: [fourth, fifth] });
    await stage.during(2);
    await change(
      stage,
      'changed in a cut',
      second,
      [first, second, third, fourth, sixth],
      GAP_AFTER_FAULT_MS,
    );
    await stage.heal();
    await leave(fifth);
    const { status, body } = await post(first, [...stage.members, fifth]);
    expect(status === 503, `a removed node is listed again, and the answer is ${status}: ${body}`);
    await stage.recover();
  },
};

const twoChanges: Scenario = {
  name: 'two-changes',
  goal: 'Two nodes are asked for different changes at the same time. One of them is made, and the other one is refused, or made after it.',
  nodes: 5,
  spare: 2,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth, fifth] = stage.nodes as [...Four, Instance];
    stage.phase('calm');
    await stage.during(2);
    stage.phase('two changes', sidesOf([first, second, third]));
    const lists = [
      [first, second, third, fourth],
      [first, second, third, fifth],
    ] as const;
    const answers = await Promise.all([post(first, lists[0]), post(second, lists[1])]);
    const statuses = answers.map(({ status }) => status);
    const told = answers.map(({ status, body }) => `${status} ${body}`).join('; ');
    expect(statuses.includes(200) && statuses.every((one) => one === 200 || one === 409), told);
    const { body } = await first.ask('/config');
    const { actors } = JSON.parse(body) as { readonly actors: readonly string[] };
    const won = lists.find((list) => list.every(({ node }) => actors.includes(node)));
    expect(won !== undefined, `the nodes are ${actors.join(', ')}`);
    stage.members = won ?? [];
    for (const { id } of [first, second, third]) stage.demandServed('two changes', `${id}`, GAP_MS);
    await stage.during(1);
    await stage.recover();
  },
};

const move: Scenario = {
  name: 'move',
  goal: 'A node stops, and its disk is started at another address. The others find it there without a change of the nodes.',
  nodes: 4,
  spare: 1,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth] = stage.nodes as Four;
    await fourth.end('SIGTERM');
    stage.phase('calm');
    await stage.during(2);
    stage.phase('moving', sidesOf([first, second]));
    await third.end('SIGTERM');
    await stage.site.moveDisk(third, fourth);
    await fourth.start();
    stage.members = [first, second, fourth];
    stage.phase('moved', sidesOf(stage.members));
    await stage.during(3);
    for (const { id } of [first, second]) stage.demandCounted('moving', `${id}`, GAP_MS);
    for (const { id } of stage.members) stage.demandCounted('moved', `${id}`, GAP_MS);
    expect((await epochAt(first)) === 1, 'a move has changed the epoch');
    await stage.recover();
  },
};

async function epochAt(node: Instance): Promise<number> {
  return (JSON.parse((await node.ask('/config')).body) as { readonly epoch: number }).epoch;
}

const STEPS = ['ask', 'decide', 'close', 'carry over'] as const;
/** Milliseconds in which a driver gets to the step where it is held. */
const HELD_AFTER_MS = 100;

/** Asks the first node for a change, and kills it in that step. The last two steps are short, and may be over by then. */
async function killDriver(
  stage: Stage,
  step: (typeof STEPS)[number],
  members: readonly Instance[],
): Promise<void> {
  const [first, second, , fourth] = stage.nodes as Four;
  const epoch = await epochAt(first);
  // The newcomer does not answer, or the promises do not arrive.
  if (step === 'ask') fourth.pause();
  if (step === 'decide') await stage.cut(stage.others(first), [first], 'drop');
  let isAnswered = false;
  const asked = post(first, members).then(() => {
    isAnswered = true;
  });
  if (step === 'ask' || step === 'decide') await pause(HELD_AFTER_MS);
  else while (!isAnswered && (await epochAt(step === 'close' ? first : second)) === epoch) await pause(1);
  await first.end('SIGKILL');
  fourth.resume();
  await asked;
  if (step === 'decide') await stage.site.network.heal([first.id]);
}

const driver: Scenario = {
  name: 'kill-driver',
  goal: 'The node that drives a change is killed while it asks, decides, closes and carries over. Another one is asked for the same, and the change is made once.',
  nodes: 4,
  spare: 1,
  load: LOAD,
  async run(stage) {
    const [first, second, third, fourth] = [1, 2, 3, 4].map((id) => stage.node(id)) as Four;
    stage.phase('calm');
    await stage.during(2);
    const three = [first, second, third];
    for (const step of STEPS) {
      const members = stage.members.length === 3 ? [...three, fourth] : three;
      await change(stage, step, second, members, GAP_AFTER_FAULT_MS, () => killDriver(stage, step, members));
      if (!members.includes(fourth)) {
        await leave(fourth);
        await stage.site.lose(fourth);
        await fourth.start();
      }
      await first.start();
      await stage.recover();
    }
  },
};

export const members: readonly Scenario[] = [grow, replace, move, away, twoChanges, driver];
