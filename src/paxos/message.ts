/**
 * Messages between nodes about one register.
 *
 *   Phase 1, once per ballot            Phase 2, repeated while the ballot lasts
 *
 *   proposer        acceptors           proposer        acceptors         origin   all nodes
 *      |── prepare ────>|                  |<───────────── submit ────────────|       |
 *      |<── promise ────|  (or nack)       |── accept ──────>|               |       |
 *                                          |<── accepted ────|  (or nack)    |       |
 *                                          |── counted ─────────────────────>|       |
 *                                          |── chosen ──────────────────────────────>|  got the accept
 *                                          |── learn ───────────────────────────────>|  all others
 *
 *   A read round                        A read answered by an accept       Catching up
 *
 *   reader          all nodes           reader               leader        learner         peer
 *      |── read ───────>|                  |── piggybackedRead ──>|            |── fetch ───>|
 *      |<── readReply ──|                  |      (accept …)      |            |<── learn ───|
 *      |─ flushPending >|                  |<─ piggybackedReply ──|
 *         (if the result is missing an increment acknowledged with 202)
 *
 *   The first query in a new epoch: the acceptor transfers the register before it replies
 *
 *   acceptor        voters of the previous and current epochs
 *      |── transfer ───────>|
 *      |<── transferReply ──|
 */
import type { Ballot, NodeId, Vote, VoteId } from './ballot.ts';

/** The types that parameterize a register's state machine. */
export interface TypeConfig {
  readonly state: unknown;
  /** A change that a proposer applies to the state. */
  readonly command: unknown;
  /** The result returned to a command's origin once a chosen state includes the command. */
  readonly outcome: unknown;
  /**
   * A position in a node's commands. The node has guaranteed its clients that all up to it will be applied.
   */
  readonly watermark: unknown;
}

export type VoteOf<T extends TypeConfig> = Vote<T['state']>;

/** Identifies one node's read round. The incarnation filters out late replies from before a restart. */
export interface RoundId {
  readonly incarnation: number;
  readonly sequence: number;
}

/** The durable part of a register. */
export interface Register<T extends TypeConfig> {
  /** The acceptor rejects every ballot below this one. */
  readonly promise: Ballot | null;
  /** The highest vote that this acceptor has accepted. */
  readonly vote: VoteOf<T> | null;
  /** The highest vote that this node knows to be chosen. */
  readonly chosen: VoteOf<T> | null;
}

/** A register that has never promised or voted. */
export const EMPTY_REGISTER = { promise: null, vote: null, chosen: null } as const;

export type Message<T extends TypeConfig> =
  | { readonly type: 'prepare'; readonly ballot: Ballot }
  | {
      readonly type: 'promise';
      readonly ballot: Ballot;
      readonly vote: VoteOf<T> | null;
      readonly chosen: VoteOf<T> | null;
    }
  | { readonly type: 'accept'; readonly vote: VoteOf<T> }
  | { readonly type: 'accepted'; readonly ballot: Ballot; readonly slot: number }
  /** The acceptor rejected `ballot` because it has promised a higher one. */
  | { readonly type: 'nack'; readonly ballot: Ballot; readonly promised: Ballot }
  | { readonly type: 'chosen'; readonly ballot: Ballot; readonly slot: number }
  | { readonly type: 'fetch'; readonly ballot: Ballot; readonly slot: number }
  | { readonly type: 'learn'; readonly chosen: VoteOf<T> }
  /** `leader` is the highest ballot known to the sender. It increases with each hop, which prevents loops. */
  | { readonly type: 'submit'; readonly leader: Ballot | null; readonly command: T['command'] }
  | { readonly type: 'counted'; readonly slot: number; readonly outcome: T['outcome'] }
  | ({ readonly type: 'piggybackedRead'; readonly leader: Ballot | null } & PiggybackedRead)
  | { readonly type: 'piggybackedReply'; readonly round: RoundId; readonly vote: VoteOf<T> }
  | { readonly type: 'read'; readonly epoch: number; readonly round: RoundId }
  | ({ readonly type: 'readReply'; readonly round: RoundId } & ReadAnswer<T>)
  | { readonly type: 'flushPending'; readonly watermark: T['watermark'] }
  | { readonly type: 'transfer'; readonly epoch: number }
  | {
      readonly type: 'transferReply';
      readonly epoch: number;
      readonly vote: VoteOf<T> | null;
      readonly chosen: VoteOf<T> | null;
      readonly isTransferred: boolean;
    };

/** A read waiting for a chosen vote at or above `highest`, the highest vote that its round saw. */
export interface PiggybackedRead {
  readonly reader: NodeId;
  readonly round: RoundId;
  readonly highest: VoteId;
}

/** One node's reply to a read round. */
export interface ReadAnswer<T extends TypeConfig> {
  readonly promised: Ballot | null;
  readonly vote: VoteOf<T> | null;
  readonly chosen: VoteId | null;
  /** The node's highest batch number that has pending increments, or null if it has none. */
  readonly watermark: T['watermark'] | null;
}
