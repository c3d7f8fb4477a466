/**
 * The closed time (docs/internals/protocol.md, "Closed time"; compare CockroachDB's closed timestamps, Taft et al., 2020, section 3.5).
 * A purged counter, and anything that was reported as final, has ended by some node's clock, and the closed time makes it end for all clocks.
 *
 * One number that only rises would end every new TTL at once after the clocks are set back. So that starts a new era, and
 * a state is subject only to the closed times of its own era and later ones.
 */

export interface ClosedTime {
  readonly era: number;
  /** Unix time in milliseconds. */
  readonly time: number;
}

/**
 * In ascending order of era and descending order of time. An earlier era is listed only until the time has caught up with it
 * again, so there is normally just one.
 */
export type ClosedTimes = readonly ClosedTime[];

export const NOTHING_CLOSED: ClosedTime = { era: 0, time: 0 };

/** The current era, and the time before which no proposer applies anything that depends on it. */
export function currentOf(closed: ClosedTimes): ClosedTime {
  return closed.at(-1) ?? NOTHING_CLOSED;
}

/** The closed time for a state that was last written in `era`. */
export function closedFor(closed: ClosedTimes, era: number): number {
  for (const one of closed) if (one.era >= era) return one.time;
  return 0;
}

/** Returns `closed` itself if `added` adds nothing. */
export function withClosedTime(closed: ClosedTimes, added: ClosedTime): ClosedTimes {
  if (added.era <= currentOf(closed).era && added.time <= closedFor(closed, added.era)) return closed;
  return [
    ...closed.filter(({ era, time }) => era < added.era && time > added.time),
    added,
    ...closed.filter(({ era }) => era > added.era),
  ];
}
