import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { SeededRandom } from '../../testbed/random.ts';
import { type Drawn, FAULT_PHASE_MS } from './plan.ts';
import type { Step } from './steps.ts';
import type { FaultRates } from './world.ts';

export function named(count: number, what: string): string[] {
  return Array.from({ length: count }, (_, i) => `${what}-${i + 1}`);
}

export function drawFaultRates(random: SeededRandom): FaultRates {
  return {
    loss: random.pick([0, 0, 0.02, 0.2]),
    duplication: random.pick([0, 0.05, 0.3]),
    delay: random.pick([2, 20, 150]),
    flush: random.pick([1, 10, 60]),
  };
}

/**
 * Random faults at random times. Each run omits some kinds so that others dominate (Groce et al., Swarm
 * Testing).
 */
export function drawSwarm(random: SeededRandom): Drawn {
  const nodes = named(3 + random.below(5), 'node');
  const counters = named(1 + random.below(5), 'counter');
  const steps: Step[] = [...operations(random, nodes, counters)];
  const kinds = FAULTS.filter(() => random.chance(0.5));
  const [rare, often] = random.pick([
    [100, 2_000],
    [20, 600],
  ] as const);
  if (kinds.length > 0) {
    for (let at = random.between(100, 1_500); at < FAULT_PHASE_MS; at += random.between(rare, often))
      steps.push(...random.pick(kinds)(random, nodes, at));
  }
  for (const node of nodes) steps.push(...nodeTraits(random, node));
  const minority = random.chance(0.8) ? 'accept' : 'reject';
  return { nodes, counters, faultRates: drawFaultRates(random), steps, minority };
}

/** Traits that last for the whole run: a node's clock rate, its disk speed, and when it is configured. */
function* nodeTraits(random: SeededRandom, node: NodeId): Generator<Step> {
  const of = { at: 0, node, for: FAULT_PHASE_MS };
  if (random.chance(0.2)) yield { ...of, kind: 'clock', rate: random.pick([0.3, 0.9, 1.1, 3]) };
  if (random.chance(0.1)) yield { ...of, kind: 'slow disk', times: random.pick([0.1, 5, 20]) };
  if (random.chance(0.1)) yield { kind: 'configure', at: random.between(10, 3_000), node };
}

function* operations(
  random: SeededRandom,
  nodes: readonly NodeId[],
  counters: readonly string[],
): Generator<Step> {
  const pace = random.pick([20, 80, 300]);
  const increments = random.pick([0.3, 0.6, 0.9]);
  const values = random.pick([0.05, 0.15]);
  const all = random.pick([0, 0.1]);
  for (let at = random.next() * 300; at < FAULT_PHASE_MS; at += random.next() * 2 * pace) {
    const [node, counter, roll] = [random.pick(nodes), random.pick(counters), random.next()];
    if (roll < increments) {
      const again = random.chance(0.5) ? random.pick(nodes) : null;
      yield { kind: 'increment', at, node, counter, again };
    } else if (roll < 1 - values) yield { kind: 'read', at, node, counter, all: random.chance(all) };
    else yield { kind: 'value', at, node, counter };
  }
}

type DrawFault = (random: SeededRandom, nodes: readonly NodeId[], at: number) => Step[];

const lasting = (random: SeededRandom) => random.between(50, 2_500);

export const FAULTS: readonly DrawFault[] = [
  (random, nodes, at) => [{ kind: 'crash', at, for: lasting(random), nodes: [random.pick(nodes)] }],
  (random, nodes, at) => [{ kind: 'crash', at, for: lasting(random), nodes }],
  (random, nodes, at) => [{ kind: 'pause', at, for: lasting(random), node: random.pick(nodes) }],
  (random, nodes, at) => [
    {
      kind: 'slow process',
      at,
      for: lasting(random),
      node: random.pick(nodes),
      takes: random.pick([1, 5, 30]),
    },
  ],
  (random, nodes, at) => [{ kind: 'jump', at, node: random.pick(nodes), ticks: random.pick([5, 50, 500]) }],
  (random, nodes, at) => [
    {
      kind: 'disk',
      at,
      for: lasting(random),
      node: random.pick(nodes),
      fault: random.pick(['write error', 'full', 'unreadable']),
    },
  ],
  (random, nodes, at) => [{ kind: 'wipe', at, node: random.pick(nodes) }],
  (random, _, at) => [{ kind: 'fault rates', at, for: lasting(random), faultRates: drawFaultRates(random) }],
  (random, nodes, at) => [{ kind: 'cut', at, for: lasting(random), ways: drawDirections(random, nodes) }],
  (random, nodes, at) => [
    {
      kind: 'slow link',
      at,
      for: lasting(random),
      ways: drawDirections(random, nodes),
      takes: random.pick([20, 100, 400]),
    },
  ],
  (random, nodes, at) => [drawFailpoint(random, nodes, at)],
];

/** Picks the links between one node and the rest, two halves, or two nodes, in one or both directions. */
function drawDirections(random: SeededRandom, nodes: readonly NodeId[]): (readonly [NodeId, NodeId])[] {
  const one = random.pick(nodes);
  const some = random.pick([[one], nodes.filter(() => random.chance(0.5))]);
  const others = random.chance(0.3)
    ? [random.pick(nodes)].filter((node) => !some.includes(node))
    : nodes.filter((node) => !some.includes(node));
  const pairs = some.flatMap((a) => others.map((b) => [a, b] as const));
  const backwards = pairs.map(([a, b]) => [b, a] as const);
  const direction = random.pick(['one way', 'other way', 'both', 'both']);
  if (direction === 'both') return [...pairs, ...backwards];
  return direction === 'one way' ? pairs : backwards;
}

/** A fault triggered at a moment when a node's memory, messages and disk disagree. */
export function drawFailpoint(
  random: SeededRandom,
  nodes: readonly NodeId[],
  at: number,
): Step & { kind: 'failpoint' } {
  return {
    kind: 'failpoint',
    at,
    for: random.pick([30, 200, 1_000]),
    node: random.pick(nodes),
    moment: random.pick([
      'begins a flush',
      'ends a flush',
      'sends prepare',
      'sends promise',
      'sends accept',
      'sends accepted',
      'sends acceptedSlots',
      'sends advance',
      'sends prepareAll',
      'sends promiseAll',
      'sends catchUp',
      'sends catchUpPage',
      'sends learn',
      'sends chosen',
      'sends readReply',
      'sends submit',
    ]),
    with: random.pick(['crash', 'crash', 'silence', 'deafness', 'pause']),
  };
}
