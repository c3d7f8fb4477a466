import { MAX_CLOCK_SKEW_MS } from '../../../../src/base/limits.ts';
import type { NodeId } from '../../../../src/consensus/paxos/ballot.ts';
import type { SeededRandom } from '../../../../testbed/random.ts';
import type { Step } from '../../steps.ts';
import { drawFaultRates, FAULTS, named } from '../../swarm.ts';
import { type FaultRates, rng } from '../../world.ts';
import { HISTORY, HOURLY } from '../policies/policy.ts';

/** In virtual milliseconds. */
export const FAULT_PHASE_MS = 3_500;
export const HOUR = HOURLY.length;

/** Amounts have one bit for each write, and an operation allows about a hundred, of which `lateTakeover` needs 26. */
const MAX_WRITES = 60;

type Action =
  | { readonly type: 'add' | 'sum' | 'erase' | 'read' | 'local read' | 'report' | 'export' | 'local export' }
  /** Replaces the counter with one whose closed periods have this `history`. The next add raises that to the policy's. */
  | { readonly type: 'import'; readonly history: number };

export type Request = Action & { readonly kind: 'request'; readonly node: NodeId; readonly counter: string };

export type HistoryStep = { readonly at: number } & (
  | Step
  | Request
  | { readonly kind: 'leap'; readonly by: number }
);

export interface HistoryPlan {
  readonly seed: number;
  readonly nodes: readonly NodeId[];
  readonly counters: readonly string[];
  /** Whether the policy lets idle counters expire, so that their records are purged. */
  readonly expires: boolean;
  /** With tiny pages, a catch-up leaves states and rows apart for long. */
  readonly pageSize: number;
  readonly faultRates: FaultRates;
  readonly steps: readonly HistoryStep[];
}

const WRITES = ['add', 'add', 'add', 'add', 'add', 'sum', 'sum'] as const;
const READS = [
  'read',
  'read',
  'read',
  'local read',
  'local read',
  'local export',
  'report',
  'export',
] as const;
const FAILURES = ['crash', 'silence', 'deafness', 'pause'] as const;

export function drawHistoryPlan(seed: number): HistoryPlan {
  const random = rng(seed, 'history');
  const nodes = named(random.pick([3, 3, 3, 5]), 'node');
  const counters = named(random.pick([1, 1, 2]), 'customer');
  const faults = random.chance(0.3)
    ? lateTakeover(random, nodes, random.pick(counters))
    : drawFaults(random, nodes);
  const steps = [...drawRequests(random, nodes, counters), ...faults];
  for (let at = 400; at < FAULT_PHASE_MS; at += random.between(50, 600))
    steps.push({
      kind: 'leap',
      at,
      by: HOUR * (random.chance(0.04) ? HISTORY + 2 : random.pick([1, 1, 1, 2, 4])),
    });
  const faultRates = random.chance(0.3)
    ? drawFaultRates(random)
    : { loss: 0, duplication: 0, delay: random.pick([2, 20]), flush: random.pick([1, 10]) };
  const [expires, pageSize] = [random.chance(0.5), random.pick([1, 1, 64])];
  return { seed, nodes, counters, expires, pageSize, faultRates, steps: steps.sort((a, b) => a.at - b.at) };
}

function drawRequests(random: SeededRandom, nodes: readonly NodeId[], counters: readonly string[]) {
  const steps: HistoryStep[] = [];
  const send = (at: number, action: Action, counter = random.pick(counters)) =>
    steps.push({ kind: 'request', at, node: random.pick(nodes), counter, ...action });
  const drawImport = () => ({ type: 'import', history: random.pick([5, HISTORY]) }) as const;
  for (const counter of counters) send(200, drawImport(), counter);
  const resets = random.pick([0, 0.05, 0.2]);
  for (let at = 300, left = MAX_WRITES - counters.length; at < FAULT_PHASE_MS && left > 0; left -= 1) {
    if (random.chance(resets)) send(at, random.chance(0.3) ? { type: 'erase' } : drawImport());
    else send(at, { type: random.pick(WRITES) });
    at += random.pick([0, 10, 30, 60, 200]);
  }
  for (let at = 300; at < FAULT_PHASE_MS; at += random.pick([1, 10, 40]))
    send(at, { type: random.pick(READS) });
  return steps;
}

function* drawFaults(random: SeededRandom, nodes: readonly NodeId[]): Generator<HistoryStep> {
  for (const node of nodes.filter(() => random.chance(0.3))) {
    const by = (random.pick([-1, 1]) * MAX_CLOCK_SKEW_MS) / 2;
    yield { kind: 'wall clock', at: 0, for: FAULT_PHASE_MS, node, by };
  }
  for (let at = random.between(400, 1_000); at < FAULT_PHASE_MS; at += random.between(200, 1_200)) {
    const [lasts, roll] = [random.between(100, 700), random.next()];
    if (roll < 0.3)
      yield* random
        .pick(FAULTS)(random, nodes, at)
        .filter(({ kind }) => kind !== 'wipe');
    else {
      // A node misses some versions of an entry, and may have to take over as soon as it is back.
      yield { kind: 'crash', at, for: lasts, nodes: [random.pick(nodes)] };
      const soon = at + lasts + random.pick([-20, 0, 5, 30]);
      if (roll < 0.8) yield { kind: 'leader fails', at: soon, for: 400, with: random.pick(FAILURES) };
    }
  }
}

/** A node misses a version of the entry, and returns without a link to the leader. It proposes writes while it is still catching up. */
function* lateTakeover(
  random: SeededRandom,
  nodes: readonly NodeId[],
  counter: string,
): Generator<HistoryStep> {
  const [late, leader] = [nodes.at(-1), nodes[0]] as [NodeId, NodeId];
  const [start, back] = [random.between(700, 1_500), 2_200];
  const request = { kind: 'request', counter } as const;
  yield { kind: 'move leader', at: 500, node: leader, to: leader };
  yield { kind: 'crash', at: start, for: back - start, nodes: [late] };
  yield { kind: 'leap', at: back - 600, by: HOUR };
  for (const before of [500, 250]) yield { ...request, at: back - before, node: leader, type: 'add' };
  yield {
    kind: 'cut',
    at: back - 1,
    for: 900,
    ways: [
      [leader, late],
      [late, leader],
    ],
  };
  const ways = nodes.slice(1, -1).map((node) => [node, late] as const);
  yield { kind: 'slow link', at: back, for: 900, ways, takes: random.pick([10, 30]) };
  for (let after = 0; after < 600; after += 25) {
    if (after % 100 === 0) yield { kind: 'leap', at: back + after, by: HOUR };
    yield { ...request, at: back + after + 1, node: late, type: random.pick(['add', 'add', 'sum']) };
  }
}
