/** The core alone, with a machine that only adds, under all the faults and plans of the other simulations of increments. */
import { Core } from '../../../src/consensus/core.ts';
import { Cluster } from '../cluster.ts';
import { drawChangingPlan, drawExportingPlan, drawHandovers, drawPlan, type Plan } from '../plan.ts';
import { incrementsOn } from '../run.ts';
import type { Simulation } from '../simulation.ts';
import { rng } from '../world.ts';
import { PLAIN_MACHINE } from './machine.ts';

const DRAWS = [drawPlan, drawPlan, drawPlan, drawChangingPlan, drawExportingPlan, drawHandovers];

export const PLAIN: Simulation<Plan> = {
  ...incrementsOn(
    PLAIN_MACHINE,
    (world, options) => new Cluster(world, options, (core) => new Core({ ...core, machine: PLAIN_MACHINE })),
  ),
  draw: (seed) => rng(seed, 'kind of plan').pick(DRAWS)(seed),
};
