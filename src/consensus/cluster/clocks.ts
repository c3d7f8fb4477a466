/**
 * Cluster time: the time that windows and TTLs are measured in (docs/internals/protocol.md, "Time").
 *
 * It is this node's monotonic clock plus an offset, so a step of the local wall clock doesn't change it. Once a second the
 * node probes the other voters. As in NTP (RFC 5905, section 8), a reply bounds the peer's clock to an interval as wide as
 * the round trip, so a delay makes a sample less precise but never wrong.
 *
 * The offset moves forward only as far as a majority of the wall clocks is certainly ahead of it, and back only as far as a
 * majority is certainly behind. Every majority contains a correct clock, so a minority can't pull it away from the correct time.
 */
import { MAX_CLOCK_SKEW_MS, scaleOf } from '../../base/limits.ts';
import type { NodeId } from '../paxos/ballot.ts';
import { majority } from '../paxos/environment.ts';

/**
 * How often an unsynchronized node samples its peers' clocks. A synchronized node does so half as often. This is also
 * the longest round trip that yields a sample.
 */
export const CLOCK_PROBE_INTERVAL_MS = 500;
/** A jump of the wall clock against the monotonic clock counts as a step above this size. NTP slews far less. */
const CLOCK_STEP_MS = 100;
/** A correction of cluster time is logged above this size. */
const CLOCK_JUMP_MS = 5_000;

/** Times are whole milliseconds since the Unix epoch. */
export type ClockMessage =
  | { readonly type: 'probe'; readonly round: number }
  | {
      readonly type: 'reading';
      readonly round: number;
      readonly wall: number;
      /** The sender's cluster time, or null if it has never been synchronized. */
      readonly time: number | null;
      /** The sender may have been suspended since `time` was last confirmed, so other nodes must not adopt it. */
      readonly isSuspect: boolean;
    };

export interface ClusterClockOptions {
  /** This machine's wall clock, in whole milliseconds since the Unix epoch. */
  readonly wall: () => number;
  /** Milliseconds since an arbitrary origin. It never steps, but may stop while the machine is suspended. */
  readonly monotonic: () => number;
  /**
   * Whole milliseconds to add to `now`, so that a test can move the time. All nodes must share this function. Synchronization
   * ignores it, so a change takes effect everywhere at once.
   */
  readonly shift?: (() => number) | undefined;
  /** A wall clock that shows an earlier time has not been set, and has no say in cluster time. */
  readonly earliest: number;
  readonly self: () => NodeId;
  /** Empty while this node has no configuration. */
  readonly voters: () => readonly NodeId[];
  /** The peers with an open link. */
  readonly linked: () => ReadonlySet<NodeId>;
  readonly send: (to: NodeId, message: ClockMessage) => void;
  /** Called whenever `isSynchronized` becomes true. */
  readonly synchronized: () => void;
  /** Called whenever `hasFailed` becomes true. */
  readonly failed: (reason: string) => void;
  /** Called once each time the local wall clock departs from cluster time, with the new `wallOffset`. */
  readonly wrong: (wallOffset: number) => void;
  /** Called when cluster time has moved by more than clock skew explains, with the milliseconds that it gained. */
  readonly jumped: (by: number) => void;
}

/** Bounds on the difference between some clock and the local monotonic clock, in milliseconds. */
interface Interval {
  readonly low: number;
  readonly high: number;
}

interface ClockSample {
  readonly wall: Interval;
  readonly time: Interval | null;
  readonly isSuspect: boolean;
}

/** One probe of all voters. Only samples of the same round are compared, so they describe nearly the same moment. */
interface ProbeRound {
  readonly number: number;
  /** On the monotonic clock. */
  readonly startedAt: number;
  /** Milliseconds after which a reply is too imprecise to use. */
  readonly timeout: number;
  /** The voters that were probed, including this node if it is one. */
  readonly probed: number;
  readonly quorum: number;
  readonly ownWall: Interval;
  /** The peers' samples, shortest round trip first. */
  readonly samples: Map<NodeId, ClockSample>;
}

/** The part of the clock that the core uses. */
export type ClusterTime = Pick<
  ClusterClock,
  'now' | 'isSet' | 'isSynchronized' | 'hasFailed' | 'isSetBackFrom'
>;

const UNBOUNDED: Interval = { low: -Infinity, high: Infinity };
/** Following a step of a majority's clocks takes two rounds, so only a longer outage is reported. */
const FAILS_AFTER_ROUNDS = 2;
/** A round is replaced after two timeouts at most, so one that is twice as old has missed many ticks. */
const STALE_AFTER_TIMEOUTS = 4;

export class ClusterClock {
  readonly #options: ClusterClockOptions;
  /** Cluster time minus the monotonic clock. Null until the first synchronization. */
  #offset: number | null = null;
  #isSynchronized = false;
  /** Whether the wall clock has jumped relative to the monotonic clock since the last confirmation. */
  #isSuspect = false;
  #round: ProbeRound | null = null;
  /** The wall clock minus the monotonic clock, at the start of the last round or after the last jump. */
  #lastWall: number;
  #rounds = 0;
  /** The majority's bounds in the previous round. */
  #previous = UNBOUNDED;
  /** Consecutive rounds that probed a majority and ended without synchronization. */
  #failures = 0;
  #isWrong = false;
  /** The last round that still confirmed the time when it ended. */
  #lastConfirmed = 0;
  /** The latest argument of `isSetBackFrom`, and the last round that began before it. */
  #asked: { readonly about: object; readonly round: number } | null = null;

  constructor(options: ClusterClockOptions) {
    this.#options = options;
    this.#lastWall = options.wall() - options.monotonic();
  }

  /** Cluster time in whole milliseconds since the Unix epoch. Until `isSet`, this is the local wall clock. */
  get now(): number {
    return this.#unshifted() + (this.#options.shift?.() ?? 0);
  }

  #unshifted(): number {
    const { wall, monotonic } = this.#options;
    return this.#offset === null ? wall() : Math.floor(monotonic() + this.#offset);
  }

  /** Whether this process has ever been synchronized. That is enough for local reads, which may be stale anyway. */
  get isSet(): boolean {
    return this.#offset !== null;
  }

  /** Whether a majority has confirmed `now`. Only then may it start or end a window. */
  get isSynchronized(): boolean {
    this.#detectStep();
    return this.#isSynchronized;
  }

  /** Whether a majority is reachable but has repeatedly failed to confirm `now`, so that waiting is pointless. */
  get hasFailed(): boolean {
    return this.#failures >= FAILS_AFTER_ROUNDS;
  }

  /** Milliseconds by which the local wall clock is ahead of cluster time; negative if it is behind. */
  get wallOffset(): number {
    return this.#options.wall() - this.#unshifted();
  }

  /**
   * Whether the clocks were set back from a time that some node's clock has passed. Earlier rounds
   * may predate a step forward, so only those count that begin after the first call with this object. One of them must find
   * a majority of the wall clocks before that time. With a node down there may be no such majority, so it is also enough
   * that a majority keeps confirming `now`.
   */
  isSetBackFrom(passed: { readonly time: number }): boolean {
    const { monotonic, shift } = this.#options;
    const round = this.#round;
    if (this.#asked?.about !== passed) this.#asked = { about: passed, round: this.#rounds };
    if (this.#lastConfirmed >= this.#asked.round + FAILS_AFTER_ROUNDS) return this.now < passed.time;
    if (round === null || round.number <= this.#asked.round) return false;
    return monotonic() + this.#boundsOf(round).high + (shift?.() ?? 0) < passed.time;
  }

  /** Call this when a link opens or closes, and when the voters change. */
  peersChanged(): void {
    this.#detectStep();
    const round = this.#round;
    if (this.#reachable().length < majority(this.#options.voters().length)) {
      // The links also close if this machine was paused with all of its clocks.
      this.#desynchronize();
      this.#failures = 0;
    } else if (!this.#isSynchronized && !(round !== null && this.#mayStillSucceed(round))) this.#startRound();
  }

  /** Call this every TICK_MS. */
  tick(): void {
    this.#detectStep();
    const round = this.#round;
    if (round !== null) {
      const age = this.#options.monotonic() - round.startedAt;
      if (age < round.timeout * (this.#isSynchronized ? 2 : 1)) return;
      this.#finish(round);
    }
    this.#startRound();
  }

  receive(from: NodeId, message: ClockMessage): void {
    const { wall, monotonic, send } = this.#options;
    this.#detectStep();
    if (message.type === 'probe') {
      const time = this.isSet ? this.#unshifted() : null;
      send(from, { type: 'reading', round: message.round, wall: wall(), time, isSuspect: this.#isSuspect });
      return;
    }
    const round = this.#round;
    if (round?.number !== message.round || round.samples.has(from)) return;
    const receivedAt = monotonic();
    if (receivedAt - round.startedAt > round.timeout) return;
    const measured = (reading: number) => intervalOf(reading, round.startedAt, receivedAt);
    const time = message.time === null ? null : measured(message.time);
    round.samples.set(from, { wall: measured(message.wall), time, isSuspect: message.isSuspect });
    this.#evaluate(round);
  }

  /**
   * A step of the wall clock looks exactly like a suspend, which stops the monotonic clock. A jump of both clocks, as a
   * hypervisor or libfaketime can cause, looks exactly like a stall of this process. Only the peers can tell.
   */
  #detectStep(): void {
    const { wall, monotonic } = this.#options;
    const round = this.#round;
    const now = monotonic();
    if (
      round !== null &&
      (now < round.startedAt || now > round.startedAt + STALE_AFTER_TIMEOUTS * round.timeout)
    )
      this.#desynchronize();
    const offset = wall() - now;
    if (Math.abs(offset - this.#lastWall) <= CLOCK_STEP_MS) return;
    this.#lastWall = offset;
    this.#isSuspect = this.isSet;
    this.#desynchronize();
  }

  /** Distrusts the time until a new round, which the next tick starts, confirms it. */
  #desynchronize(): void {
    this.#isSynchronized = false;
    this.#round = null;
    this.#previous = UNBOUNDED;
  }

  /** The voters that this node has a link to, and itself if it is one. */
  #reachable(): NodeId[] {
    const { voters, self, linked } = this.#options;
    const peers = linked();
    return voters().filter((node) => node === self() || peers.has(node));
  }

  #mayStillSucceed(round: ProbeRound): boolean {
    return round.probed >= round.quorum && this.#samplesOf(round).length < round.probed;
  }

  #startRound(): void {
    const { wall, monotonic, voters, self, send } = this.#options;
    const all = voters();
    if (all.length === 0) return;
    const reachable = this.#reachable();
    const startedAt = monotonic();
    const ownWall = intervalOf(wall(), startedAt, monotonic());
    this.#previous = this.#round === null ? UNBOUNDED : this.#boundsOf(this.#round);
    this.#lastWall = middle(ownWall);
    this.#rounds += 1;
    const round: ProbeRound = {
      number: this.#rounds,
      startedAt,
      // Like the links' timeouts, it grows with the cluster, so that probes cost each node the same CPU.
      timeout: CLOCK_PROBE_INTERVAL_MS * scaleOf(all.length),
      probed: reachable.length,
      quorum: majority(all.length),
      ownWall,
      samples: new Map(),
    };
    this.#round = round;
    for (const node of reachable) if (node !== self()) send(node, { type: 'probe', round: round.number });
    this.#evaluate(round);
  }

  /** The samples of the voters. This node's own has no cluster time, since that is what is being checked. */
  #samplesOf({ samples, ownWall }: ProbeRound): ClockSample[] {
    const { voters, self } = this.#options;
    const peers = [...samples.values()];
    return voters().includes(self()) ? [...peers, { wall: ownWall, time: null, isSuspect: false }] : peers;
  }

  /** A majority of the wall clocks is at or above `low`, and a majority is at or below `high`. */
  #boundsOf(round: ProbeRound): Interval {
    return majorityBounds(this.#wallsOf(round), round.quorum);
  }

  /** The wall clocks that have been set. After a power failure, a majority can agree that it is 1970. */
  #wallsOf(round: ProbeRound): Interval[] {
    return this.#samplesOf(round)
      .map(({ wall }) => wall)
      .filter(({ high }) => round.startedAt + high >= this.#options.earliest);
  }

  #evaluate(round: ProbeRound): void {
    if (round.samples.size + 1 < round.quorum) return;
    const bounds = this.#boundsOf(round);
    if (this.#offset === null) this.#offset = this.#firstOffset(round, bounds);
    else {
      // Two rounds must agree, so that clocks that were wrong one after the other don't add up to a majority.
      const low = Math.min(bounds.low, this.#previous.low);
      const high = Math.max(bounds.high, this.#previous.high);
      const before = this.#offset;
      this.#offset = clamp(this.#offset, { low, high });
      if (Math.abs(this.#offset - before) > CLOCK_JUMP_MS) this.#options.jumped(this.#offset - before);
    }
    if (this.#offset === null) return;
    if (distance(this.#offset, bounds) > MAX_CLOCK_SKEW_MS) this.#isSynchronized = false;
    else if (this.#isConfirmed(round, this.#offset)) this.#confirm();
  }

  /**
   * A starting node prefers the time of a running one, which a majority confirmed earlier, to its own wall clock. If no
   * node has a time yet, the wall clocks of a majority must agree. Otherwise no choice is safe, and this returns null.
   */
  #firstOffset(round: ProbeRound, bounds: Interval): number | null {
    const samples = this.#samplesOf(round);
    const own = middle(round.ownWall);
    const candidates = samples.flatMap(({ time, isSuspect }) => {
      if (time === null || isSuspect) return [];
      // The middle can be off by half a round trip, which would add up as nodes adopt the time from one another.
      return [distance(own, time) <= MAX_CLOCK_SKEW_MS ? clamp(own, time) : middle(time)];
    });
    // With the ends swapped, the bounds span only the disagreement that round trips can't explain.
    const swapped = this.#wallsOf(round).map((wall) => ({ low: wall.high, high: wall.low }));
    const { low, high } = majorityBounds(swapped, round.quorum);
    if (high - low <= MAX_CLOCK_SKEW_MS) candidates.push(own);
    const offsets = candidates.map((offset) => clamp(offset, bounds));
    return offsets.find((offset) => this.#isConfirmed(round, offset)) ?? null;
  }

  /** Whether `offset` agrees with the wall clocks of a majority, or with the cluster times of a majority. */
  #isConfirmed(round: ProbeRound, offset: number): boolean {
    const isClose = (interval: Interval) => distance(offset, interval) <= MAX_CLOCK_SKEW_MS;
    const isMajority = (agrees: (sample: ClockSample) => boolean) =>
      this.#samplesOf(round).filter(agrees).length >= round.quorum;
    const sharesTime = ({ wall, time }: ClockSample) => {
      if (time !== null) return isClose(time);
      // A starting peer counts as agreeing, since it is about to adopt this node's time. But it can't rule out a suspend.
      return wall === round.ownWall || !this.#isSuspect || isClose(wall);
    };
    return isMajority(({ wall }) => isClose(wall)) || isMajority(sharesTime);
  }

  #confirm(): void {
    const { wallOffset } = this;
    const wasWrong = this.#isWrong;
    // Use hysteresis, or a clock right at the limit would be reported over and over.
    this.#isWrong = Math.abs(wallOffset) > MAX_CLOCK_SKEW_MS / (wasWrong ? 2 : 1);
    if (this.#isWrong && !wasWrong) this.#options.wrong(wallOffset);
    this.#failures = 0;
    this.#isSuspect = false;
    if (this.#isSynchronized) return;
    this.#isSynchronized = true;
    this.#options.synchronized();
  }

  /** Late replies alone don't end a synchronization, because the monotonic clock carries on without them. */
  #finish(round: ProbeRound): void {
    const isAnswered = this.#samplesOf(round).length >= round.quorum;
    if (isAnswered && this.#offset !== null && !this.#isConfirmed(round, this.#offset))
      this.#isSynchronized = false;
    if (isAnswered && this.#isSynchronized) this.#lastConfirmed = round.number;
    if (this.#isSynchronized || round.probed < round.quorum) return;
    this.#failures += 1;
    if (this.#failures !== FAILS_AFTER_ROUNDS) return;
    this.#options.failed(this.#failureOf(round));
  }

  #failureOf(round: ProbeRound): string {
    if (this.#samplesOf(round).length < round.quorum)
      return `too few nodes answered a clock probe within ${Math.round(round.timeout)} ms`;
    if (this.#wallsOf(round).length < round.quorum)
      return 'too many clocks have not been set: they show a date that is years in the past';
    return `cannot find a majority of nodes whose clocks are within ${MAX_CLOCK_SKEW_MS} ms of each other`;
  }
}

/** A clock showed `reading`, rounded down, at some moment between `from` and `to` on the local monotonic clock. */
function intervalOf(reading: number, from: number, to: number): Interval {
  return { low: reading - to, high: reading + 1 - from };
}

/** Unbounded if there are fewer than `quorum` intervals. */
function majorityBounds(intervals: readonly Interval[], quorum: number): Interval {
  const lows = intervals.map(({ low }) => low).sort((a, b) => b - a);
  const highs = intervals.map(({ high }) => high).sort((a, b) => a - b);
  return { low: lows[quorum - 1] ?? -Infinity, high: highs[quorum - 1] ?? Infinity };
}

function clamp(value: number, { low, high }: Interval): number {
  return Math.min(Math.max(value, low), high);
}

function distance(value: number, interval: Interval): number {
  return Math.abs(value - clamp(value, interval));
}

function middle({ low, high }: Interval): number {
  return (low + high) / 2;
}
