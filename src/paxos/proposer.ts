import { MAX_BACKOFF_TICKS, MIN_BACKOFF_TICKS } from '../limits.ts';
import { type Ballot, compareBallots, compareVotes, highestVote, type NodeId, nextRound } from './ballot.ts';
import { type Effect, joined, observe, send } from './effects.ts';
import {
  backoff,
  type Environment,
  earlier,
  isMajority,
  type Known,
  type Machine,
  majorityAlive,
} from './environment.ts';
import { DistinguishedLearner } from './learner.ts';
import type { Message, PiggybackedRead, TypeConfig, VoteOf } from './message.ts';

interface Promised<T extends TypeConfig> {
  readonly vote: VoteOf<T> | null;
  readonly chosen: VoteOf<T> | null;
}

interface Accepting<T extends TypeConfig> {
  readonly vote: VoteOf<T>;
  /** The nodes that were sent the accept. Initially just a quorum. */
  asked: readonly NodeId[];
  readonly accepted: NodeId[];
  /** Reads to answer with this vote once it is chosen, at most one per reader. */
  reads: readonly PiggybackedRead[];
  resendAt: number;
}

/** The phases of a proposer. See `Proposer` for the transitions. */
type Phase<T extends TypeConfig> =
  | { readonly name: 'idle' }
  | { readonly name: 'pausing'; readonly until: number }
  | {
      readonly name: 'preparing';
      readonly ballot: Ballot;
      readonly promises: Map<NodeId, Promised<T>>;
      resendAt: number;
    }
  | {
      readonly name: 'leading';
      readonly ballot: Ballot;
      /** The last vote proposed in this ballot. Initially the base found in phase 1. */
      latest: VoteOf<T> | null;
      latestIsChosen: boolean;
      /** The majority that promised this ballot, for the trace. Null after the first accept. */
      promised: readonly NodeId[] | null;
      accepting: Accepting<T> | null;
    };

export type ProposerInput<T extends TypeConfig> =
  | ({ readonly type: 'promise'; readonly from: NodeId; readonly ballot: Ballot } & Promised<T>)
  | { readonly type: 'accepted'; readonly from: NodeId; readonly ballot: Ballot; readonly slot: number }
  | { readonly type: 'nack'; readonly ballot: Ballot; readonly promised: Ballot }
  | { readonly type: 'command'; readonly command: T['command'] }
  | ({ readonly type: 'piggybackedRead' } & PiggybackedRead)
  | { readonly type: 'tick' }
  | { readonly type: 'liveness' }
  | { readonly type: 'epoch' };

/**
 * Runs phase 1 once per ballot, then repeats phase 2 for as long as the ballot lasts (Paxos Made Simple,
 * section 3). Each accept includes all queued commands, and only one accept is in flight at a time.
 *
 *     idle ──> preparing ──> leading ──> pausing ──> preparing …
 *
 * A higher ballot preempts `preparing` and `leading`. If its owner is alive, the proposer forwards its queue
 * there and becomes `idle`. Otherwise it backs off and retries.
 */
export class Proposer<T extends TypeConfig> {
  readonly #machine: Machine<T>;
  readonly #environment: Environment;
  readonly #known: Known<T>;
  readonly #learner: DistinguishedLearner<T>;
  #phase: Phase<T> = { name: 'idle' };
  readonly #waiting: ProposalQueue<T>;
  #preemptions = 0;

  constructor(machine: Machine<T>, environment: Environment, known: Known<T>) {
    this.#machine = machine;
    this.#environment = environment;
    this.#known = known;
    this.#waiting = new ProposalQueue(machine);
    this.#learner = new DistinguishedLearner(environment);
  }

  /** Whether this node proposes new commands itself, because it has a ballot that it hasn't given up. */
  get engaged(): boolean {
    const phase = this.#phase;
    if (phase.name === 'preparing') return true;
    return phase.name === 'leading' && (phase.accepting !== null || !this.#isPreempted(phase.ballot));
  }

  get busy(): boolean {
    return !this.#waiting.isEmpty || this.#phase.name === 'preparing' || this.#accepting() !== null;
  }

  /** Whether any node has yet to be sent the latest chosen vote. */
  get isNotifying(): boolean {
    return this.#learner.alarm !== null;
  }

  /** The tick at which `tick` next has work, or null. Retries are suspended while there is no majority. */
  get alarm(): number | null {
    return earlier(this.#learner.alarm, majorityAlive(this.#environment) ? this.#phaseAlarm() : null);
  }

  #phaseAlarm(): number | null {
    const phase = this.#phase;
    if (phase.name === 'pausing') return this.#waiting.isEmpty ? null : phase.until;
    // There is nothing to resend until this node's own promise is durable.
    if (phase.name === 'preparing') return phase.promises.has(this.#environment.self) ? phase.resendAt : null;
    return this.#accepting()?.resendAt ?? null;
  }

  #accepting(): Accepting<T> | null {
    return this.#phase.name === 'leading' ? this.#phase.accepting : null;
  }

  step(input: ProposerInput<T>): Effect<T>[] {
    switch (input.type) {
      case 'promise':
        return this.#promised(input.from, input.ballot, { vote: input.vote, chosen: input.chosen });
      case 'accepted':
        return this.#accepted(input.from, input.ballot, input.slot);
      case 'nack':
        return this.#nacked(input.ballot, input.promised);
      case 'command':
        if (!this.#isListed(input.command)) return [];
        this.#waiting.submit(input.command);
        return this.#advance();
      case 'piggybackedRead':
        return this.#piggyback(input);
      case 'tick':
        return [...this.#resend(false), ...this.#resume(), ...this.#learner.tick(this.#known.chosen)];
      case 'liveness':
        return [...this.#resend(true), ...this.#resume()];
      case 'epoch':
        this.#phase = { name: 'idle' };
        this.#preemptions = 0;
        // The readers start new rounds in the new epoch.
        this.#waiting.takeReads();
        this.#waiting.keep((command) => this.#environment.isVoter && this.#isListed(command));
        return this.#resume();
    }
  }

  /** Only members may submit commands. A former member's command may have been applied and then forgotten. */
  #isListed(command: T['command']): boolean {
    const { nodes, leavers } = this.#environment;
    const origin = this.#machine.origin(command);
    return nodes.includes(origin) || leavers.includes(origin);
  }

  /** Attaches a read to the accept in flight, or to the next one if the vote in flight is below `highest`. */
  #piggyback({ reader, round, highest }: PiggybackedRead) {
    const accepting = this.#accepting();
    const isAnswered = accepting !== null && compareVotes(accepting.vote, highest) >= 0;
    const read = { reader, round, highest };
    if (isAnswered) accepting.reads = withRead(accepting.reads, read);
    else this.#waiting.piggyback(read);
    return this.#advance();
  }

  /** Resumes after a backoff or a loss of quorum. Another node may have become the leader in the meantime. */
  #resume(): Effect<T>[] {
    const isIdle = this.#phase.name === 'idle' || this.#phase.name === 'pausing';
    const leader = isIdle && !this.#waiting.isEmpty ? this.#liveLeader() : null;
    return leader === null ? this.#advance() : this.#handOver(leader);
  }

  /** Starts phase 1 or the next accept if any work is queued. */
  #advance(): Effect<T>[] {
    const phase = this.#phase;
    if (phase.name === 'leading' && phase.accepting === null) {
      if (this.#isPreempted(phase.ballot)) return this.#end();
      return this.#waiting.isEmpty ? [] : this.#accept(phase);
    }
    if (phase.name === 'preparing' || phase.name === 'leading' || this.#waiting.isEmpty) return [];
    if (phase.name === 'pausing' && this.#environment.now < phase.until) return [];
    return majorityAlive(this.#environment) ? this.#prepare() : [];
  }

  /** Phase 1: picks a round above every ballot seen so far. */
  #prepare() {
    const { self, epoch } = this.#environment;
    const ballot = { round: nextRound(this.#known.highest, epoch), node: self };
    this.#known.highest = ballot;
    this.#phase = { name: 'preparing', ballot, promises: new Map(), resendAt: this.#resendTime() };
    // The other nodes get `prepare` only after this node's own promise is durable.
    return [send(self, { type: 'prepare', ballot })];
  }

  #promised(from: NodeId, ballot: Ballot, promised: Promised<T>): Effect<T>[] {
    const phase = this.#phase;
    const { self, nodes } = this.#environment;
    if (phase.name !== 'preparing' || compareBallots(ballot, phase.ballot) !== 0 || phase.promises.has(from))
      return [];
    phase.promises.set(from, promised);
    if (from === self) phase.resendAt = this.#resendTime();
    const promisedBy = [...phase.promises.keys()];
    if (!isMajority(nodes, promisedBy))
      return from === self ? this.#toOthers({ type: 'prepare', ballot }, promisedBy) : [];
    return this.#lead(ballot, phase.promises);
  }

  /** Phase 1 succeeded. The highest vote among the majority's promises becomes the base for new proposals. */
  #lead(ballot: Ballot, promises: ReadonlyMap<NodeId, Promised<T>>) {
    const promised = [...promises.keys()];
    const base = highestVote([...promises.values()].map(({ vote }) => vote));
    const chosen = highestVote([...promises.values()].map((one) => one.chosen));
    // Invariant: the base is at or above every vote chosen in a lower ballot (Paxos Made Simple, P2c). If
    // not, an acceptor has lost a promise. A vote chosen in a higher ballot only means this one was
    // preempted.
    if (compareVotes(chosen, base) > 0 && compareBallots(chosen?.ballot ?? null, ballot) < 0) {
      throw new Error(
        `ballot ${ballot.round}.${ballot.node} starts below a chosen vote: a node has stale or missing data`,
      );
    }
    const latestIsChosen = base === null || compareVotes(chosen, base) === 0;
    const leading = { ballot, latest: base, latestIsChosen, accepting: null };
    this.#phase = { name: 'leading', ...leading, promised };
    return this.#advance();
  }

  /** Phase 2: proposes the latest state with all queued commands applied. */
  #accept(phase: Phase<T> & { name: 'leading' }) {
    const { ballot, latest } = phase;
    const { nodes, quorum, now, time, isSynchronized, hedge, isTraced, gone } = this.#environment;
    const base = this.#machine.without(latest?.state ?? this.#machine.zero, gone);
    const state = this.#waiting.applied(base, time, isSynchronized);
    const nothingNew = state === base && phase.latestIsChosen && !this.#waiting.hasReads;
    if (nothingNew) return latest === null ? [] : this.#waiting.countedAgain(latest, this.#known.chosen);
    const vote: VoteOf<T> = { ballot, slot: (latest?.slot ?? 0) + 1, state };
    phase.latest = vote;
    phase.latestIsChosen = false;
    // The accept goes to a quorum first ("thrifty" in Moraru, Andersen and Kaminsky, There Is More Consensus
    // in Egalitarian Parliaments, 2013). If a reply is late, it goes to all nodes ("hedged" in Dean and
    // Barroso, The Tail at Scale, 2013).
    const resendAt = quorum.length < nodes.length ? now + hedge : this.#resendTime();
    phase.accepting = { vote, asked: quorum, accepted: [], reads: this.#waiting.takeReads(), resendAt };
    const { promised } = phase;
    phase.promised = null;
    const isNew = (command: T['command']) => !this.#machine.counts(base, command);
    const commands = isTraced ? this.#waiting.commands.filter(isNew) : [];
    const traceInfo = { type: 'accept', base: latest, commands, time, promised } as const;
    return quorum.map((node) => send(node, { type: 'accept', vote }, undefined, traceInfo));
  }

  #accepted(from: NodeId, ballot: Ballot, slot: number): Effect<T>[] {
    const phase = this.#phase;
    if (phase.name !== 'leading' || phase.accepting === null) return [];
    const { vote, asked, accepted, reads } = phase.accepting;
    if (compareVotes(vote, { ballot, slot }) !== 0) return [];
    if (!accepted.includes(from)) accepted.push(from);
    if (!isMajority(this.#environment.nodes, accepted)) return [];
    phase.accepting = null;
    phase.latestIsChosen = true;
    this.#preemptions = 0;
    const counted = this.#waiting.counted(vote);
    const origins = counted.map(({ to }) => to);
    const effects: Effect<T>[] = counted;
    for (const { reader, round } of reads) {
      effects.push(send(reader, { type: 'piggybackedReply', round, vote }));
    }
    effects.push(...this.#learner.chosen(vote, { asked, accepted, origins }));
    return joined(effects, this.#advance());
  }

  #nacked(ballot: Ballot, promised: Ballot): Effect<T>[] {
    const phase = this.#phase;
    if (phase.name !== 'preparing' && phase.name !== 'leading') return [];
    // Ignore stale nacks: a duplicated message causes one that names this ballot, a delayed one an earlier
    // ballot.
    if (compareBallots(ballot, phase.ballot) !== 0 || compareBallots(promised, ballot) <= 0) return [];
    return this.#end();
  }

  /** Abandons this ballot. Queued work is forwarded to the new leader if it is alive. */
  #end(): Effect<T>[] {
    const accepting = this.#accepting();
    if (accepting !== null) this.#waiting.piggybackAgain(accepting.reads);
    const leader = this.#liveLeader();
    if (leader === null) {
      this.#phase = {
        name: 'pausing',
        until:
          this.#environment.now +
          backoff(this.#environment, MIN_BACKOFF_TICKS, this.#preemptions, MAX_BACKOFF_TICKS),
      };
      this.#preemptions += 1;
      return [];
    }
    return this.#handOver(leader);
  }

  #handOver(leader: Ballot): Effect<T>[] {
    this.#phase = { name: 'idle' };
    return this.#waiting.handOver(leader);
  }

  /**
   * Resends unacknowledged messages after a timeout, or right away (`evenIfEarly`) when a link has changed.
   */
  #resend(evenIfEarly: boolean): Effect<T>[] {
    const phase = this.#phase;
    const { self, nodes, now } = this.#environment;
    if (phase.name === 'preparing' && phase.promises.has(self) && (evenIfEarly || now >= phase.resendAt)) {
      phase.resendAt = this.#resendTime();
      return this.#toOthers({ type: 'prepare', ballot: phase.ballot }, [...phase.promises.keys()]);
    }
    const accepting = this.#accepting();
    if (accepting !== null && (evenIfEarly || now >= accepting.resendAt)) {
      const { asked, accepted } = accepting;
      const late = asked.length < nodes.length ? [] : asked.filter((node) => !accepted.includes(node));
      accepting.asked = nodes;
      accepting.resendAt = this.#resendTime();
      const again = this.#toOthers({ type: 'accept', vote: accepting.vote }, accepted);
      return evenIfEarly || late.length === 0 ? again : [observe({ type: 'late', nodes: late }), ...again];
    }
    return [];
  }

  #toOthers(message: Message<T>, except: readonly NodeId[]) {
    const { self, nodes } = this.#environment;
    return nodes.filter((node) => node !== self && !except.includes(node)).map((node) => send(node, message));
  }

  #resendTime(): number {
    return this.#environment.now + this.#environment.adaptiveTimeout;
  }

  /** The highest known ballot, if it belongs to another node that appears to be alive. */
  #liveLeader(): Ballot | null {
    const { self, alive } = this.#environment;
    const leader = this.#known.highest;
    return leader !== null && leader.node !== self && alive.has(leader.node) ? leader : null;
  }

  #isPreempted(ballot: Ballot): boolean {
    return compareBallots(this.#known.highest, ballot) > 0;
  }
}

/** A proposer's queue: commands not yet included in a chosen state, and reads waiting for the next accept. */
class ProposalQueue<T extends TypeConfig> {
  readonly #machine: Machine<T>;
  /** One per lane. A command stays queued until a chosen state includes it, even if an accept fails. */
  #commands: T['command'][] = [];
  /** The latest read round of each node that is waiting. */
  #reads: readonly PiggybackedRead[] = [];

  constructor(machine: Machine<T>) {
    this.#machine = machine;
  }

  get isEmpty(): boolean {
    return this.#commands.length === 0 && this.#reads.length === 0;
  }

  get commands(): readonly T['command'][] {
    return this.#commands;
  }

  get hasReads(): boolean {
    return this.#reads.length > 0;
  }

  /** Adds `command`. Only the latest command of each lane is kept. */
  submit(command: T['command']): void {
    const at = this.#commands.findIndex((other) => this.#machine.isSameLane(command, other));
    // Avoid `[-1]`, which V8 treats as a slow named-property lookup.
    const other = at < 0 ? undefined : this.#commands[at];
    if (other === undefined) this.#commands.push(command);
    else if (this.#machine.isLater(command, other)) this.#commands[at] = command;
  }

  keep(isKept: (command: T['command']) => boolean): void {
    this.#commands = this.#commands.filter(isKept);
  }

  piggyback(read: PiggybackedRead): void {
    this.#reads = withRead(this.#reads, read);
  }

  /** Requeues the reads of a failed accept. A newer read from the same reader takes precedence. */
  piggybackAgain(reads: readonly PiggybackedRead[]): void {
    this.#reads = this.#reads.reduce(withRead, reads);
  }

  /** Removes and returns the queued reads, for the accept that will answer them. */
  takeReads(): readonly PiggybackedRead[] {
    const reads = this.#reads;
    this.#reads = [];
    return reads;
  }

  /**
   * Applies all queued commands to `base`. If the clock is not synchronized, commands that need it are dropped
   * like lost messages. Their origins resend them, and take over if this node still doesn't reply.
   */
  applied(base: T['state'], time: number, isSynchronized: boolean): T['state'] {
    const { apply, needsTime } = this.#machine;
    let state = base;
    this.keep((command) => {
      if (!isSynchronized && needsTime(state, command)) return false;
      state = apply(state, command, time);
      return true;
    });
    return state;
  }

  /** Removes the commands that `chosen` includes and returns the replies to their origins. */
  counted(chosen: VoteOf<T>) {
    const results = [];
    const remaining = [];
    for (const command of this.#commands) {
      if (this.#machine.counts(chosen.state, command)) {
        const outcome = this.#machine.outcome(chosen.state, command);
        const origin = this.#machine.origin(command);
        if (outcome !== null) results.push(send(origin, { type: 'counted', slot: chosen.slot, outcome }));
      } else remaining.push(command);
    }
    this.#commands = remaining;
    return results;
  }

  /**
   * Replies to commands that were already applied. Their origins may also have missed the chosen vote, which
   * they need in order to settle pending increments.
   */
  countedAgain(base: VoteOf<T>, chosen: VoteOf<T> | null): Effect<T>[] {
    const counted = this.counted(base);
    if (chosen === null || compareVotes(chosen, base) < 0) return counted;
    return [...counted, ...counted.map(({ to }) => send(to, { type: 'learn', chosen }))];
  }

  /** Forwards all queued commands and reads to another leader, emptying the queue. */
  handOver(leader: Ballot): Effect<T>[] {
    const commands = this.#commands.map((command) => send(leader.node, { type: 'submit', leader, command }));
    const reads = this.takeReads().map((read) =>
      send(leader.node, { type: 'piggybackedRead', leader, ...read }),
    );
    this.#commands = [];
    return [...commands, ...reads];
  }
}

/** Adds `read`, replacing any earlier read from the same reader. */
function withRead(reads: readonly PiggybackedRead[], read: PiggybackedRead): readonly PiggybackedRead[] {
  return [...reads.filter(({ reader }) => reader !== read.reader), read];
}
