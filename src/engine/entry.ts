import type { Counter, Durable } from '../counter/counter.ts';

/** A counter in memory. Each group of fields belongs to one file. */
export interface Entry {
  readonly name: string;
  readonly counter: Counter;

  // counters.ts
  /** Whether this node has heard of the counter since it was loaded. */
  isConfirmed: boolean;
  /** Whether the counter was used since `evict` last looked at it. */
  isHot: boolean;
  /** Whether the counter has queued inputs, or was busy at the end of its last turn. */
  isInFlight: boolean;

  // turns.ts
  /** Whether the counter takes part in the current turn. */
  isTouched: boolean;
  /** How many of its inputs are in the inbox. */
  queued: number;
  /** Whether one of them is a change of liveness. */
  isLivenessQueued: boolean;

  // alarms.ts
  alarmAt: number | null;

  // flushes.ts: how far the store is behind the counter
  /** The durable part. `value` shows its chosen vote, and a read round gets its vote. */
  durable: Durable;
  /** The part that the store got last, and the number of that change of the chosen vote. */
  written: Durable;
  change: number;
  /** Whether there are changes that the store has not got. `later` if nothing waits for them. */
  unwritten: 'nothing' | 'later' | 'now';
  recordsAreUnwritten: boolean;
  registerIsUnwritten: boolean;
  /** The store has got changes that are not durable yet. */
  isFlushing: boolean;
  /** The last tick in which something waited for a change of this counter. */
  urgentAt: number;
}
