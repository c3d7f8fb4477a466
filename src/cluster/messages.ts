/** The messages that nodes exchange over their links. src/codec defines the wire format. */

import type { CounterShape } from '../counter/machine.ts';
import type { BatchNumber, CounterState } from '../counter/state.ts';
import type { NodeId, VoteId } from '../paxos/ballot.ts';
import type { Message, RoundId } from '../paxos/message.ts';
import type { Configuration } from './configuration.ts';
import type { ConfigurationTypes } from './configuration-register.ts';
import type { GossipState } from './membership.ts';

export type CounterMessage = Message<CounterShape>;

export type NextConfigurationMessage = Message<ConfigurationTypes>;

/** What a page tells of one counter. */
export interface TransferredCounter {
  readonly counter: string;
  readonly vote: VoteId;
  /** The state of `vote`, if the page was asked for with states. */
  readonly state: CounterState | null;
  /** Whether the sender knows `vote` to be chosen. Only a page with states tells it. */
  readonly isChosen: boolean;
}

/** A node's answer to a read of one counter, without the state of its vote. */
export interface CounterAnswer {
  readonly counter: string;
  readonly vote: VoteId | null;
  readonly chosen: VoteId | null;
  readonly watermark: BatchNumber | null;
}

/** Counters in byte order, up to the name `until`; null if no counter follows. */
export interface PageAnswers {
  readonly until: string | null;
  readonly counters: readonly CounterAnswer[];
}

export type PageMessage =
  /** Asks for the durable votes and watermarks of the counters after the name `after`. */
  | {
      readonly type: 'readPage';
      readonly epoch: number;
      readonly round: RoundId;
      readonly after: string;
      readonly limit: number;
    }
  | ({ readonly type: 'readPageReply'; readonly round: RoundId } & PageAnswers);

/** A message about the nodes of the cluster. */
export type MemberMessage =
  /** The sender's configuration, and its facts about the nodes. */
  | ({ readonly type: 'configuration'; readonly configuration: Configuration } & GossipState)
  /** How far the sender has come in its epoch: from 0 to 1. */
  | { readonly type: 'status'; readonly epoch: number; readonly carriedOver: number }
  | { readonly type: 'nextConfiguration'; readonly epoch: number; readonly message: NextConfigurationMessage }
  /** Asks for the votes of the counters after the name `after`, with their states or without. */
  | {
      readonly type: 'transferRequest';
      readonly epoch: number;
      readonly after: string;
      readonly withStates: boolean;
    }
  /** The answer, up to the name `until`; null if no counter follows. */
  | {
      readonly type: 'transferPage';
      readonly epoch: number;
      readonly after: string;
      readonly until: string | null;
      /** The sender is a voter, and has carried all of these over. */
      readonly isTransferred: boolean;
      /** About how many counters the sender has. */
      readonly size: number;
      readonly counters: readonly TransferredCounter[];
    };

/** A message between two nodes: about one counter, many counters or the nodes, or to catch up. */
export type PeerMessage =
  | MemberMessage
  | PageMessage
  | { readonly type: 'counter'; readonly counter: string; readonly message: CounterMessage }
  /** Asks which chosen votes changed after `since` in the store with that `identity`. */
  | { readonly type: 'changes'; readonly identity: string; readonly since: number }
  /** The changes after `since` and up to `until`. `more` says whether there are later ones. */
  | {
      readonly type: 'changed';
      readonly identity: string;
      readonly since: number;
      readonly until: number;
      readonly more: boolean;
      /** The sender is catching up itself. */
      readonly isBehind?: true;
      readonly changes: readonly { readonly counter: string; readonly chosen: VoteId }[];
    };

export interface Transport {
  /** Sends `messages` in one frame. They are lost if the link to `to` is down or its outbox overflows. */
  send(to: NodeId, messages: readonly PeerMessage[]): void;
}
