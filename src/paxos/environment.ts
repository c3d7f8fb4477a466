import type { Ballot, NodeId } from './ballot.ts';
import type { TypeConfig, VoteOf } from './message.ts';

/** The state machine that a register replicates. */
export interface Machine<T extends TypeConfig> {
  readonly zero: T['state'];
  /**
   * Returns `state` itself if it includes `command`, or has no room for it now. `time`: milliseconds since 1970.
   */
  apply(state: T['state'], command: T['command'], time: number): T['state'];
  /** Whether applying `command` to `state` requires a synchronized clock. */
  needsTime(state: T['state'], command: T['command']): boolean;
  origin(command: T['command']): NodeId;
  /** Whether the later one of the two replaces the other. */
  isSameLane(command: T['command'], other: T['command']): boolean;
  /** Whether `command` comes after `other`, a command of the same lane. */
  isLater(command: T['command'], other: T['command']): boolean;
  /** Whether `state` includes `command`. */
  counts(state: T['state'], command: T['command']): boolean;
  /** The result of a command that `state` includes or has no room for. Null if `state` no longer has the result. */
  outcome(state: T['state'], command: T['command']): T['outcome'] | null;
  /** `state` without its records of `nodes`, which send no command any more. */
  without(state: T['state'], nodes: readonly NodeId[]): T['state'];
  /** Whether `state` includes all commands of `node` up to `watermark`. */
  covers(state: T['state'], node: NodeId, watermark: T['watermark']): boolean;
}

/** Returns a number in [0, 1). */
export type Random = () => number;

/** Everything outside its own state that a role can see. The loop keeps it up to date. */
export interface Environment {
  readonly self: NodeId;
  /** The number of the present configuration, from 1 on. */
  readonly epoch: number;
  /** The voters of this epoch. */
  readonly nodes: readonly NodeId[];
  /** Removed nodes that may still have pending commands. */
  readonly leavers: readonly NodeId[];
  /** Leavers whose commands are all chosen. A read that begins after that needs no answer from them. */
  readonly drained: readonly NodeId[];
  /** The voters of the epoch before. Empty in the first. */
  readonly before: readonly NodeId[];
  /** Removed nodes that have no commands any more. */
  readonly gone: readonly NodeId[];
  /** Whether this node is among the voters. Others propose nothing. */
  readonly isVoter: boolean;
  readonly incarnation: number;
  /** Whether a trace wants the traceInfo of an accept, which take time to collect. */
  readonly isTraced: boolean;
  /** Ticks since the loop started. */
  readonly now: number;
  /** Cluster time in milliseconds since 1970. It may go back, and differs slightly from node to node. */
  readonly time: number;
  /** Whether a majority has confirmed `time`. If not, it may be arbitrarily wrong, and no result may depend on it. */
  readonly isSynchronized: boolean;
  /** The voters that are not suspected, including this node if it is one. */
  readonly alive: ReadonlySet<NodeId>;
  isLinked(node: NodeId): boolean;
  /** The node that should lead a register without a live leader: this one, or the first live one listed. */
  readonly preferredLeader: NodeId;
  /** The nodes that get an accept first, including this one: a majority that is likely to answer, or all. */
  readonly quorum: readonly NodeId[];
  /** Ticks to wait for an answer before trying again: a few times the usual time of a batch. */
  readonly adaptiveTimeout: number;
  /** Ticks after which an accept also goes to the nodes outside `quorum`. Nearly all answers come earlier. */
  readonly hedge: number;
  readonly random: Random;
  /** Returns a higher number at each call within an incarnation. */
  nextSequence(): number;
  /** The last result of `nextSequence`; 0 before the first call. */
  readonly lastSequence: number;
}

/** The knowledge that all roles of one register at one node share. */
export interface Known<T extends TypeConfig> {
  /** The highest ballot seen. Its node counts as the leader. */
  highest: Ballot | null;
  readonly chosen: VoteOf<T> | null;
}

export function majorityAlive(environment: Environment): boolean {
  return environment.alive.size >= majority(environment.nodes.length);
}

/** The earlier of two ticks. Null means never. */
export function earlier(a: number | null, b: number | null): number | null {
  return a === null || b === null ? (a ?? b) : Math.min(a, b);
}

/** Ticks until the next try: random, growing with `tries`, at max `max`. */
export function backoff(environment: Environment, base: number, tries: number, max: number): number {
  const ceiling = Math.min(max, base * 2 ** Math.min(tries, 16));
  return Math.max(1, Math.ceil(ceiling * (0.5 + environment.random() / 2)));
}

/** The smallest size at which any two sets of nodes have a node in common. */
export function majority(nodes: number): number {
  return Math.floor(nodes / 2) + 1;
}

/** Whether `responders` contains a majority of `nodes`. Other names in it do not count. */
export function isMajority(nodes: readonly NodeId[], responders: readonly NodeId[]): boolean {
  let count = 0;
  for (const node of nodes) if (responders.includes(node)) count += 1;
  return count >= majority(nodes.length);
}
