/** The interfaces that the runtime uses. Each has an implementation for production and one for simulation. */

import type { Address, Configuration } from '../cluster/configuration.ts';
import type { GossipState } from '../cluster/gossip-state.ts';
import type { Membership } from '../cluster/membership.ts';
import type { CounterShape } from '../counter/machine.ts';
import type { Pending } from '../counter/sum-batcher.ts';
import type { NextConfigurationMessage } from '../membership/next-configuration.ts';
import type { NodeId, VoteId } from '../paxos/ballot.ts';
import type { Message, Register } from '../paxos/message.ts';
import type { PageMessage } from '../sync/page-reader.ts';
import type { TransferredCounter } from '../sync/transfer-page.ts';

export type { Pending, RecordedBatch } from '../counter/sum-batcher.ts';

export type CounterRegister = Register<CounterShape>;
export type Chosen = CounterRegister['chosen'];
export type CounterMessage = Message<CounterShape>;

export interface StoredCounter {
  readonly register: CounterRegister;
  /** The number of the chosen vote's last change at this node; 0 if there is no chosen vote. */
  readonly change: number;
  readonly pending: Pending | null;
}

export interface NamedRegister {
  readonly counter: string;
  readonly register: CounterRegister;
}

/** Ballot and slot of a counter's vote. Null if its register has none. */
export interface NamedVote {
  readonly counter: string;
  readonly vote: VoteId | null;
}

/** A register with the vote that another node has sent, in place of `former`. */
export interface Adopted extends NamedRegister {
  readonly former: StoredCounter;
}

/** The last change of a counter's chosen vote at this node. */
export interface Change {
  readonly number: number;
  readonly counter: string;
}

export interface CounterWrite {
  readonly counter: string;
  readonly register: CounterRegister;
  /** The number of the chosen vote's last change. The store forgets `previousChange` if that differs. */
  readonly change: number;
  readonly previousChange: number;
}

export interface PendingWrite {
  readonly counter: string;
  /** Null removes the stored ones. */
  readonly pending: Pending | null;
}

/** One atomic write with one flush. */
export interface StoreWrite {
  readonly counters: readonly CounterWrite[];
  readonly allPending: readonly PendingWrite[];
  readonly membership: Membership | null;
  /** It has only registers, without changes, of counters that the store has never held. Many such are written faster. */
  readonly isBulk?: true;
}

export interface Store {
  /** Random, drawn when the store was created. */
  readonly identity: string;
  /** How many times this store has been opened, including now. It is durable before anything else happens. */
  readonly incarnation: number;
  /** The value when the store was opened. */
  readonly membership: Membership | null;
  /** The highest number of a change; 0 if there is none. */
  lastChange(): number;
  holdsCounters(): boolean;
  load(counter: string): StoredCounter | null;
  chosen(counter: string): Chosen;
  /** Returns at most `limit` changes with numbers above `since`, in order. */
  changes(since: number, limit: number): Change[];
  /** Returns at most `limit` names of counters with a register, in byte order, after `after`. */
  names(after: string | null, limit: number): string[];
  /**
   * Like `names`, with the registers. It is far faster than loading each one. With `prefix`, it stops at the first name
   * that doesn't start with it, without decoding that record.
   */
  registers(after: string | null, limit: number, prefix?: string): NamedRegister[];
  /** Like `registers`, with only the votes and without their states. It takes half the time. */
  votes(after: string | null, limit: number): NamedVote[];
  /** How many counters have a register, at least: new ones may be missing, but never more than half of all. */
  size(): number;
  /** Returns at most `limit` names of counters with pending increments, in byte order, after `after`. */
  allPending(after: string | null, limit: number): string[];
  /** Calls `done` later, once: with null when the whole write is durable, otherwise with the error. */
  write(write: StoreWrite, done: (error: Error | null) => void): void;
  /** Rejects if the disk hangs. Writes may still happen, and an ordinary end of the process awaits them. */
  close(): Promise<void>;
}

/** The store of a node, which also remembers whether the cluster refused it. */
export interface NodeStore extends Store {
  /** The value when the store was opened; null if no peer refused it. */
  readonly refusal: StoreRefusal | null;
  /** Makes `refusal` durable. Null forgets an earlier one. */
  refuse(refusal: StoreRefusal | null): Promise<void>;
}

/** The peer `by` does not admit this store to its cluster. */
export interface StoreRefusal {
  /** The cluster knows later data of this very store. Only a new store can join in its place. */
  readonly isOldCopy?: boolean | undefined;
  readonly by: Address;
  readonly reason: string;
}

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
/** Calls `run` once, after all input that can be read now has been handed over. */
export type Schedule = (run: () => void) => void;

/** Calls `run` once, after GROUP_COMMIT_DELAY_MS. */
export type Delay = (run: () => void) => void;
