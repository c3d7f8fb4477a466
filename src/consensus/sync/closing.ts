import { ticks } from '../../base/limits.ts';
import type { ClusterTime } from '../cluster/clocks.ts';
import type { Engine } from '../engine/engine.ts';
import { type ClosedTime, currentOf, NOTHING_CLOSED } from '../register/closed-time.ts';
import type { Snapshots } from './snapshots.ts';

/** The time between attempts to move the closed time. */
const CLOSING_RETRY_TICKS = ticks(250);

/** Raises the closed time, and starts a new era after the clocks are set back (docs/internals/protocol.md, "Closed time"). */
export class Closing {
  readonly #engine: Engine;
  readonly #snapshots: Snapshots;
  readonly #clock: ClusterTime;
  #finalized = NOTHING_CLOSED;
  /** The tick from which `finalize` may be called again. */
  #resumeAt = 0;

  constructor(engine: Engine, snapshots: Snapshots, clock: ClusterTime) {
    this.#engine = engine;
    this.#snapshots = snapshots;
    this.#clock = clock;
  }

  /**
   * Raises the closed time to `time`, a Unix time in milliseconds that a synchronized clock has passed, and returns the era.
   * Other proposers are bound by it once this node has finalized.
   */
  close(time: number): ClosedTime['era'] {
    const { environment } = this.#engine;
    const { era } = currentOf(environment.closed);
    environment.raiseClosedTime({ era, time });
    return era;
  }

  /** No vote that disregards this closed time is missing from this node's commit point, or can still be chosen. */
  get finalizedTime(): number {
    const { era, time } = this.#finalized;
    return era === currentOf(this.#engine.environment.closed).era ? time : 0;
  }

  get mayFinalize(): boolean {
    return this.#engine.environment.now >= this.#resumeAt;
  }

  /** Starts to move `finalizedTime` to `time`. */
  finalize(time: number): void {
    const era = this.close(time);
    this.#resumeAt = Infinity;
    this.#snapshots.finalize(false, (failure) => {
      this.#resumeAt = failure === null ? 0 : this.#engine.environment.now + CLOSING_RETRY_TICKS;
      if (failure === null) this.#finalized = { era, time };
    });
  }

  /** A node that is behind the closed time may just be the last to follow a step forward. Only later probes can tell. */
  tick(): void {
    const { environment } = this.#engine;
    const current = currentOf(environment.closed);
    if (environment.time >= current.time || !environment.isSynchronized) return;
    if (!this.#clock.isSetBackFrom(current)) return;
    environment.raiseClosedTime({ era: current.era + 1, time: 0 });
    this.#engine.livenessChanged();
  }
}
