import type { Ballot, NodeName } from './ballot.ts';
import type { PiggybackedRead, Shape, VoteOf } from './message.ts';

export interface Promised<T extends Shape> {
  readonly vote: VoteOf<T> | null;
  readonly chosen: VoteOf<T> | null;
}

export interface Accepting<T extends Shape> {
  readonly vote: VoteOf<T>;
  /** The nodes that got the accept: at first a majority. */
  asked: readonly NodeName[];
  readonly accepted: NodeName[];
  /** Reads that get this vote once it is chosen, at most one per reader. */
  reads: readonly PiggybackedRead[];
  resendAt: number;
}

/** The phases of a proposer. `proposer.ts` shows the transitions. */
export type Phase<T extends Shape> =
  | { readonly name: 'idle' }
  | { readonly name: 'pausing'; readonly until: number }
  | {
      readonly name: 'preparing';
      readonly ballot: Ballot;
      readonly promises: Map<NodeName, Promised<T>>;
      resendAt: number;
    }
  | {
      readonly name: 'leading';
      readonly ballot: Ballot;
      /** The last vote proposed in this ballot; at first the base. */
      latest: VoteOf<T> | null;
      latestIsChosen: boolean;
      /** The majority that promised this ballot, for the trace. Null after the first accept. */
      promised: readonly NodeName[] | null;
      accepting: Accepting<T> | null;
    };
