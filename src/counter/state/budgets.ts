/**
 * How much space operations with a key may take in a state. A counter has one vote in flight at a time, so these budgets decide how
 * many calls a hot counter commits per round trip (docs/internals/state-machine.md, "Hot counters").
 */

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
export const BUDGETS: Budgets = { batchVerdicts: 12_000, verdicts: 32_000, recentEntries: 46_400 };
