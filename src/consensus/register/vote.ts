/** Votes on a counter. A state is encoded once, by its proposer, and decoded only on the nodes that look at it. */
import type { ByteReader } from '../../base/bytes.ts';
import { type CounterState, type CounterTypes, withEntries, zero } from '../../counter/state/state.ts';
import {
  buildState,
  decodeEntries,
  decodeState,
  dueTimeOf,
  encodeState,
  hasRecentEntries,
  skipState,
} from '../../counter/state/state-format.ts';
import type { Ballot, Vote, VoteId } from '../paxos/ballot.ts';
import type { Register } from '../paxos/message.ts';
import { NO_ENTRIES, type RecentEntries, stamped } from './recent-entries.ts';

/** `state` is a getter, so spreading a vote loses it. Use `withId` instead. */
class EncodedVote implements Vote<CounterState> {
  readonly ballot: Ballot;
  readonly slot: number;
  /** The state's bytes, as a Latin-1 string. It is public so that a deep comparison of votes covers their states. */
  readonly encoded: string;
  /** The state, another vote that has the same state, or null if it isn't decoded yet. */
  #source: CounterState | EncodedVote | null;
  /** The offset of the entries in `encoded`, or 0 if it isn't known. */
  readonly #entriesAt: number;

  constructor(
    ballot: Ballot,
    slot: number,
    encoded: string,
    source: CounterState | EncodedVote | null,
    entriesAt = 0,
  ) {
    this.#entriesAt = entriesAt;
    this.ballot = ballot;
    this.slot = slot;
    this.encoded = encoded;
    this.#source = source;
  }

  get state(): CounterState {
    this.#source ??= decodeState(this.encoded);
    return this.#source instanceof EncodedVote ? this.#source.state : this.#source;
  }

  get entries(): RecentEntries {
    const isApart = this.#source === null && this.#entriesAt > 0;
    return isApart ? decodeEntries(this.encoded, this.#entriesAt) : this.state.entries;
  }

  withId({ ballot, slot }: VoteId): EncodedVote {
    return new EncodedVote(ballot, slot, this.encoded, this.#source ?? this);
  }
}

const ENCODED_ZERO = encodeState(zero);

/** Stamps the state's new entries with the vote's ID, and encodes it right away, since every new vote is stored. */
export function counterVote(ballot: Ballot, slot: number, built: CounterState): Vote<CounterState> {
  const state =
    built.entries === NO_ENTRIES ? built : withEntries(built, stamped(built.entries, ballot, slot));
  return new EncodedVote(ballot, slot, state === zero ? ENCODED_ZERO : encodeState(state), state);
}

/** The state of `vote` under another ID. It is neither decoded nor encoded again. */
export function withId(vote: Vote<CounterState>, id: VoteId): Vote<CounterState> {
  return vote instanceof EncodedVote ? vote.withId(id) : counterVote(id.ballot, id.slot, vote.state);
}

/** The bytes of the vote's state, as a Latin-1 string. */
export function encodedState(vote: Vote<CounterState>): string {
  return vote instanceof EncodedVote ? vote.encoded : encodeState(vote.state);
}

/** Whether the vote's state has recent entries. This doesn't decode it. */
export function hasEntries(vote: Vote<CounterState>): boolean {
  return hasRecentEntries(encodedState(vote));
}

/** The entries in the vote's state. That is all that a follower needs of it, so the rest isn't decoded. */
export function entriesOf(vote: Vote<CounterState>): RecentEntries {
  return vote instanceof EncodedVote ? vote.entries : vote.state.entries;
}

/** The approximate number of bytes that the vote takes in a message. */
export function sizeOf(vote: Vote<CounterState>): number {
  return encodedState(vote).length + 16;
}

/** Reads a state as the vote with this ID. Throws a MalformedError now, so that `state` never throws later. */
export function readVote(from: ByteReader, ballot: Ballot, slot: number): Vote<CounterState> {
  const start = from.position;
  const entriesAt = skipState(from);
  return new EncodedVote(ballot, slot, from.last(from.position - start), null, entriesAt);
}

/** Like `readVote`, for a state that is about to be used. Decoding it validates it too. */
export function readDecodedVote(from: ByteReader, ballot: Ballot, slot: number): Vote<CounterState> {
  const start = from.position;
  const state = buildState(from);
  return new EncodedVote(ballot, slot, from.last(from.position - start), state);
}

/** Like `readVote`, for a state that this node has encoded or validated before, and that ends at the position `end`. */
export function readValidVote(
  from: ByteReader,
  ballot: Ballot,
  slot: number,
  end: number,
): Vote<CounterState> {
  return new EncodedVote(ballot, slot, from.characters(end - from.position, 'state'), null);
}

/** The Unix time in milliseconds from which a record is a candidate for purging, or null if it never is. */
export function dueAt({ chosen }: Register<CounterTypes>): number | null {
  return chosen === null ? 0 : dueTimeOf(encodedState(chosen));
}
