/**
 * How much space operations with a key may take in a state. A counter has one vote in flight at a time, so these budgets decide how
 * many calls a hot counter commits per round trip (docs/internals/state-machine.md, "Hot counters").
 */
import { type ClusterVersion, VERSION_2_1 } from '../../consensus/register/version.ts';

/** All sizes are in bytes. */
export interface Budgets {
  /** A proposer stops applying a batch's operations with a key once their verdicts take this much. */
  readonly batchVerdicts: number;
  /** Beyond this, a state drops the verdicts of its oldest batches. */
  readonly verdicts: number;
  /** Once the recent entries take this much, operations that write an entry wait for an eviction. */
  readonly recentEntries: number;
}

/** The budgets only help together: whichever is the smallest limits the vote. */
function scaledBy(factor: number): Budgets {
  return { batchVerdicts: 3_000 * factor, verdicts: 8_000 * factor, recentEntries: 11_600 * factor };
}

export const BUDGETS = scaledBy(4);
const BUDGETS_OF_2_0 = scaledBy(1);

export function budgetsAt(version: ClusterVersion): Budgets {
  return version >= VERSION_2_1 ? BUDGETS : BUDGETS_OF_2_0;
}
