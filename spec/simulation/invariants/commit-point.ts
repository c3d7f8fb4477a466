import {
  compareVotes,
  higherVote,
  type NodeId,
  type Vote,
  type VoteId,
} from '../../../src/consensus/paxos/ballot.ts';
import type { State } from '../../../src/consensus/register/state.ts';
import type { StateFormat } from '../../../src/consensus/register/vote.ts';
import { describeVote } from '../journal.ts';
import { Violation } from '../violation.ts';

/** A node has stored or reported that a counter has `state` as of `id`. */
export interface Claim {
  readonly node: NodeId;
  readonly id: VoteId;
  readonly state: State;
}

/** Whether a state may be replaced by the zero state. */
export type IsDead = (state: State) => boolean;

/**
 * Checks the commit point invariant for one counter: an effective chosen vote has the state of the highest vote, up to
 * its ID, that is or ever will be chosen (docs/internals/protocol.md, "Commit points"). Each claim is checked when it is made, and
 * again whenever a vote at or below it is chosen later.
 */
export class ChosenVotes {
  /** In ascending order. */
  readonly votes: Vote<State>[] = [];
  /** `#claims[n]` is the highest claim that has exactly `n` chosen votes at or below it. */
  readonly #claims: (Claim | null)[] = [null];
  readonly #format: StateFormat;
  readonly #counter: string;
  readonly #isDead: IsDead;

  constructor(format: StateFormat, counter: string, isDead: IsDead) {
    this.#format = format;
    this.#counter = counter;
    this.#isDead = isDead;
  }

  claim(claim: Claim): void {
    const count = this.#countUpTo(claim.id);
    this.#check(claim, this.votes[count - 1] ?? null, 'is');
    if (compareVotes(claim.id, this.#claims[count]?.id ?? null) > 0) this.#claims[count] = claim;
  }

  choose(vote: Vote<State>): void {
    const count = this.#countUpTo(vote);
    const claim = this.#claims[count] ?? null;
    const isPassed = claim !== null && compareVotes(claim.id, vote) >= 0;
    if (isPassed) this.#check(claim, vote, 'later becomes');
    this.votes.splice(count, 0, vote);
    this.#claims.splice(count + 1, 0, isPassed ? claim : null);
  }

  #countUpTo(id: VoteId): number {
    return this.votes.findLastIndex((vote) => compareVotes(vote, id) <= 0) + 1;
  }

  #check({ node, id, state }: Claim, chosen: Vote<State> | null, verb: string): void {
    const actual = chosen?.state ?? this.#format.zero;
    if (isSameState(this.#format, state, actual) || (this.#isDead(state) && this.#isDead(actual))) return;
    const claimed = describeVote({ ballot: id.ballot, slot: id.slot, state });
    throw new Violation(
      'commit point',
      `${node} vouches for ${this.#counter} ${claimed}, but the highest chosen vote up to there ${verb} ${describeVote(chosen)}`,
    );
  }
}

/** The effective chosen vote, as a claim. Deliberately does not use the learner, which is under test. */
export function claimOf(
  { zero }: StateFormat,
  node: NodeId,
  chosen: Vote<State> | null,
  commitPoint: VoteId | null,
): Claim | null {
  const id = higherVote<VoteId>(chosen, commitPoint);
  return id === null ? null : { node, id, state: chosen?.state ?? zero };
}

export function isSameState({ encodeState }: StateFormat, a: State, b: State): boolean {
  return a === b || encodeState(a) === encodeState(b);
}
