import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { SeededRandom } from '../../testbed/random.ts';
import { drawChanges } from './changes.ts';
import type { ClusterOptions } from './cluster.ts';
import { drawDamage } from './damage.ts';
import { drawLaggingVoters, drawRemovedOrigins, drawRivals } from './membership-profiles.ts';
import { drawFailpoints, drawLostDisks, drawRecoveries, drawSlowPromises } from './profiles.ts';
import {
  drawAbandonedVotes,
  drawReconnects,
  drawRestartedLearners,
  drawRestartedReaders,
} from './read-profiles.ts';
import type { AnyPlan } from './simulation.ts';
import type { Step } from './steps.ts';
import { drawSwarm } from './swarm.ts';
import {
  drawCompetingLeaders,
  drawInterruptedRecoveries,
  drawLaggingNodes,
  drawPartialPartitions,
} from './term-profiles.ts';
import { type FaultRates, rng } from './world.ts';

/** Describes one run. */
export interface Plan extends AnyPlan, Omit<ClusterOptions, 'late'> {
  readonly nodes: readonly NodeId[];
  /** Machines that can be added to the cluster. */
  readonly spares?: readonly NodeId[];
  /** Whether nodes initially know each other only by address, as after POST /config. */
  readonly knowsOnlyAddresses?: boolean;
  readonly counters: readonly string[];
  /** Whether some increments have a bound, if the state machine has bounds. */
  readonly areBounded?: boolean;
  readonly faultRates: FaultRates;
  readonly steps: readonly Step[];
}

/** How long faults are injected, in virtual milliseconds. */
export const FAULT_PHASE_MS = 6_000;

/** The part of a plan that a profile generates: the cluster and its steps. */
export type Drawn = Pick<
  Plan,
  'nodes' | 'spares' | 'knowsOnlyAddresses' | 'counters' | 'faultRates' | 'steps' | 'minority'
>;

/** The swarm profile injects random faults. The others target known weak spots. */
const PROFILES = [
  ...[drawSwarm, drawSwarm, drawSwarm, drawSwarm, drawRestartedLearners, drawFailpoints, drawFailpoints],
  ...[
    drawSlowPromises,
    drawRecoveries,
    drawReconnects,
    drawAbandonedVotes,
    drawRestartedReaders,
    drawLostDisks,
  ],
  ...[drawCompetingLeaders, drawLaggingNodes, drawPartialPartitions, drawInterruptedRecoveries],
];

const MEMBERSHIP_PROFILES = [
  ...[drawChanges, drawChanges, drawChanges, drawChanges],
  ...[drawLaggingVoters, drawRivals, drawRemovedOrigins],
];

export function drawPlan(seed: number): Plan {
  const random = rng(seed, 'plan');
  return planOf(seed, random, random.pick(PROFILES));
}

/** A run in which nodes are added, removed and replaced. */
export function drawChangingPlan(seed: number): Plan {
  const random = rng(seed, 'changes');
  return planOf(seed, random, random.pick(MEMBERSHIP_PROFILES));
}

/** A run in which nodes find damage, and are replaced without an operator. */
export function drawRepairingPlan(seed: number): Plan {
  return planOf(seed, rng(seed, 'repair'), drawDamage);
}

/** A run in which reads take a snapshot of all counters. */
export function drawExportingPlan(seed: number): Plan {
  const plan = { ...drawPlan(seed), readsPages: true };
  // Every third run also changes the membership.
  return seed % 3 === 0 ? { ...plan, ...drawChanges(rng(seed, 'changes')) } : plan;
}

/** A run in which operators also move the leadership, and stop nodes gracefully. */
export function drawHandovers(seed: number): Plan {
  const plan = seed % 3 === 0 ? drawChangingPlan(seed) : drawPlan(seed);
  const [random, steps] = [rng(seed, 'handovers'), [...plan.steps]];
  for (let at = random.between(0, 500); at < FAULT_PHASE_MS; at += random.between(0, 600)) {
    const [node, to] = [random.pick(plan.nodes), random.pick(plan.nodes)];
    if (random.chance(0.8)) steps.push({ kind: 'move leader', at, node, to: random.chance(0.8) ? to : null });
    else steps.push({ kind: 'restart', at, node, for: random.between(10, 400) });
  }
  return { ...plan, steps: steps.sort((a, b) => a.at - b.at) };
}

function planOf(seed: number, random: SeededRandom, profile: (random: SeededRandom) => Drawn): Plan {
  const drawn = profile(random);
  return {
    seed,
    profile: profile.name,
    ...drawn,
    areBounded: random.chance(0.5),
    pageSize: random.pick([1, 2, 1_000]),
    steps: drawn.steps.filter(({ at }) => at < FAULT_PHASE_MS).sort((a, b) => a.at - b.at),
  };
}
