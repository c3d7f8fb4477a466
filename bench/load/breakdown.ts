/** Breaks an increment's latency down along its critical path. Concurrent work on other nodes is ignored. */
import type { Line } from '../../spec/trace/line.ts';

/** The fields of a trace event that the breakdown needs. */
export interface TimedEvent {
  /** Milliseconds, from `monotonicMs`. */
  readonly time: number;
  readonly node: string;
  readonly event: Line['event'];
  /** `ballot/slot#digest`. */
  readonly vote?: string | null | undefined;
  /** The nodes whose votes formed the quorum, in the order in which the leader received them. */
  readonly accepted?: readonly string[] | undefined;
}

/** All values are in milliseconds. All except `quorum` add up to the total latency. */
export interface Breakdown {
  /** From the client's send until a node starts processing: HTTP, plus waiting for the event loop. */
  readonly queue: number;
  /** Between nodes: to the leader, on to the voter that completed the quorum, and back. */
  readonly network: number;
  /** That voter's disk flush. */
  readonly flush: number;
  /** From the moment the value is chosen until the client has the response. */
  readonly answer: number;
  /** The part of the total between the first durable vote and the one that completed the quorum. */
  readonly quorum: number;
}

export interface Exchange {
  readonly sent: number;
  readonly answered: number;
}

/**
 * Returns the breakdown of each increment, or null if some of its events are missing. The increments must not overlap,
 * and `events` must be in chronological order.
 */
export function breakdowns(
  events: readonly TimedEvent[],
  exchanges: readonly Exchange[],
): (Breakdown | null)[] {
  let next = 0;
  const before = (time: number) => {
    while (next < events.length && (events[next]?.time ?? time) < time) next += 1;
    return next;
  };
  return exchanges.map(({ sent, answered }) =>
    breakdownOf(events.slice(before(sent), before(answered)), { sent, answered }),
  );
}

/** `events` are those that occurred while the increment was in flight, in chronological order. */
function breakdownOf(events: readonly TimedEvent[], { sent, answered }: Exchange): Breakdown | null {
  const of = (event: TimedEvent['event']) => events.filter((one) => one.event === event);
  const [chosen] = of('chosen');
  const [sealed] = of('sealed');
  if (chosen === undefined || sealed === undefined) return null;
  const vote = slotOf(chosen);
  const ofVote = (event: TimedEvent['event']) => of(event).filter((one) => slotOf(one) === vote);
  const accept = ofVote('accept')[0];
  const votes = ofVote('accepted');
  const deciding = votes.find(({ node }) => node === chosen.accepted?.at(-1));
  const writing = ofVote('writing').find(({ node }) => node === deciding?.node);
  if (accept === undefined || deciding === undefined || writing === undefined) return null;
  const isOwn = deciding.node === chosen.node;
  const written = writing.time - accept.time;
  const replied = chosen.time - deciding.time;
  return {
    queue: sealed.time - sent + (isOwn ? written + replied : 0),
    network: accept.time - sealed.time + (isOwn ? 0 : written + replied),
    flush: deciding.time - writing.time,
    answer: answered - chosen.time,
    quorum: deciding.time - (votes[0]?.time ?? deciding.time),
  };
}

/** The interquartile means, ranked by total latency. Unlike medians, they still add up to the total. */
export function typical(all: readonly Breakdown[]): Breakdown {
  const whole = ({ queue, network, flush, answer }: Breakdown) => queue + network + flush + answer;
  const sorted = [...all].sort((a, b) => whole(a) - whole(b));
  const middle = sorted.slice(Math.floor(all.length / 4), Math.ceil((all.length * 3) / 4));
  const mean = (of: (one: Breakdown) => number) =>
    middle.reduce((sum, one) => sum + of(one), 0) / middle.length;
  return {
    queue: mean((one) => one.queue),
    network: mean((one) => one.network),
    flush: mean((one) => one.flush),
    answer: mean((one) => one.answer),
    quorum: mean((one) => one.quorum),
  };
}

/** Ballot and slot identify a vote. */
function slotOf({ vote }: TimedEvent): string | undefined {
  return vote?.split('#')[0];
}
