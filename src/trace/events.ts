/**
 * The events of a trace, in the words of protocol.md. A node writes an event before any other node or client
 * can see its effect, and after the flush that it depends on. So the trace has everything that other nodes can have seen.
 *
 * Identifiers are text: a ballot `3.10.0.0.1`, or `2:3.10.0.0.1` in the second epoch, a vote `3.10.0.0.1/5#DIGEST`
 * (slot, digest of the state), a batch `1.7+100` (incarnation, sequence, amount), a round `1.8`. Large numbers are
 * decimal, or hexadecimal with `0x`. Batches of steps have a number only, and a step with a key has `KEY/1#DIGEST`. The steps are
 * JSON, with numbers like `5n`.
 */
import type { Address } from '../cluster/configuration.ts';
import type { BatchedOperation } from '../counter/keys.ts';
import type { BatchNumber, CounterState, SumBatch } from '../counter/state.ts';
import { type Ballot, epochOf, type NodeId, roundInEpoch, type Vote, type VoteId } from '../paxos/ballot.ts';
import type { CounterRegister, Pending } from '../store/store.ts';

/** Takes the events. It adds the node, its incarnation, a running number and the logical clock. */
export interface Tracer {
  /** `counter` is null if the event is about the node. */
  note(counter: string | null, event: TraceEvent): void;
  /** Returns when every event so far would survive the end of this process. */
  flush(): void;
}

/** A process begins with `started` and ends with `ended`, unless it crashes. */
export type TraceEvent =
  | {
      readonly event: 'started';
      /** Where clients and peers reach the node. */
      readonly address: Address;
      readonly nodes: readonly NodeId[];
      readonly store: string;
      /** The last event before the restart, as `incarnation.number`; null if this trace has none. */
      readonly after: string | null;
    }
  | { readonly event: 'ended' }
  | { readonly event: 'failed'; readonly reason: string }
  /** A node suspects a peer while their link is down. */
  | { readonly event: 'link up' | 'link down'; readonly peer: NodeId }
  /** The node has entered that epoch, or has met more of its nodes. Omitted if it adds nothing to `started`. */
  | ({ readonly event: 'entered' } & EpochText)
  | CounterEvent;

/** The nodes of an epoch, as far as the node has met them. The address stands for one that it has not met. */
export interface EpochText {
  readonly epoch: number;
  readonly nodes: readonly NodeId[];
  readonly leavers: readonly NodeId[];
  readonly drained: readonly NodeId[];
  readonly before: readonly NodeId[];
  readonly gone: readonly NodeId[];
}

export type CounterEvent =
  /** The counter as it was read from disk. */
  | ({ readonly event: 'loaded' } & RegisterText & RecordsText)
  /** The store got the register, the pending increments, or both. */
  | ({ readonly event: 'writing' } & Partial<RegisterText> & Partial<RecordsText>)
  /** The last `writing` is durable. */
  | { readonly event: 'flushed' }
  | { readonly event: 'prepare'; readonly ballot: string }
  | {
      readonly event: 'promise';
      readonly to: NodeId;
      readonly ballot: string;
      readonly vote: string | null;
      readonly chosen: string | null;
    }
  | { readonly event: 'nack'; readonly to: NodeId; readonly ballot: string; readonly promised: string }
  /** Comes with the first accept of a ballot: the majority that promised it, and its base. */
  | {
      readonly event: 'elected';
      readonly ballot: string;
      readonly promised: readonly NodeId[];
      readonly base: string | null;
    }
  /**
   * The state is `base` with these batches applied in order. Each is `origin 1.7+100`, or `origin 1.8` if it has steps.
   * `at`: the proposer's clock, if a state with steps depends on it.
   */
  | {
      readonly event: 'accept';
      readonly vote: string;
      readonly base: string | null;
      readonly batches: readonly string[];
      readonly total: string;
      readonly at?: number;
    }
  /** The vote has no digest if a higher one has replaced it already. */
  | { readonly event: 'accepted'; readonly to: NodeId; readonly vote: string }
  | { readonly event: 'chosen'; readonly vote: string; readonly accepted: readonly NodeId[] }
  | { readonly event: 'learned'; readonly vote: string }
  /** A chosen vote with its state, for a node that asked for it or did not get the accept. */
  | { readonly event: 'learn'; readonly to: NodeId; readonly vote: string }
  /** A chosen vote that answers a read. */
  | {
      readonly event: 'piggybackedReply';
      readonly to: NodeId;
      readonly round: string;
      readonly vote: string;
    }
  /** The origin sends a sealed batch, for the first time or again. */
  | { readonly event: 'sealed'; readonly batch: string }
  /** A batch goes to another node: forwarded, or sent by its origin to a preferred leader. */
  | { readonly event: 'submit'; readonly to: NodeId; readonly origin: NodeId; readonly batch: string }
  | {
      readonly event: 'counted';
      readonly to: NodeId;
      /** The number of the batch. */
      readonly batch: string;
      readonly total: string;
      readonly slot: number;
    }
  /** The same events of a batch of steps. */
  | { readonly event: 'operations sealed'; readonly batch: string; readonly operations: string }
  | {
      readonly event: 'operations submitted';
      readonly to: NodeId;
      readonly origin: NodeId;
      readonly batch: string;
    }
  | {
      readonly event: 'operations applied';
      readonly to: NodeId;
      readonly batch: string;
      readonly slot: number;
    }
  /** A 409 was refused by a bound. A 422 reused a key for another step. `place`: the step's place in its batch. */
  | {
      readonly event: 'operations answered';
      readonly status: 200 | 409 | 422 | 503 | 520;
      readonly batch: string | null;
      readonly place?: number;
      readonly value?: string;
      readonly slot?: number;
    }
  /** A step that changes nothing, answered from the result of the `read finished` before it, as of the time `at`. */
  | {
      readonly event: 'operation read';
      readonly status: 200 | 409;
      readonly operation: string;
      readonly at: number;
      readonly value: string;
    }
  /** The node's votes, sent to a voter that carries the counter over into its epoch. */
  | {
      readonly event: 'told';
      readonly to: NodeId;
      readonly vote: string | null;
      readonly chosen: string | null;
      /** The node is a voter of this epoch and has carried the counter over itself. */
      readonly isTransferred: boolean;
    }
  /** The answer to an increment. A 200 has `value` and `slot`. A 503 has no batch. */
  | {
      readonly event: 'answered';
      readonly status: 200 | 202 | 503 | 520;
      readonly batch: string | null;
      readonly value?: string;
      readonly slot?: number;
    }
  /** A read round starts, or is repeated under the new identifier `asked`. */
  | { readonly event: 'read begun'; readonly round: string; readonly asked: string; readonly reads: number }
  | {
      readonly event: 'read answered';
      readonly to: NodeId;
      readonly round: string;
      readonly promised: string | null;
      readonly vote: string | null;
      readonly chosen: string | null;
      readonly watermark: string | null;
    }
  /** The answer to a consistent read. `round` is the first identifier of its round. */
  | {
      readonly event: 'read finished';
      readonly status: 200 | 503;
      readonly round: string | null;
      readonly vote: string | null;
      readonly total: string;
      readonly unresponsive: readonly NodeId[];
    }
  /** The answer to a request for `value`. */
  | { readonly event: 'shown'; readonly vote: string | null; readonly total: string };

export interface RegisterText {
  readonly promise: string | null;
  readonly vote: string | null;
  readonly chosen: string | null;
}

/** The batches with pending increments. */
export interface RecordsText {
  readonly sealed: string | null;
  readonly open: string | null;
}

export function registerText({ promise, vote, chosen }: CounterRegister): RegisterText {
  return {
    promise: nullable(promise, ballotText),
    vote: nullable(vote, voteText),
    chosen: nullable(chosen, voteText),
  };
}

export function recordsText(pending: Pending | null): RecordsText {
  return {
    sealed: nullable(pending?.sealed ?? null, batchText),
    open: nullable(pending?.open ?? null, batchText),
  };
}

export function nullable<T>(value: T | null, text: (value: T) => string): string | null {
  return value === null ? null : text(value);
}

export function ballotText(ballot: Ballot): string {
  const epoch = epochOf(ballot);
  return `${epoch === 1 ? '' : `${epoch}:`}${roundInEpoch(ballot)}.${ballot.node}`;
}

export function idText({ ballot, slot }: VoteId): string {
  return `${ballotText(ballot)}/${slot}`;
}

export function voteText(vote: Vote<CounterState>): string {
  return `${idText(vote)}#${digest(vote.state)}`;
}

export function numberText({ incarnation, sequence }: BatchNumber): string {
  return `${incarnation}.${sequence}`;
}

export function batchText({ number, amount }: Pick<SumBatch, 'number' | 'amount'>): string {
  return `${numberText(number)}+${amountText(amount)}`;
}

export function operationsText(operations: readonly BatchedOperation[]): string {
  return JSON.stringify(operations, withBigInts);
}

/** For JSON.stringify: the same text for equal values, whatever the order of their properties. */
function withBigInts(_: string, value: unknown): unknown {
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Decimal up to 2^53, since longer numbers take long to convert. */
export function amountText(amount: bigint): string {
  const [sign, size] = amount < 0n ? ['-', -amount] : ['', amount];
  return size < 0x20_0000_0000_0000n ? amount.toString() : `${sign}0x${size.toString(16)}`;
}

const digests = new WeakMap<CounterState, string>();

/** Equal states have equal digests. States are immutable, so each digest is computed once. */
export function digest(state: CounterState): string {
  const known = digests.get(state);
  if (known !== undefined) return known;
  const origins = [...state.origins].map(
    ([origin, { number, total }]) => `${origin} ${numberText(number)} ${remainder(total)}`,
  );
  const ops = state.ops === undefined ? [] : [JSON.stringify(state.ops, withBigInts)];
  const text = hash([remainder(state.total), ...origins.sort(), ...ops].join('\n'));
  digests.set(state, text);
  return text;
}

/** Takes linear time and is short, however long the amount is. */
function remainder(amount: bigint): bigint {
  return amount % 0x1fff_ffff_ffff_ffffn;
}

/** A 64-bit hash in the manner of MurmurHash. It finds mistakes, not attacks. */
function hash(text: string): string {
  let [a, b] = [0x9e3779b9, 0x85ebca6b];
  for (let i = 0; i < text.length; i += 1) {
    const code = text.charCodeAt(i);
    a = Math.imul(a ^ code, 0xcc9e2d51);
    b = Math.imul(b ^ code, 0x1b873593);
  }
  a = Math.imul(a ^ (b >>> 15), 0x85ebca6b);
  b = Math.imul(b ^ (a >>> 13), 0xc2b2ae35);
  return ((a ^ (b >>> 16)) >>> 0).toString(36) + ((b ^ (a >>> 16)) >>> 0).toString(36);
}
