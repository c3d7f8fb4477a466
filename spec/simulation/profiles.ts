import type { SeededRandom } from '../../testbed/random.ts';
import { type Drawn, FAULT_PHASE_MS } from './plan.ts';
import type { Step } from './steps.ts';
import { drawFailpoint, named } from './swarm.ts';

export const COUNTER = 'counter-1';

/**
 * A node is partitioned, responds with 202, and reconnects while the others serve reads. Its batch is chosen
 * in the middle of read rounds, so some replies are from before that and some from after.
 */
export function drawRecoveries(random: SeededRandom): Drawn {
  const nodes = named(3, 'node');
  const steps: Step[] = [];
  for (let at = random.between(300, 600); at < FAULT_PHASE_MS; at += random.between(1_000, 1_600)) {
    const origin = random.pick(nodes);
    const others = nodes.filter((node) => node !== origin);
    const lasts = random.between(300, 700);
    const ways = others.flatMap((other) => [[origin, other] as const, [other, origin] as const]);
    steps.push({ kind: 'cut', at, for: lasts, ways });
    for (let i = 0; i < 4; i += 1) {
      steps.push({
        kind: 'increment',
        at: at + random.between(0, lasts),
        node: origin,
        counter: COUNTER,
        again: null,
      });
    }
    const heals = at + lasts;
    for (let i = 0; i < 25; i += 1) {
      const time = heals + random.between(-20, 500);
      const node = random.chance(0.8) ? random.pick(others) : origin;
      steps.push({
        kind: random.chance(0.85) ? 'read' : 'value',
        at: time,
        node,
        counter: COUNTER,
        all: false,
      });
    }
    for (let i = 0; i < 3; i += 1) {
      const time = heals + random.between(-100, 400);
      steps.push({ kind: 'increment', at: time, node: random.pick(others), counter: COUNTER, again: null });
    }
  }
  const faultRates = {
    loss: random.pick([0, 0.1, 0.3]),
    duplication: 0,
    delay: random.pick([20, 60, 150]),
    flush: random.pick([1, 10]),
  };
  return { nodes, counters: [COUNTER], faultRates, steps, minority: 'accept' };
}

/** Slow disks, a fast network, and crashes between a node's message and its flush. */
export function drawSlowPromises(random: SeededRandom): Drawn {
  const nodes = named(random.pick([3, 3, 4, 5]), 'node');
  const steps: Step[] = [];
  for (const node of nodes) {
    if (random.chance(0.5))
      steps.push({ kind: 'slow disk', at: 0, for: FAULT_PHASE_MS, node, times: random.pick([5, 20]) });
  }
  for (let at = random.between(100, 400); at < FAULT_PHASE_MS; at += random.between(100, 500)) {
    const node = random.pick(nodes);
    const moment = random.pick(['sends accept', 'sends prepare', 'sends promise', 'begins a flush'] as const);
    steps.push({ kind: 'failpoint', at, for: random.pick([5, 30, 200]), node, moment, with: 'crash' });
    for (let i = 0; i < 4; i += 1) {
      const time = at + random.between(0, 300);
      steps.push({ kind: 'increment', at: time, node, counter: COUNTER, again: random.pick(nodes) });
    }
    steps.push({ kind: 'read', at: at + 50, node: random.pick(nodes), counter: COUNTER, all: false });
  }
  const faultRates = {
    loss: random.pick([0, 0.1]),
    duplication: 0,
    delay: random.pick([2, 5, 40]),
    flush: 20,
  };
  return { nodes, counters: [COUNTER], faultRates, steps, minority: random.pick(['accept', 'reject']) };
}

/** Leaders fail when only some acceptors have their vote, while all nodes serve reads. */
export function drawFailpoints(random: SeededRandom): Drawn {
  const nodes = named(random.pick([3, 3, 5]), 'node');
  const steps: Step[] = [];
  for (let at = random.between(50, 200); at < FAULT_PHASE_MS; at += random.between(20, 400)) {
    const failpoint = drawFailpoint(random, nodes, at);
    // Most bugs involve votes that reached only a few acceptors.
    steps.push(random.chance(0.5) ? { ...failpoint, moment: 'sends accept' } : failpoint);
    for (let i = 0; i < 3; i += 1) {
      const time = at + random.between(0, 200);
      steps.push({ kind: 'increment', at: time, node: random.pick(nodes), counter: COUNTER, again: null });
    }
    for (let i = 0; i < 6; i += 1) {
      const kind = random.chance(0.8) ? 'read' : 'value';
      const time = at + random.between(0, 400);
      steps.push({ kind, at: time, node: random.pick(nodes), counter: COUNTER, all: false });
    }
  }
  const faultRates = {
    loss: random.pick([0, 0.2]),
    duplication: random.pick([0, 0.2]),
    delay: random.pick([5, 40, 150]),
    flush: random.pick([1, 10, 60]),
  };
  return { nodes, counters: [COUNTER], faultRates, steps, minority: random.pick(['accept', 'reject']) };
}

/**
 * Two of three nodes choose a vote. Then one loses its disk and the other goes down. The third must not form
 * a majority with the wiped node.
 */
export function drawLostDisks(random: SeededRandom): Drawn {
  const nodes = named(3, 'node');
  const [lost = '', away = '', last = ''] = nodes;
  const steps: Step[] = [];
  const increments = (node: string, from: number, to: number) => {
    for (let at = from; at < to; at += random.between(10, 100))
      steps.push({ kind: 'increment', at, node, counter: COUNTER, again: null });
  };
  increments(random.pick(nodes), 100, 800);
  const ways = [lost, away].flatMap((node) => [[node, last] as const, [last, node] as const]);
  steps.push({ kind: 'cut', at: 800, for: random.between(500, 1_200), ways });
  increments(lost, 850, 1_300);
  const at = random.between(1_300, 1_600);
  steps.push({ kind: 'wipe', at, node: lost }, { kind: 'crash', at, for: 2_000, nodes: [away] });
  increments(last, at, at + 1_500);
  for (let time = at; time < at + 3_000; time += random.between(20, 100)) {
    const kind = random.chance(0.8) ? 'read' : 'value';
    steps.push({ kind, at: time, node: random.pick(nodes), counter: COUNTER, all: false });
  }
  const faultRates = { loss: 0, duplication: 0, delay: random.pick([2, 20]), flush: random.pick([1, 10]) };
  return { nodes, counters: [COUNTER], faultRates, steps, minority: random.pick(['accept', 'reject']) };
}
