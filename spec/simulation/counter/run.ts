/** Increments and reads on Quorate's own state machine. In half of the runs, some increments are operations with a bound. */
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import { drawChangingPlan, drawExportingPlan, drawHandovers, drawRepairingPlan } from '../plan.ts';
import { incrementsOn } from '../run.ts';
import { CounterCluster } from './cluster.ts';

export const BASIC = incrementsOn(COUNTER_MACHINE, (world, options) => new CounterCluster(world, options));
export const CHANGES = { ...BASIC, draw: drawChangingPlan };
export const REPAIR = { ...BASIC, draw: drawRepairingPlan };
export const EXPORTS = { ...BASIC, draw: drawExportingPlan };
export const HANDOVERS = { ...BASIC, draw: drawHandovers };

export const { run } = BASIC;
