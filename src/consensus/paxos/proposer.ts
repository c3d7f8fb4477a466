import { ticks } from '../../base/limits.ts';
import {
  type Ballot,
  compareBallots,
  compareVotes,
  higherVote,
  isTermBallot,
  type NodeId,
  nextRound,
  type VoteId,
} from './ballot.ts';
import { backoff, type Context, isMajority, majorityAlive, type OwnTerm } from './environment.ts';
import type { Message, PiggybackedRead, Register, TypeConfig, VoteOf } from './message.ts';

/** A preempted proposer waits a random time up to a bound that doubles from the minimum to the maximum. */
export const MIN_BACKOFF_TICKS = ticks(20);
export const MAX_BACKOFF_TICKS = ticks(1_000);

/** What a proposer needs from the other roles of its register on this node. */
export interface LocalRoles<T extends TypeConfig> {
  readonly name: string;
  readonly register: Register<T>;
  /** The highest known ballot that applies to this register. */
  readonly highest: Ballot | null;
  /** `highest` if it belongs to another node that can take over this node's work, and otherwise null. */
  readonly liveLeader: Ballot | null;
  see(ballot: Ballot): void;
  /** Whether the effective chosen vote is at least `id`. */
  knows(id: VoteId | null): boolean;
  /** Passes `vote` to the local acceptor, which replies like any other. Returns false if it is rejected. */
  accept(from: NodeId, vote: VoteOf<T>): boolean;
  learn(vote: VoteOf<T>): void;
}

const NONE: readonly never[] = [];

/**
 * Gets queued commands chosen (Paxos Made Simple, sections 2.2 and 3). Each accept includes the queued commands, and
 * only one is in flight at a time.
 *
 *     idle ──> preparing ──> accepting ──> idle
 *       └───────────────────────^     any phase ──> pausing ──> preparing …
 *
 * The leader of an established term skips `preparing`, and so does a proposer that still holds its last ballot. A
 * higher ballot preempts `preparing` and `accepting`. If its owner is alive, the proposer forwards its queue there.
 * Otherwise it backs off, and retries with a per-register ballot.
 *
 * A command that conflicts with the state reserves the next vote for its origin's retry, which a busy register would
 * otherwise starve (docs/internals/protocol.md, "Scripts"). A reservation only delays and reorders commands, as the network may.
 */
export class Proposer<T extends TypeConfig> {
  readonly #context: Context<T, unknown>;
  readonly #local: LocalRoles<T>;
  #phase: 'idle' | 'pausing' | 'preparing' | 'accepting' = 'idle';
  /** The ballot that this proposer is preparing or holds. */
  #ballot: Ballot | null = null;
  /** The highest vote in the promises for `#ballot`, and then the latest vote proposed in it. */
  #vote: VoteOf<T> | null = null;
  /** The nodes that were sent the accept. Initially just a quorum. */
  #asked: readonly NodeId[] = NONE;
  /** The nodes that have promised or accepted, depending on the phase. */
  #replied: readonly NodeId[] = NONE;
  /** The tick at which to resend, or to stop pausing. */
  #wakeAt = 0;
  #preemptions = 0;
  /** One per lane. A command stays queued until a chosen state includes it, even if an accept fails. */
  #commands: readonly T['command'][] = NONE;
  /** Reads waiting for a chosen vote at or above their `highest`, at most one per reader. */
  #reads: readonly PiggybackedRead[] = NONE;
  /** No vote is proposed until the tick `until`, or until a later command arrives in the lane of `conflict`. */
  #reservation: { readonly conflict: T['command']; until: number } | null = null;

  constructor(context: Context<T, unknown>, local: LocalRoles<T>) {
    this.#context = context;
    this.#local = local;
  }

  /** Whether this node proposes new commands itself, because a round of its own is in flight. */
  get isEngaged(): boolean {
    return this.#phase === 'preparing' || this.#phase === 'accepting';
  }

  get isBusy(): boolean {
    return this.isEngaged || this.#hasWork() || this.#reservation !== null;
  }

  /** A method, because a private getter is slow (findings/v8-calls-its-runtime-for-a-private-getter.sh). */
  #hasWork(): boolean {
    return this.#commands.length > 0 || this.#reads.length > 0;
  }

  /** The tick at which `tick` next has work, or null. Retries are suspended while there is no majority. */
  get alarm(): number | null {
    if (this.#phase === 'idle') return this.#reservation?.until ?? null;
    return this.isBusy && majorityAlive(this.#context.environment) ? this.#retryAt() : null;
  }

  /** A hedge isn't put off, because it is how a write gets around a busy node. */
  #retryAt(): number {
    const { nodes, queuing } = this.#context.environment;
    const isHedge = this.#phase === 'accepting' && this.#asked.length < nodes.length;
    return this.isEngaged && !isHedge ? this.#wakeAt + queuing : this.#wakeAt;
  }

  /** Queues `command`. Only the latest command of each lane is kept. */
  submit(command: T['command']): void {
    if (!this.#isListed(command)) return;
    const { machine } = this.#context;
    const commands = this.#commands;
    const at = commands.findIndex((other) => machine.isSameLane(command, other));
    if (at < 0) this.#commands = commands.length === 0 ? [command] : [...commands, command];
    else if (machine.isLater(command, commands[at])) this.#commands = commands.with(at, command);
    if (this.#isRetry(command)) {
      this.#reservation = null;
      this.#commands = [command, ...this.#commands.filter((other) => !machine.isSameLane(command, other))];
    }
    this.#advance();
  }

  #isRetry(command: T['command']): boolean {
    if (this.#reservation === null) return false;
    const { machine } = this.#context;
    const { conflict } = this.#reservation;
    return machine.isSameLane(command, conflict) && machine.isLater(command, conflict);
  }

  /** Answers `read` with the next chosen vote that is high enough. It replaces an earlier read from the same reader. */
  piggyback({ reader, round, highest }: PiggybackedRead): void {
    this.#reads = [...this.#reads.filter((other) => other.reader !== reader), { reader, round, highest }];
    this.#advance();
  }

  /** `vote` is the acceptor's open vote. The caller must already have learned the chosen vote in the promise. */
  promised(from: NodeId, ballot: Ballot, vote: VoteOf<T> | null): void {
    if (this.#phase !== 'preparing' || compareBallots(ballot, this.#ballot) !== 0) return;
    if (this.#replied.includes(from)) return;
    const { self, nodes } = this.#context.environment;
    this.#replied = [...this.#replied, from];
    this.#vote = higherVote(this.#vote, vote);
    if (!isMajority(nodes, this.#replied)) {
      if (from === self) this.#resend({ type: 'prepare', ballot });
    } else if (this.#isPreempted()) this.#end();
    else this.#propose(this.#ballot as Ballot, this.#replied);
  }

  accepted(from: NodeId, id: VoteId): void {
    const vote = this.#vote;
    if (this.#phase !== 'accepting' || vote === null || compareVotes(vote, id) !== 0) return;
    if (this.#replied.includes(from)) return;
    const { environment, effects } = this.#context;
    const accepted = this.#replied.length === 0 ? [from] : [...this.#replied, from];
    this.#replied = accepted;
    if (!isMajority(environment.nodes, accepted)) return;
    if (environment.isTraced) effects.push({ type: 'decided', vote, accepted });
    this.#complete(vote);
  }

  /** The register has a chosen vote. A read round may find that the vote in flight is chosen before the replies arrive. */
  learned(): void {
    const vote = this.#vote;
    if (this.#phase !== 'accepting' || vote === null || !this.#local.knows(vote)) return;
    if (compareVotes(this.#local.register.chosen, vote) === 0) this.#complete(vote);
    // A higher vote is chosen, so acceptors may reject this one forever.
    else this.#end();
  }

  #complete(vote: VoteOf<T>): void {
    this.#phase = 'idle';
    this.#preemptions = 0;
    const { machine, environment } = this.#context;
    const reserved = this.#reservation;
    if (reserved !== null)
      reserved.until = environment.now + environment.reservation(machine.origin(reserved.conflict));
    this.#announce(vote, this.#asked);
    // In a term ballot, the leader's next advance notifies the other nodes.
    if (!isTermBallot(vote.ballot)) this.#notifyAll(vote);
    this.#advance();
  }

  /** Stale nacks are ignored: a duplicated message causes one that names this ballot, and a delayed one an earlier ballot. */
  nacked(ballot: Ballot, promised: Ballot): void {
    const isCurrent = compareBallots(ballot, this.#ballot) === 0 && compareBallots(promised, ballot) > 0;
    if (this.isEngaged && isCurrent) this.#end();
  }

  tick(): void {
    const { now } = this.#context.environment;
    if (this.#phase === 'idle' && this.#reservation !== null) {
      if (now < this.#reservation.until) return;
      this.#reservation = null;
      this.#resume();
    } else if (now >= this.#retryAt()) this.#retry(true);
  }

  /** A link or the leader has changed. */
  liveness(): void {
    // Once a term has ended, its slots are no longer tracked, so their votes would never be counted.
    if (this.isEngaged && isTermBallot(this.#ballot as Ballot) && this.#isPreempted()) this.#end();
    else this.#retry(false);
  }

  enterEpoch(): void {
    this.#phase = 'idle';
    this.#ballot = null;
    this.#preemptions = 0;
    this.#reservation = null;
    // The readers start new rounds in the new epoch.
    this.#reads = NONE;
    const { isVoter } = this.#context.environment;
    this.#commands = this.#commands.filter((command) => isVoter && this.#isListed(command));
    this.#resume();
  }

  /** Only members may submit commands. A former member's command may have been applied and then forgotten. */
  #isListed(command: T['command']): boolean {
    const { machine, environment } = this.#context;
    const origin = machine.origin(command);
    return environment.nodes.includes(origin) || environment.leavers.includes(origin);
  }

  /** This node's term, unless the register has a higher ballot. */
  #term(): OwnTerm | null {
    const term = this.#context.shared.ownTerm;
    return term !== null && compareBallots(term.ballot, this.#local.highest) >= 0 ? term : null;
  }

  #isPreempted(): boolean {
    const ballot = this.#ballot as Ballot;
    if (isTermBallot(ballot)) return this.#term()?.ballot !== ballot;
    return (
      ballot.epoch !== this.#context.environment.epoch || compareBallots(this.#local.highest, ballot) > 0
    );
  }

  /** Resumes after a backoff or a loss of quorum. Another node may have become the leader in the meantime. */
  #resume(): void {
    const leader = this.#local.liveLeader;
    if (leader === null) this.#advance();
    else this.#handOver(leader);
  }

  /** Starts phase 1 or the next accept if any work is queued. */
  #advance(): void {
    const { environment } = this.#context;
    if (this.isEngaged || !this.#hasWork() || this.#reservation !== null || !majorityAlive(environment))
      return;
    const term = this.#term();
    if (term?.isEstablished) {
      this.#ballot = term.ballot;
      this.#vote = null;
      this.#propose(term.ballot, null);
    } else if (this.#ballot !== null) {
      if (this.#isPreempted()) this.#end();
      else this.#propose(this.#ballot, null);
    } else if (term !== null) {
      // Otherwise `liveness` is called as soon as it is durable.
      if (term.isDurable) this.#prepare(term.ballot);
    } else if (this.#phase === 'idle' || environment.now >= this.#wakeAt) {
      const deputy = this.#context.shared.highestTerm === null ? null : environment.deputy;
      if (deputy !== null) this.#delegate(deputy);
      else this.#prepare(nextRound(this.#local.highest, environment.epoch, environment.self));
    }
  }

  /** Phase 1. The other nodes get `prepare` only after this node's own promise is durable, so no ballot is reused. */
  #prepare(ballot: Ballot): void {
    const { environment, effects } = this.#context;
    this.#local.see(ballot);
    this.#phase = 'preparing';
    this.#ballot = ballot;
    this.#vote = null;
    this.#replied = NONE;
    this.#wakeAt = environment.now + environment.adaptiveTimeout;
    effects.send(environment.self, { type: 'prepare', ballot });
  }

  /** Phase 2: applies the queued commands to the base, which is the highest of all votes and effective chosen votes. */
  #propose(ballot: Ballot, promised: readonly NodeId[] | null): void {
    const { machine, environment, shared, effects } = this.#context;
    const { vote: own, chosen } = this.#local.register;
    const highest = higherVote(own, this.#vote);
    const open = this.#local.knows(highest) ? null : highest;
    const latest = open ?? chosen;
    const base = latest === null ? machine.zero : machine.rebased(latest.state, open === null);
    const { time } = environment;
    const state = this.#apply(base, time);
    this.#phase = 'idle';
    // An origin finds its result in a chosen vote, so it needs one even if the zero state rejects its command.
    const needsVote = this.#reads.length > 0 || (chosen === null && this.#commands.length > 0);
    if (state === base && open === null && !needsVote) {
      // Any remaining commands are duplicates, so their origins must have missed the chosen vote.
      if (chosen !== null) this.#announce(chosen, NONE);
      return;
    }
    const slot = isTermBallot(ballot) ? (shared.ownTerm as OwnTerm).takeSlot() : (own?.slot ?? 0) + 1;
    const vote = machine.vote(ballot, slot, machine.compacted(state, environment));
    const { self, nodes, quorum, now } = environment;
    const derivation = environment.isTraced
      ? {
          base: open ?? higherVote<VoteId>(chosen, shared.commitPoint),
          commands: this.#commands.filter(
            (command) => !machine.counts(base, command) && machine.counts(state, command),
          ),
          time,
          promised,
        }
      : null;
    effects.push({ type: 'proposed', vote, asked: quorum, derivation });
    // The own acceptor goes first, so the next vote for this register builds on this one even if it has another proposer.
    if (!this.#local.accept(self, vote)) {
      this.#pause();
      return;
    }
    this.#phase = 'accepting';
    this.#vote = vote;
    this.#replied = NONE;
    // The accept goes to a quorum first ("thrifty" in Moraru, Andersen and Kaminsky, There Is More Consensus
    // in Egalitarian Parliaments, 2013). If a reply is late, it goes to all nodes ("hedged" in Dean and
    // Barroso, The Tail at Scale, 2013).
    this.#asked = quorum;
    this.#wakeAt = now + (quorum.length < nodes.length ? environment.hedge : environment.adaptiveTimeout);
    const accept = { type: 'accept', vote } as const;
    for (const node of quorum) if (node !== self) effects.send(node, accept, 'immediately');
  }

  /**
   * Applies all queued commands to `base`. Acknowledged commands are dropped only now, because the base may have lost
   * their records while they were queued. If the clock is not synchronized, or is behind the closed time, commands that
   * need it are dropped like lost messages. Their origins resend them, and take over if this node still doesn't reply.
   *
   * Only the first command that conflicts is applied. The others wait for a vote in which they can get the reservation.
   */
  #apply(base: T['state'], time: number): T['state'] {
    const { machine, environment } = this.#context;
    let state = base;
    for (const command of this.#commands) {
      const isDropped =
        machine.isAcknowledged(command, environment) ||
        (machine.needsTime(state, command) && (!environment.isSynchronized || time < environment.closedTime));
      if (isDropped) this.#commands = this.#commands.filter((other) => other !== command);
      else if (!machine.counts(state, command)) {
        const origin = machine.origin(command);
        // Other writers would wait in vain for a retry that can't arrive in time.
        if (
          machine.conflicts(state, command, time) &&
          environment.lag(origin) < environment.reservation(origin)
        ) {
          if (this.#reservation !== null) continue;
          this.#reservation = { conflict: command, until: environment.now };
        }
        state = machine.apply(state, command, time, this.#local.name);
      }
    }
    return state;
  }

  /** Learns `chosen`, and sends it to the origins and readers that wait for it. The nodes in `asked` have its state. */
  #announce(chosen: VoteOf<T>, asked: readonly NodeId[]): void {
    const { machine, environment, effects } = this.#context;
    this.#local.learn(chosen);
    let remaining: readonly T['command'][] = NONE;
    for (const command of this.#commands) {
      const origin = machine.origin(command);
      if (!machine.counts(chosen.state, command)) remaining = [...remaining, command];
      else if (origin !== environment.self) effects.send(origin, noticeOf(chosen, asked.includes(origin)));
    }
    this.#commands = remaining;
    if (this.#reads.length === 0) return;
    const isAnswered = ({ highest }: PiggybackedRead) => compareVotes(chosen, highest) >= 0;
    for (const { reader, round } of this.#reads.filter(isAnswered))
      effects.send(reader, { type: 'piggybackedReply', round, vote: chosen });
    this.#reads = this.#reads.filter((read) => !isAnswered(read));
  }

  /** An unreachable node catches up by itself when its link is restored. */
  #notifyAll(chosen: VoteOf<T>): void {
    const { environment, effects } = this.#context;
    for (const node of [...environment.nodes, ...environment.leavers]) {
      if (node !== environment.self && environment.isLinked(node))
        effects.send(node, noticeOf(chosen, this.#asked.includes(node)), 'lazily');
    }
  }

  /** Abandons this ballot. Queued work moves to this node's term, or to the new leader if it is alive. */
  #end(): void {
    this.#phase = 'idle';
    this.#ballot = null;
    this.#reservation = null;
    if (this.#term() !== null || this.#local.liveLeader !== null) this.#resume();
    else this.#pause();
  }

  #pause(): void {
    const { environment } = this.#context;
    this.#phase = 'pausing';
    this.#ballot = null;
    this.#reservation = null;
    this.#wakeAt =
      environment.now + backoff(environment, MIN_BACKOFF_TICKS, this.#preemptions, MAX_BACKOFF_TICKS);
    this.#preemptions += 1;
  }

  /**
   * With a ballot of its own, a degraded node would slow down every writer of the register. Without a leader, it passes on
   * only its own commands, which rules out loops. The senders of all other work resend it.
   */
  #delegate(deputy: NodeId): void {
    const { machine, environment, effects } = this.#context;
    const leader = this.#local.liveLeader;
    if (leader !== null) return void this.#handOver(leader);
    for (const command of this.#commands)
      if (machine.origin(command) === environment.self)
        effects.send(deputy, { type: 'submit', leader, command });
    this.#clear();
  }

  /** Forwards all queued commands and reads to another leader. */
  #handOver(leader: Ballot): void {
    const { effects } = this.#context;
    for (const command of this.#commands) effects.send(leader.node, { type: 'submit', leader, command });
    for (const read of this.#reads) effects.send(leader.node, { type: 'piggybackedRead', leader, ...read });
    this.#clear();
  }

  #clear(): void {
    this.#phase = 'idle';
    this.#commands = NONE;
    this.#reads = NONE;
    this.#reservation = null;
  }

  /** Resends unacknowledged messages, either after a timeout or because a link has changed. */
  #retry(isTimeout: boolean): void {
    const { environment, effects } = this.#context;
    const { self, nodes } = environment;
    if (!this.isEngaged) this.#resume();
    else if (this.#phase === 'preparing') {
      // There is nothing to resend until this node's own promise is durable.
      if (this.#replied.includes(self)) this.#resend({ type: 'prepare', ballot: this.#ballot as Ballot });
      else this.#wakeAt = environment.now + environment.adaptiveTimeout;
    } else if (this.#local.knows(this.#vote)) this.learned();
    else {
      const late = this.#asked.filter((node) => !this.#replied.includes(node));
      if (isTimeout && this.#asked.length === nodes.length) effects.observe({ type: 'late', nodes: late });
      this.#asked = nodes;
      this.#resend({ type: 'accept', vote: this.#vote as VoteOf<T> });
    }
  }

  /** Sends `message` to the other voters that haven't replied yet. */
  #resend(message: Message<T>): void {
    const { environment, effects } = this.#context;
    this.#wakeAt = environment.now + environment.adaptiveTimeout;
    for (const node of environment.nodes)
      if (node !== environment.self && !this.#replied.includes(node)) effects.send(node, message);
  }
}

/** A node that was sent the accept needs only the vote's ID. Any other node needs its state too. */
function noticeOf<T extends TypeConfig>(chosen: VoteOf<T>, hasState: boolean): Message<T> {
  return hasState ? { type: 'chosen', ballot: chosen.ballot, slot: chosen.slot } : { type: 'learn', chosen };
}
