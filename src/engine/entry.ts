import type { Counter, Durable } from '../counter/counter.ts';

/** A cached counter and its bookkeeping. Each group of fields is maintained by the class named above it. */
export interface Entry {
  readonly name: string;
  readonly counter: Counter;

  // Cache
  /** Whether a peer's message or a read round has confirmed the counter since it was loaded. */
  isConfirmed: boolean;
  /** Whether the counter has been used since `evict` last examined it. */
  isHot: boolean;
  /** Whether the counter has queued inputs, or was busy at the end of its last turn. */
  isInFlight: boolean;

  // Engine
  /** Whether the counter has received input in the current turn. */
  isTouched: boolean;
  /** The number of its inputs in the inbox. */
  queued: number;
  /** Whether one of those inputs is a liveness change. */
  isLivenessQueued: boolean;

  // Alarms
  alarmAt: number | null;

  // GroupCommit
  /** What would survive a crash. Local reads return its chosen vote, and read rounds report its vote. */
  durable: Durable;
  /** What was last handed to the store. `change` is the change number of its chosen vote. */
  written: Durable;
  change: number;
  /** Whether there are changes to hand to the store: `now` if something is waiting for them, otherwise `later`. */
  unwritten: 'nothing' | 'later' | 'now';
  recordsAreUnwritten: boolean;
  registerIsUnwritten: boolean;
  /** Whether the store is writing changes that aren't durable yet. */
  isFlushing: boolean;
  /** The last tick in which this counter needed an immediate flush. */
  urgentAt: number;
}
