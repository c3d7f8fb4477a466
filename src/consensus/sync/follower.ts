import type { Advance } from '../cluster/messages.ts';
import type { Engine } from '../engine/engine.ts';
import type { LoadedCounter } from '../engine/loaded-counters.ts';
import { type Ballot, compareBallots, compareVotes, type Vote } from '../paxos/ballot.ts';
import { upperBound } from '../register/name-order.ts';
import type { State } from '../register/state.ts';
import { MAX_OPEN_SLOTS } from './term.ts';

interface ReceivedVote {
  readonly loaded: LoadedCounter;
  readonly vote: Vote<State>;
}

/** The slots above `from`, up to and including `to`, whose chosen votes this node has all learned. */
interface Learned {
  readonly ballot: Ballot;
  from: number;
  to: number;
}

/**
 * Follows the leader's commit point (docs/internals/protocol.md, "Commit points"). The commit point passes an advance only once all
 * of its votes are learned. A node that has missed an earlier advance catches up, and retains the later ones meanwhile.
 */
export class Follower {
  readonly #engine: Engine;
  /** The term ballot of the votes in `#received`. */
  #ballot: Ballot | null = null;
  /** The votes that the leader has sent and no advance has covered yet, in slot order, whether they were accepted or not. */
  #received: ReceivedVote[] = [];
  /** The latest run of consecutive advances that the commit point hasn't reached. */
  #retained: Learned | null = null;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Whether advances alone can't bring this node up to date. */
  get hasGap(): boolean {
    return this.#retained !== null;
  }

  /** Keeps a vote in a term ballot, so that an advance needs to name only its slot. */
  received(loaded: LoadedCounter, vote: Vote<State>): void {
    const order = compareBallots(vote.ballot, this.#ballot);
    if (order < 0) return;
    // Forgetting the previous term's votes could otherwise drop this very counter from memory.
    loaded.pins += 1;
    if (order > 0) this.#forget(Infinity);
    this.#ballot = vote.ballot;
    const received = this.#received;
    // Only a retransmission arrives out of order.
    const isLatest = (received.at(-1)?.vote.slot ?? 0) < vote.slot;
    const at = isLatest ? received.length : this.#countUpTo(vote.slot);
    if (received.length >= MAX_OPEN_SLOTS || (at > 0 && received[at - 1]?.vote.slot === vote.slot))
      loaded.pins -= 1;
    else if (isLatest) received.push({ loaded, vote });
    else received.splice(at, 0, { loaded, vote });
  }

  advance({ ballot, from, to, asSent, votes, entries }: Advance): void {
    const engine = this.#engine;
    if (ballot.epoch > engine.environment.epoch || !engine.environment.isVoter) return;
    engine.shared.see(ballot);
    for (const entry of entries) engine.entries.learn(entry);
    for (const { counter, vote } of votes) engine.learn(engine.load(counter), vote);
    const isSameTerm = compareBallots(ballot, this.#ballot) === 0;
    let isComplete = true;
    for (const range of asSent) {
      const received = isSameTerm
        ? this.#received.slice(this.#countUpTo(range.from), this.#countUpTo(range.to))
        : [];
      for (const { loaded, vote } of received) engine.learn(loaded, vote);
      isComplete &&= received.length === range.to - range.from;
    }
    if (isSameTerm) this.#forget(to);
    if (isComplete) this.#retain({ ballot, from, to });
    this.follow();
  }

  /** Moves the commit point over the retained advances if it has reached their start. */
  follow(): void {
    const { shared } = this.#engine;
    if (this.#retained === null) return;
    const { ballot, from, to } = this.#retained;
    if (compareVotes(shared.commitPoint, { ballot, slot: from }) < 0) return;
    this.#retained = null;
    shared.commit({ ballot, slot: to });
    this.#engine.tracing?.committed('advance');
  }

  /** Forgets the votes that no advance will cover anymore. */
  tick(): void {
    const { commitPoint, leader } = this.#engine.shared;
    if (this.#received.length === 0) return;
    if (compareBallots(leader, this.#ballot) !== 0) this.#forget(Infinity);
    else if (commitPoint !== null && compareBallots(commitPoint.ballot, leader) === 0)
      this.#forget(commitPoint.slot);
  }

  #retain(learned: Learned): void {
    const retained = this.#retained;
    const order = compareBallots(learned.ballot, retained?.ballot ?? null);
    if (retained === null || order > 0 || (order === 0 && learned.from > retained.to))
      this.#retained = learned;
    else if (order === 0 && learned.to >= retained.from) {
      retained.from = Math.min(retained.from, learned.from);
      retained.to = Math.max(retained.to, learned.to);
    }
  }

  #countUpTo(slot: number): number {
    return upperBound(this.#received, slot, ({ vote }) => vote.slot - slot);
  }

  #forget(upTo: number): void {
    const count = this.#countUpTo(upTo);
    for (const { loaded } of this.#received.slice(0, count)) this.#engine.counters.unpin(loaded);
    this.#received = this.#received.slice(count);
  }
}
