/** Measures the round trip of a link. All times are in milliseconds. */

import { DISTANCE_NOISE_MS, MAX_DISTANCE_MS, SLOW_DELAY_FACTOR } from '../../base/limits.ts';
import { NO_PAYLOAD, type Probe } from '../cluster/messages.ts';
import type { LinkState } from '../cluster/topology.ts';

/** The padding of a link's handshake, which makes it larger than an Ethernet packet. */
export const FULL_PACKET_BYTES = 1_500;
/** One probe in this many is padded like a handshake. An idle node pads only one probe per interval, on each link in turn. */
const PROBES_PER_PADDING = 16;
export const IDLE_PADDING_INTERVAL_MS = 6_000;
/**
 * A link's delay is the tenth highest of its last 24 samples, or the lowest of its last six if that is higher. A TCP retransmission
 * raises up to four samples, so two of them rarely make a link slow.
 */
const DELAY_SAMPLES = 24;
const DELAY_RANK = 10;
const DELAY_RUN = 6;
/** The upper bound of a link's distance is the sixth highest of as many round trips. */
const DISTANCE_UPPER_RANK = 6;
/** A link's distance is the lowest that the third lowest of those round trips has been, which one jump of a clock can't lower. */
const DISTANCE_RANK = 3;
/** A link whose round trips stay longer for this long has a new route. */
const NEW_ROUTE_MS = 600_000;
/** A sample doesn't count this multiple of the CPU time that the longest turn of the event loop took at each end. */
const WORK_ALLOWANCE = 2;

const INBOX_AGE_BYTES = 2;

function payloadOf(inboxAge: number, isPadded: boolean): Buffer {
  if (inboxAge === 0 && !isPadded) return NO_PAYLOAD;
  const payload = Buffer.alloc(isPadded ? FULL_PACKET_BYTES : INBOX_AGE_BYTES);
  payload.writeUInt16BE(inboxAge);
  return payload;
}

/**
 * Each probe answers one of the peer's, as in RTCP (RFC 3550, section 6.4.1), so probes take no more frames than heartbeats.
 * They queue behind the link's other frames, and therefore measure progress rather than signs of life.
 */
export class Prober {
  /** Whether a probe has come back. */
  isProven = false;
  readonly #send: (probe: Probe) => boolean;
  /** The peer's clock minus this node's, by the unanswered probe that waited longest to be read, so that a pause shows. */
  #offset: number | null = null;
  #roundTrip = 0;
  /** The latest echo. What the peer sent in response to anything before this time has arrived. */
  confirmedAt: number;
  #peerWork = 0;
  /** Probes bypass the inbox, so the round trip doesn't include this. */
  peerInboxAge = 0;
  /** The probes since the last padded one, or since the handshake, which is padded too. */
  unpadded = 0;
  padsNext = false;
  #sentState: LinkState | null = null;

  /** `send` returns false if it drops the probe. */
  constructor(now: number, send: (probe: Probe) => boolean) {
    this.confirmedAt = now;
    this.#send = send;
  }

  send(now: number, work: number, inboxAge: number, state: LinkState): void {
    this.unpadded = this.padsNext ? 0 : this.unpadded + 1;
    const isSent = this.#send({
      type: 'linkProbe',
      sentAt: now,
      echo: this.#offset === null ? null : Math.min(now + this.#offset, Number.MAX_SAFE_INTEGER),
      work,
      state: state === this.#sentState ? null : state,
      payload: payloadOf(inboxAge, this.padsNext),
    });
    this.padsNext = false;
    this.#offset = null;
    if (isSent) this.#sentState = state;
  }

  receive(now: number, { sentAt, echo, work, payload }: Probe): void {
    this.#offset = Math.min(this.#offset ?? Infinity, sentAt - now);
    this.#peerWork = work;
    this.peerInboxAge = payload.length < INBOX_AGE_BYTES ? 0 : payload.readUInt16BE();
    if (echo === null) return;
    this.isProven = true;
    this.confirmedAt = Math.min(now, echo);
    this.#roundTrip = now - this.confirmedAt;
  }

  /** The most CPU time that the peer has lately spent between two ticks. */
  get peerWork(): number {
    return this.#peerWork;
  }

  get roundTrip(): number {
    return this.#roundTrip;
  }

  /** The latest round trip, or more if the next echo is overdue. That can take an `interval` at each end. */
  lag(now: number, interval: number): number {
    return Math.max(this.#roundTrip, now - this.confirmedAt - 2 * interval);
  }

  /** The part of the lag that work at either end doesn't explain. A busy leader's successor would be just as busy. */
  delay(now: number, interval: number, work: number): number {
    return Math.max(0, this.lag(now, interval) - WORK_ALLOWANCE * (work + this.#peerWork));
  }
}

/**
 * For how long all links are padded after a demand, if probes are `interval` apart. Reviews are a little further apart than that,
 * so a single cycle could end before each link is due.
 */
export function paddingPeriod(interval: number): number {
  return 2 * PROBES_PER_PADDING * interval;
}

/**
 * Chooses the probes to pad, without which a link would look healthy on a path that drops full-size packets. Padding is most of
 * what an idle node would send, so it tests just one link at a time. A faulty interface fails that test, and a lost link has all
 * others tested.
 */
export class Padding {
  #demandedAt = -Infinity;
  #paddedAt = 0;

  /** Call this when a link is in use or is lost. */
  demand(now: number): void {
    this.#demandedAt = now;
  }

  /** Call this every `interval`, before the probers of the direct links send. */
  review(now: number, interval: number, probers: readonly Prober[]): void {
    let due = probers.filter(({ unpadded }) => unpadded + 1 >= PROBES_PER_PADDING);
    if (now - this.#demandedAt > paddingPeriod(interval)) {
      if (now - this.#paddedAt < IDLE_PADDING_INTERVAL_MS) return;
      due = due.sort((a, b) => b.unpadded - a.unpadded).slice(0, 1);
    }
    for (const prober of due) prober.padsNext = true;
    if (due.length > 0) this.#paddedAt = now;
  }
}

/** How far away a peer is: the lowest round trip of its link, like BBR's RTprop (Cardwell et al., ACM Queue 14(5), 2016). */
export class Distance {
  /** Null until there are enough samples. */
  lowest: number | null = null;
  /** Like `lowest` on a steady link, and more if jitter or queuing leaves it in doubt. */
  highest = MAX_DISTANCE_MS;
  readonly #samples: number[] = [];
  #period: { readonly endsAt: number; lowestDelay: number } | null = null;

  /** The part of a round trip that the distance explains. Only the rest can make a link slow. */
  get allowance(): number {
    return Math.min(
      MAX_DISTANCE_MS,
      SLOW_DELAY_FACTOR * (this.lowest ?? Math.min(...this.#samples, Infinity)),
    );
  }

  /** `delay` is the round trip without the work at either end, so that a node that stays busy doesn't drift away. */
  add(now: number, roundTrip: number, delay: number): void {
    if (this.#samples.push(roundTrip) > DELAY_SAMPLES) this.#samples.shift();
    const sorted = this.#samples.toSorted((a, b) => a - b);
    if (sorted.length < DISTANCE_RANK) return;
    this.#period ??= { endsAt: now + NEW_ROUTE_MS, lowestDelay: Infinity };
    this.#period.lowestDelay = Math.min(this.#period.lowestDelay, delay);
    this.lowest = Math.min(this.lowest ?? Infinity, sorted[DISTANCE_RANK - 1] as number);
    if (now >= this.#period.endsAt) {
      this.lowest = Math.max(this.lowest, this.#period.lowestDelay);
      this.#period = null;
    }
    this.highest = Math.max(
      this.lowest,
      (sorted.at(-DISTANCE_UPPER_RANK) ?? MAX_DISTANCE_MS) - DISTANCE_NOISE_MS,
    );
  }
}

/** The recent delays to one peer. They outlive the connection, so that a link that flaps counts as slow. */
export class DelayHistory {
  readonly #samples: number[] = [];
  /** How many of them are from the current connection, so that a link that comes back slow isn't taken for fast at first. */
  #current = 0;

  reopened(): void {
    this.#current = 0;
  }

  /** Counts the lost link as a delay of `heartbeatTimeout` milliseconds. */
  flapped(heartbeatTimeout: number): void {
    for (let count = 0; count < DELAY_RANK; count += 1) this.add(heartbeatTimeout);
  }

  /** Returns the delay, rounded down to two significant bits and to 8 ms, so that it rarely changes. */
  add(sample: number): number {
    if (this.#samples.push(sample) > DELAY_SAMPLES) this.#samples.shift();
    this.#current = Math.min(DELAY_RUN, this.#current + 1);
    const lasting = Math.min(...this.#samples.slice(-this.#current));
    const recurring = this.#samples.toSorted((a, b) => b - a)[DELAY_RANK - 1] ?? 0;
    const delay = Math.max(lasting, recurring);
    const step = Math.max(8, 2 ** (Math.floor(Math.log2(delay)) - 1));
    return step * Math.floor(delay / step);
  }
}
