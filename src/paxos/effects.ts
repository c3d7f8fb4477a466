/**
 * The effects that roles return, and when each may leave. Only the loop carries them out.
 *
 * - `at once`: the effect leaves in this turn.
 * - `after the flush`: it waits until every earlier `persist now` of its counter is durable.
 * - `at leisure`: it goes with the next frame to that node, at the latest a tick later. No client waits for
 *   it, and a frame of its own would cost both nodes as much as an accept.
 */
import type { NodeId, VoteId } from './ballot.ts';
import type { Message, RoundId, TypeConfig } from './message.ts';

export type Release = 'immediately' | 'after flush' | 'lazily';

/** Why a role may send a message. Only traces use it. */
type TraceInfo<T extends TypeConfig> =
  /** `commands` are applied to `base`. The first accept of a ballot names the majority that `promised`. */
  | {
      readonly type: 'accept';
      readonly base: VoteId | null;
      readonly commands: readonly T['command'][];
      /** When they were applied: milliseconds since 1970. */
      readonly time: number;
      readonly promised: readonly NodeId[] | null;
    }
  | { readonly type: 'chosen'; readonly accepted: readonly NodeId[] }
  /** The origin at this node sends a command of its own. */
  | { readonly type: 'submit' }
  /** `began` is the first round of these reads. A repeated round has a new identifier. */
  | { readonly type: 'read'; readonly began: RoundId; readonly reads: number };

/** News about other nodes, for the environment that all roles share. */
export type Observation =
  /** These nodes did not answer an accept in time. */
  | { readonly type: 'late'; readonly nodes: readonly NodeId[] }
  /** This preferred leader did not answer a command in time. */
  | { readonly type: 'unanswered'; readonly leader: NodeId }
  /** A command of this node was counted `ticks` after it was sent. */
  | { readonly type: 'settled'; readonly ticks: number };

export type Effect<T extends TypeConfig, A = never> =
  | { readonly type: 'observe'; readonly observation: Observation }
  /** The register or the pending increments changed. If no message waits for that, it is stored `later`. */
  | { readonly type: 'persist'; readonly what: 'register' | 'records'; readonly when: 'now' | 'later' }
  | {
      readonly type: 'send';
      readonly to: NodeId;
      readonly message: Message<T>;
      readonly release: Release;
      readonly traceInfo: TraceInfo<T> | undefined;
    }
  | { readonly type: 'reply'; readonly request: number; readonly reply: A; readonly release: Release };

type MessageType = Message<TypeConfig>['type'];

const releaseByType: { readonly [T in MessageType]: Release } = {
  // The proposer asks its own acceptor first. Its promise waits for the flush, and so do the other prepares.
  prepare: 'immediately',
  promise: 'after flush',
  // The others vote while the proposer's own vote is being flushed. Its vote counts only after the flush.
  accept: 'immediately',
  accepted: 'after flush',
  // If a crash takes back the higher promise, a ballot is lost. Safety is not.
  nack: 'immediately',
  chosen: 'lazily',
  fetch: 'immediately',
  // A chosen vote is durable at a majority already.
  learn: 'immediately',
  submit: 'immediately',
  counted: 'immediately',
  piggybackedRead: 'immediately',
  piggybackedReply: 'immediately',
  read: 'immediately',
  // It contains only durable votes and promises.
  readReply: 'immediately',
  flushPending: 'immediately',
  transfer: 'immediately',
  // The vote may be one that this node has only just accepted.
  transferReply: 'after flush',
};

export function send<const M extends { readonly type: MessageType }, const G = undefined>(
  to: NodeId,
  message: M,
  release: Release = releaseByType[message.type],
  traceInfo?: G,
) {
  return { type: 'send', to, message, release, traceInfo } as const;
}

/** Concatenates two lists. Usually one is empty, and nothing is copied. */
export function joined<E>(effects: E[], more: E[]): E[] {
  if (more.length === 0) return effects;
  return effects.length === 0 ? more : [...effects, ...more];
}

export function reply<const A>(request: number, value: A, release: Release = 'immediately') {
  return { type: 'reply', request, reply: value, release } as const;
}

export function observe<const O extends Observation>(observation: O) {
  return { type: 'observe', observation } as const;
}

export function persist(what: 'register' | 'records', when: 'now' | 'later') {
  return { type: 'persist', what, when } as const;
}
