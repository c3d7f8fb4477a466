import type { NodeId } from '../../src/paxos/ballot.ts';
import type { SeededRandom } from '../history/random.ts';
import { drawChanges } from './changes.ts';
import { drawRemovedOrigins, drawRivals, drawUninformed } from './changing-moods.ts';
import type { ClusterOptions } from './cluster.ts';
import { drawAmbushes, drawLostDisks, drawRecoveries, drawSlowPromises } from './moods.ts';
import {
  drawComebacks,
  drawLeftBehind,
  drawRestartedLearners,
  drawRestartedReaders,
} from './reading-moods.ts';
import type { Step } from './steps.ts';
import { drawSwarm } from './swarm.ts';
import { type Climate, die } from './world.ts';

/** Describes one run. `seed` decides the random numbers of the network, the disks and the loops. */
export interface Plan extends Omit<ClusterOptions, 'late'> {
  readonly seed: number;
  readonly nodes: readonly NodeId[];
  /** Machines that can become nodes of the cluster. */
  readonly spares?: readonly NodeId[];
  /** The nodes have only the addresses of each other at first, as after POST /config. */
  readonly areStrangers?: boolean;
  readonly counters: readonly string[];
  /** Some of the increments have a bound. */
  readonly areBounded?: boolean;
  readonly climate: Climate;
  readonly steps: readonly Step[];
}

/** Milliseconds of virtual time that a run has for its faults. */
export const FAULTS_FOR = 6_000;

/** The part of a plan that a mood draws: the world, and its steps. */
export type Drawn = Pick<
  Plan,
  'nodes' | 'spares' | 'areStrangers' | 'counters' | 'climate' | 'steps' | 'minority'
>;

/** Many runs are a swarm of random faults. The others aim at known weak spots. */
const MOODS = [
  ...[drawSwarm, drawSwarm, drawSwarm, drawSwarm, drawRestartedLearners, drawAmbushes, drawAmbushes],
  ...[drawSlowPromises, drawRecoveries, drawComebacks, drawLeftBehind, drawRestartedReaders, drawLostDisks],
];

const CHANGING_MOODS = [
  ...[drawChanges, drawChanges, drawChanges, drawChanges],
  ...[drawUninformed, drawRivals, drawRemovedOrigins],
];

export function drawPlan(seed: number): Plan {
  const random = die(seed, 'plan');
  return planOf(seed, random, random.pick(MOODS)(random));
}

/** A run in which nodes are added, removed and replaced. */
export function drawChangingPlan(seed: number): Plan {
  const random = die(seed, 'changes');
  return planOf(seed, random, random.pick(CHANGING_MOODS)(random));
}

function planOf(seed: number, random: SeededRandom, drawn: Drawn): Plan {
  return {
    seed,
    hotCounters: random.pick([0, 1, 1_000]),
    ...drawn,
    areBounded: random.chance(0.5),
    pageSize: random.pick([1, 2, 1_000]),
    steps: drawn.steps.filter(({ at }) => at < FAULTS_FOR).sort((a, b) => a.at - b.at),
  };
}
