import { ENTRIES, LIFECYCLE, RESIZES, SCRIPTS } from './lifecycle/run.ts';
import { PLACEMENT } from './partial/placement.ts';
import { PARTIAL } from './partial/run.ts';
import { drawChangingPlan, drawExportingPlan, drawHandovers } from './plan.ts';
import { POLICIES } from './policies/run.ts';
import { BASIC } from './run.ts';
import type { Simulation } from './simulation.ts';
import { TIME } from './time.ts';

interface Listed extends Simulation {
  readonly help: string;
  readonly drawWithLostDisks?: Simulation['draw'];
}

const TABLE = {
  basic: { ...BASIC, help: 'increment and read under all kinds of faults (the default)' },
  changes: { ...BASIC, draw: drawChangingPlan, help: 'add, remove and replace nodes' },
  exports: { ...BASIC, draw: drawExportingPlan, help: 'read from snapshots of all counters' },
  handovers: { ...BASIC, draw: drawHandovers, help: 'move the leadership and stop nodes gracefully' },
  time: { ...TIME, help: 'test windows and TTLs with faulty clocks' },
  partial: { ...PARTIAL, help: 'check progress while a partial failure lasts' },
  placement: { ...PLACEMENT, help: 'check who leads at real distances, and what a handover costs' },
  lifecycle: { ...LIFECYCLE, help: 'delete, expire, purge and re-create counters' },
  entries: { ...ENTRIES, help: 'the same with keys, holds, limits and all-or-nothing requests' },
  resizes: { ...RESIZES, help: 'the same with holds that are resized' },
  scripts: { ...SCRIPTS, help: 'the same with scripts, which must also be fair under contention' },
  policies: { ...POLICIES, help: 'change plans, grant credits and bill closed periods' },
};

export type SimulationName = keyof typeof TABLE;

/** Each name is an option of `npm run sim`. */
export const SIMULATIONS: Readonly<Record<SimulationName, Listed>> = TABLE;
export const SIMULATION_NAMES = Object.keys(TABLE) as SimulationName[];
