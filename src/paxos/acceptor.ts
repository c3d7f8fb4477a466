import { type Ballot, compareBallots, compareVotes, type Vote } from './ballot.ts';

export type AcceptorInput<S> =
  | { readonly type: 'prepare'; readonly ballot: Ballot }
  | { readonly type: 'accept'; readonly vote: Vote<S> };

/**
 * The result of handling one message. `promised` and `accepted` must be durable before the reply is sent. A
 * `duplicate` message gets the same reply again, and a `rejected` one gets a nack.
 */
export type AcceptorVerdict = 'promised' | 'accepted' | 'duplicate' | 'rejected';

/** The acceptor (Lamport, Paxos Made Simple, sections 2.2 and 2.5). It keeps only its highest vote. */
export class Acceptor<S> {
  promise: Ballot | null;
  vote: Vote<S> | null;

  constructor(promise: Ballot | null, vote: Vote<S> | null) {
    this.promise = promise;
    this.vote = vote;
  }

  step(input: AcceptorInput<S>): AcceptorVerdict {
    return input.type === 'prepare' ? this.#prepare(input.ballot) : this.#accept(input.vote);
  }

  #prepare(ballot: Ballot): AcceptorVerdict {
    const order = compareBallots(this.promise, ballot);
    if (order > 0) return 'rejected';
    if (order === 0) return 'duplicate';
    this.promise = ballot;
    return 'promised';
  }

  #accept(vote: Vote<S>): AcceptorVerdict {
    if (compareBallots(this.promise, vote.ballot) > 0) return 'rejected';
    const order = compareVotes(this.vote, vote);
    if (order > 0) return 'rejected';
    if (order === 0) return 'duplicate';
    this.promise = vote.ballot;
    this.vote = vote;
    return 'accepted';
  }
}
