import { HANDOVER_TIMEOUT_TICKS, scaleOf, ticks } from '../../base/limits.ts';
import type { Heartbeat, Nominee } from '../cluster/messages.ts';
import type { Engine } from '../engine/engine.ts';
import { compareVotes, highestVote, type NodeId, type VoteId } from '../paxos/ballot.ts';

/** How long a node must be the better leader before it takes over. That doubles with each recent attempt, up to the maximum. */
const PLACEMENT_DELAY_TICKS = ticks(3_000);
const MAX_PLACEMENT_BACKOFF_TICKS = ticks(300_000);
/** Distance moves the leader only if it costs the average write this much, and another leader would save this much of it. */
const MIN_REMOTE_WRITE_MS = 10;
const DISTANCE_GAIN_MS = 2;
/** A successor has all commits that are twice this old. */
const SUCCESSOR_LAG_TICKS = ticks(1_000);

/** What a heartbeat says about its sender's claim to lead. */
export type Standing = Pick<Heartbeat, 'priority' | 'remoteness' | 'isPinned' | 'nominee'>;

/** A node that could lead. */
export type Candidate = readonly [NodeId, Standing & Pick<Heartbeat, 'commitPoint'>];

/** `unfit` is a node that is unreachable, slow, stopping or behind. After `timed out`, the move may still take effect. */
export type MoveResult = 'moved' | 'unfit' | 'busy' | 'timed out';

interface Handover {
  readonly nominee: Nominee;
  readonly deadline: number;
  /** Set if operators have asked for it, with one callback for each request. */
  readonly done?: ((result: MoveResult) => void)[];
}

/**
 * Moves the leadership while nothing is wrong (docs/internals/protocol.md, "Handovers"): to a node with a higher priority, to one
 * that makes writes faster, to the operator's choice, or away from a node that is stopping. It only names a successor, which
 * then starts a term, as after TimeoutNow in Raft (Ongaro, Consensus: Bridging Theory and Practice, section 3.10).
 */
export class Placement {
  /** Whether an operator has chosen this node, which then stays the leader regardless of priorities and distances. */
  isPinned = false;
  isRetiring = false;
  readonly #engine: Engine;
  readonly #priority: number;
  readonly #candidates: () => readonly Candidate[];
  #handover: Handover | null = null;
  #retired: (() => void) | null = null;
  /** The nodes that would be better leaders than this one, the best first, and since when. Jitter keeps changing their order. */
  #better = new Map<NodeId, number>();
  /** How often this node has nominated each of the others lately, and the last tick and epoch in which it did. */
  readonly #attempts = new Map<NodeId, Readonly<Record<'count' | 'at' | 'epoch', number>>>();
  /** The highest commit point at the last two samples. A successor must have reached the older one. */
  #marks: readonly [older: VoteId | null, newer: VoteId | null] = [null, null];

  /** `candidates` includes this node if it is one. */
  constructor(engine: Engine, priority: number, candidates: () => readonly Candidate[]) {
    this.#engine = engine;
    this.#priority = priority;
    this.#candidates = candidates;
  }

  get nominee(): Nominee | undefined {
    return this.#handover?.nominee;
  }

  /** Empty while any member is too old to read it. */
  get standing(): Standing {
    const [priority, { nominee }] = [this.#priority, this];
    const remoteness = this.#engine.environment.network.remoteness.highest;
    return {
      ...(priority > 0 && { priority }),
      ...(remoteness > 0 && { remoteness }),
      ...(this.isPinned && { isPinned: true }),
      ...(nominee && { nominee }),
    };
  }

  /** Makes `node` the leader and pins it. With null, it unpins the current one. */
  move(node: NodeId | null, done: (result: MoveResult) => void): void {
    const { environment, shared } = this.#engine;
    const nominee = { node: node ?? shared.leader?.node ?? '', isPinned: node !== null };
    const current = this.#handover;
    const isRepeat = current?.nominee.node === nominee.node && current.nominee.isPinned === nominee.isPinned;
    if (isRepeat && current.done !== undefined) current.done.push(done);
    else if (current !== null || this.isRetiring) done('busy');
    else if (node === null && shared.highest === null) done('moved');
    else if (nominee.node === '') done('busy');
    else if (!this.#successors.some(([one]) => one === nominee.node)) done('unfit');
    else this.#handover = { nominee, deadline: environment.now + HANDOVER_TIMEOUT_TICKS, done: [done] };
  }

  /** Call this when this node leads because of a nomination. Its predecessor has then not failed, so there is no backoff. */
  accepted({ isPinned }: Nominee): void {
    this.isPinned = isPinned;
    this.#attempts.clear();
  }

  /** Stops being a candidate for good. Calls `done` once another node leads, or none can take over. */
  retire(done: () => void): void {
    this.isRetiring = true;
    this.#retired = done;
    if (this.#handover?.done !== undefined) this.#end('timed out');
    this.review();
  }

  tick(): void {
    const { now } = this.#engine.environment;
    if (now % SUCCESSOR_LAG_TICKS === 0)
      this.#marks = [this.#marks[1], highestVote(this.#candidates().map(([, one]) => one.commitPoint))];
    if (this.#handover !== null && now >= this.#handover.deadline) {
      this.#end('timed out');
      this.#finishRetiring();
    }
    const mayMove = this.#isLeader && !this.isPinned && !this.isRetiring && this.#handover === null;
    const better = mayMove ? this.#successors.filter((one) => this.#isBetter(one)) : [];
    this.#better = new Map(better.map(([node]) => [node, this.#better.get(node) ?? now]));
    const [best] = this.#better;
    if (best !== undefined) this.#nominateInTime(...best);
  }

  /** Call this whenever the leader or a heartbeat may have changed. */
  review(): void {
    if (this.#handover !== null) this.#reviewHandover(this.#handover);
    if (this.#retired === null || (this.#handover !== null && this.#isLeader)) return;
    const [successor] = this.#isLeader ? this.#successors : [];
    if (successor === undefined) this.#finishRetiring();
    else this.#nominate(successor[0]);
  }

  #reviewHandover({ nominee, done }: Handover): void {
    const [, standing] = this.#candidates().find(([node]) => node === nominee.node) ?? [];
    const leads = this.#engine.shared.leader?.node === nominee.node;
    if (done === undefined) {
      if (standing === undefined || !this.#isLeader) this.#handover = null;
      return;
    }
    // An unpin names the leader of its time, and would give the leadership back to it.
    if (!leads && !nominee.isPinned) this.#end('busy');
    // A silent nominee may still accept, and undo the operator's next move. So the failure waits for the deadline.
    else if (leads && standing !== undefined && (standing.isPinned ?? false) === nominee.isPinned)
      this.#end('moved');
  }

  get #isLeader(): boolean {
    return this.#engine.shared.ownTerm !== null;
  }

  /** The candidates that are up to date, the best first. */
  get #successors(): Candidate[] {
    return this.#candidates()
      .filter(([, { commitPoint }]) => compareVotes(commitPoint, this.#marks[0]) >= 0)
      .sort(
        ([, a], [, b]) => (b.priority ?? 0) - (a.priority ?? 0) || (a.remoteness ?? 0) - (b.remoteness ?? 0),
      );
  }

  /** This node's lower bound is compared with the other's upper bound, so that neither jitter nor load moves the leader. */
  #isBetter([node, { priority = 0, remoteness = 0 }]: Candidate): boolean {
    const { self, nodes, alive, network } = this.#engine.environment;
    if (node === self) return false;
    if (priority !== this.#priority) return priority > this.#priority;
    const { lowest } = network.remoteness;
    const isRemote = lowest >= alive.size * MIN_REMOTE_WRITE_MS * scaleOf(nodes.length);
    return isRemote && lowest - remoteness >= alive.size * DISTANCE_GAIN_MS;
  }

  /** A node that keeps losing the leadership, for example because it crashes, waits twice as long for it each time. */
  #nominateInTime(node: NodeId, since: number): void {
    const { now, epoch } = this.#engine.environment;
    // A membership change ends the term of any leader, so it is not the nominee's fault.
    for (const [one, last] of this.#attempts)
      if (now - last.at > 2 * MAX_PLACEMENT_BACKOFF_TICKS || last.epoch !== epoch) this.#attempts.delete(one);
    const count = this.#attempts.get(node)?.count ?? 0;
    if (now - since < Math.min(MAX_PLACEMENT_BACKOFF_TICKS, PLACEMENT_DELAY_TICKS * 2 ** count)) return;
    this.#attempts.set(node, { count: count + 1, at: now, epoch });
    this.#nominate(node);
  }

  #nominate(node: NodeId): void {
    const deadline = this.#engine.environment.now + HANDOVER_TIMEOUT_TICKS;
    this.#handover = { nominee: { node, isPinned: false }, deadline };
  }

  #end(result: MoveResult): void {
    const callbacks = this.#handover?.done ?? [];
    this.#handover = null;
    for (const done of callbacks) done(result);
  }

  #finishRetiring(): void {
    const done = this.#retired;
    this.#retired = null;
    done?.();
  }
}
