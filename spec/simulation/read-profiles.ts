import type { SeededRandom } from '../../testbed/random.ts';
import { type Drawn, FAULT_PHASE_MS } from './plan.ts';
import { COUNTER } from './profiles.ts';
import type { Step } from './steps.ts';
import { named } from './swarm.ts';

/**
 * A partitioned node is left with an abandoned vote. The others choose without it, and it learns their vote
 * by catching up, so it reports a chosen vote far above its own. The reader has older replies from the other
 * nodes and a slow link from the leader.
 */
export function drawAbandonedVotes(random: SeededRandom): Drawn {
  const nodes = named(5, 'node');
  const [reader = '', next = '', near = '', ...others] = nodes;
  const steps: Step[] = [];
  const far = { kind: 'slow link', at: 0, for: FAULT_PHASE_MS } as const;
  const [left = '', other = ''] = others;
  const slow = random.pick([600, 1_500]);
  steps.push({ ...far, ways: [next, other].map((node) => [node, reader] as const), takes: slow });
  steps.push({ ...far, ways: [[left, reader]], takes: random.pick([20, 200]) });
  for (let at = random.between(100, 300); at < FAULT_PHASE_MS; at += random.between(2_000, 2_800)) {
    const ways = nodes.flatMap((node) =>
      node === left ? [] : [[left, node] as const, [node, left] as const],
    );
    const [cutAt, cutFor] = [at + 300, random.between(700, 1_000)];
    // Crash the leader briefly, so that the other node takes over the counter.
    steps.push({ kind: 'crash', at, for: 50, nodes: [next] });
    steps.push({ kind: 'cut', at: cutAt, for: cutFor, ways });
    for (const time of [at + 1, cutAt - 1])
      steps.push({ kind: 'increment', at: time, node: left, counter: COUNTER, again: null });
    const heals = cutAt + cutFor;
    const choosesAt = heals + random.between(-200, 50);
    steps.push({ kind: 'increment', at: choosesAt, node: next, counter: COUNTER, again: null });
    for (let time = choosesAt - 50; time < heals + 600; time += random.between(5, 40)) {
      const node = random.chance(0.5) ? reader : random.chance(0.8) ? near : left;
      steps.push({ kind: 'read', at: time, node, counter: COUNTER, all: false });
    }
  }
  const faultRates = { loss: random.pick([0, 0.05]), duplication: 0, delay: random.pick([3, 10]), flush: 2 };
  return { nodes, counters: [COUNTER], faultRates, steps, minority: 'reject' };
}

/**
 * A node reconnects with a pending increment. The leader commits it and replies, but the chosen notice is
 * delayed. A reader with a slow link from the leader has older replies from the others, and now gets that
 * node's.
 */
export function drawReconnects(random: SeededRandom): Drawn {
  const nodes = named(5, 'node');
  const [reader = '', leader = '', near = '', other = '', origin = ''] = nodes;
  const far = { kind: 'slow link', at: 0, for: FAULT_PHASE_MS } as const;
  const slow = random.pick([600, 1_500]);
  const steps: Step[] = [
    { ...far, ways: [leader, other].map((node) => [node, reader] as const), takes: slow },
    { ...far, ways: [[leader, origin]], takes: random.pick([1, 100]) },
  ];
  for (let at = random.between(100, 300); at < FAULT_PHASE_MS; at += random.between(2_000, 2_800)) {
    const ways = nodes.flatMap((node) =>
      node === origin ? [] : [[origin, node] as const, [node, origin] as const],
    );
    const [cutAt, cutFor] = [at + 200, random.between(700, 900)];
    steps.push({ kind: 'increment', at, node: leader, counter: COUNTER, again: null });
    steps.push({ kind: 'cut', at: cutAt, for: cutFor, ways });
    const heals = cutAt + cutFor;
    steps.push({ kind: 'increment', at: heals - 60, node: origin, counter: COUNTER, again: null });
    for (let time = heals - 20; time < heals + 500; time += random.between(5, 30)) {
      const node = random.chance(0.8) ? reader : near;
      steps.push({ kind: 'read', at: time, node, counter: COUNTER, all: false });
    }
  }
  const faultRates = { loss: random.pick([0.2, 0.4]), duplication: 0, delay: random.pick([3, 10]), flush: 2 };
  return { nodes, counters: [COUNTER], faultRates, steps, minority: 'accept' };
}

/** A reader with slow links restarts repeatedly, so replies arrive for its previous incarnation. */
export function drawRestartedReaders(random: SeededRandom): Drawn {
  const nodes = named(3, 'node');
  const reader = random.pick(nodes);
  const others = nodes.filter((node) => node !== reader);
  const far = { at: 0, for: FAULT_PHASE_MS, takes: random.pick([150, 300]) };
  const steps: Step[] = [
    { kind: 'slow link', ...far, ways: others.map((other) => [other, reader] as const) },
  ];
  for (let at = random.between(400, 800); at < FAULT_PHASE_MS; at += random.between(150, 700)) {
    steps.push({ kind: 'crash', at, for: random.between(1, 30), nodes: [reader] });
    for (let i = 0; i < 4; i += 1) {
      const time = at + random.between(0, 300);
      steps.push({ kind: 'read', at: time, node: reader, counter: COUNTER, all: false });
    }
  }
  for (let at = random.next() * 100; at < FAULT_PHASE_MS; at += random.next() * 100)
    steps.push({ kind: 'increment', at, node: random.pick(others), counter: COUNTER, again: null });
  const faultRates = { loss: 0, duplication: 0, delay: 5, flush: 2 };
  return { nodes, counters: [COUNTER], faultRates, steps, minority: 'accept' };
}

/**
 * A node catches up over slow links and restarts between a request and its reply, so the reply reaches an
 * incarnation that has forgotten what the previous one learned. One node is always down, which makes the
 * others poll for changes every second.
 */
export function drawRestartedLearners(random: SeededRandom): Drawn {
  const nodes = named(5, 'node');
  const [learner = '', gone = '', ...others] = nodes;
  const counters = named(8, 'counter');
  const far = { at: 0, for: FAULT_PHASE_MS, takes: random.pick([100, 200, 400]) };
  const steps: Step[] = [
    { kind: 'slow link', ...far, ways: others.map((other) => [other, learner] as const) },
    { kind: 'crash', at: 0, for: FAULT_PHASE_MS, nodes: [gone] },
  ];
  for (let at = random.between(1_000, 2_500); at < FAULT_PHASE_MS; at += random.between(1_000, 2_500)) {
    steps.push({ kind: 'crash', at, for: random.between(1, 30), nodes: [learner] });
    // A new link also triggers catch-up, and the peer flushes its chosen votes before it replies.
    const asksAt = at + random.between(0, 2 * far.takes);
    steps.push({ kind: 'crash', at: asksAt, for: 1, nodes: [random.pick(others)] });
  }
  for (let at = random.between(0, 200); at < FAULT_PHASE_MS; at += random.between(20, 400)) {
    const [node, counter] = [random.pick(others), random.pick(counters)];
    steps.push({ kind: 'increment', at, node, counter, again: null });
  }
  const faultRates = {
    loss: random.pick([0, 0.2, 0.4]),
    duplication: 0,
    delay: 5,
    flush: random.pick([2, 30]),
  };
  return { nodes, counters, faultRates, steps, minority: 'accept' };
}
