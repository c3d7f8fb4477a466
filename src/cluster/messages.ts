/** The messages that nodes exchange over their links. src/codec defines the wire format. */

import type { BatchNumber, CounterState, CounterTypes } from '../counter/state.ts';
import type { NodeId, VoteId } from '../paxos/ballot.ts';
import type { Message, RoundId } from '../paxos/message.ts';
import type { Configuration, ConfigurationTypes } from './configuration.ts';
import type { GossipState } from './membership.ts';

export type CounterMessage = Message<CounterTypes>;

export type NextConfigurationMessage = Message<ConfigurationTypes>;

/** One counter in a state transfer page. */
export interface TransferredCounter {
  readonly counter: string;
  readonly vote: VoteId;
  /** The state of `vote`, if the request asked for states. */
  readonly state: CounterState | null;
  /** Whether the sender knows that `vote` is chosen. Always false in a page without states. */
  readonly isChosen: boolean;
}

/** A node's response to a read of one counter, without the vote's state. */
export interface CounterAnswer {
  readonly counter: string;
  readonly vote: VoteId | null;
  readonly chosen: VoteId | null;
  readonly watermark: BatchNumber | null;
}

/** Counters in byte order, up to and including the name `until`. On the last page, `until` is null. */
export interface PageAnswers {
  readonly until: string | null;
  readonly counters: readonly CounterAnswer[];
}

export type PageMessage =
  /** Requests the durable votes and watermarks of the counters that sort after `after`. */
  | {
      readonly type: 'readPage';
      readonly epoch: number;
      readonly round: RoundId;
      readonly after: string;
      readonly limit: number;
    }
  | ({ readonly type: 'readPageReply'; readonly round: RoundId } & PageAnswers);

/** A message about membership or state transfer. */
export type MemberMessage =
  /** The sender's configuration and gossip. */
  | ({ readonly type: 'configuration'; readonly configuration: Configuration } & GossipState)
  /** The sender's state transfer progress in its epoch, from 0 to 1. */
  | { readonly type: 'status'; readonly epoch: number; readonly carriedOver: number }
  | { readonly type: 'nextConfiguration'; readonly epoch: number; readonly message: NextConfigurationMessage }
  /** Requests the votes of the counters that sort after `after`, optionally with their states. */
  | {
      readonly type: 'transferRequest';
      readonly epoch: number;
      readonly after: string;
      readonly withStates: boolean;
    }
  /** The response, up to and including the name `until`. On the last page, `until` is null. */
  | {
      readonly type: 'transferPage';
      readonly epoch: number;
      readonly after: string;
      readonly until: string | null;
      /** The sender is a voter, and has already transferred all of these counters. */
      readonly isTransferred: boolean;
      /** The approximate number of counters that the sender has. */
      readonly size: number;
      readonly counters: readonly TransferredCounter[];
    };

/** Any message that the core sends to a peer. */
export type PeerMessage =
  | MemberMessage
  | PageMessage
  | { readonly type: 'counter'; readonly counter: string; readonly message: CounterMessage }
  /** Requests the change log entries after `since` from the store with this `identity`. */
  | { readonly type: 'changes'; readonly identity: string; readonly since: number }
  /** The changes in the range (`since`, `until`]. `more` is true if there are later ones. */
  | {
      readonly type: 'changed';
      readonly identity: string;
      readonly since: number;
      readonly until: number;
      readonly more: boolean;
      /** The sender is itself catching up. */
      readonly isBehind?: true;
      readonly changes: readonly { readonly counter: string; readonly chosen: VoteId }[];
    };

export interface Transport {
  /** Sends `messages` in one frame. They are lost if the link to `to` is down or its outbox overflows. */
  send(to: NodeId, messages: readonly PeerMessage[]): void;
}
