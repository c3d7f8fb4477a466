/**
 * When an effect may be released. Roles only return effects; the engine executes them.
 *
 * - `immediately`: in the current turn.
 * - `after flush`: once every earlier `persist now` for the same counter is durable.
 * - `lazily`: with the next frame to that node, at most one tick later. No client is waiting for it, and a
 *   separate frame would cost both nodes as much as an accept.
 */
import type { NodeId, VoteId } from './ballot.ts';
import type { Message, RoundId, TypeConfig } from './message.ts';

export type Release = 'immediately' | 'after flush' | 'lazily';

/** The justification for a message. Only the trace recorder uses it. */
type TraceInfo<T extends TypeConfig> =
  /** `commands` were applied to `base`. A ballot's first accept also lists the majority that `promised`. */
  | {
      readonly type: 'accept';
      readonly base: VoteId | null;
      readonly commands: readonly T['command'][];
      /** When the commands were applied, as Unix time in milliseconds. */
      readonly time: number;
      readonly promised: readonly NodeId[] | null;
    }
  | { readonly type: 'chosen'; readonly accepted: readonly NodeId[] }
  /** The command originated at this node, rather than being forwarded by it. */
  | { readonly type: 'submit' }
  /** `began` is the round's original ID. Each retry of the round gets a new one. */
  | { readonly type: 'read'; readonly began: RoundId; readonly reads: number };

/** Feedback about peers and latency, used to update the environment that all roles share. */
export type Observation =
  /** These nodes did not reply to an accept in time. */
  | { readonly type: 'late'; readonly nodes: readonly NodeId[] }
  /** The preferred leader did not reply to a command in time. */
  | { readonly type: 'unanswered'; readonly leader: NodeId }
  /** A command from this node was committed `ticks` after it was sent. */
  | { readonly type: 'settled'; readonly ticks: number };

export type Effect<T extends TypeConfig, A = never> =
  | { readonly type: 'observe'; readonly observation: Observation }
  /** The register or the pending increments changed. `later` means that no message depends on the write. */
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
  // A proposer sends this to its own acceptor first, and to the others only once its own promise is durable.
  prepare: 'immediately',
  promise: 'after flush',
  // Peers vote in parallel with the proposer's own flush. The proposer's vote counts only after that flush.
  accept: 'immediately',
  accepted: 'after flush',
  // If a crash loses the higher promise, a ballot was abandoned needlessly, which does not affect safety.
  nack: 'immediately',
  chosen: 'lazily',
  fetch: 'immediately',
  // A chosen vote is already durable on a majority.
  learn: 'immediately',
  submit: 'immediately',
  counted: 'immediately',
  piggybackedRead: 'immediately',
  piggybackedReply: 'immediately',
  read: 'immediately',
  // Reports only votes and promises that are already durable.
  readReply: 'immediately',
  flushPending: 'immediately',
  transfer: 'immediately',
  // The reported vote may have just been accepted and not be durable yet.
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

/** Concatenates two lists without copying in the common case where one is empty. */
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
