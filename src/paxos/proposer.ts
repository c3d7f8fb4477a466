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
  /** The nodes that got the accept: at first a majority. */
  asked: readonly NodeId[];
  readonly accepted: NodeId[];
  /** Reads that get this vote once it is chosen, at most one per reader. */
  reads: readonly PiggybackedRead[];
  resendAt: number;
}

/** The phases of a proposer. `proposer.ts` shows the transitions. */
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
      /** The last vote proposed in this ballot; at first the base. */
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
 * Runs phase 1 once per ballot, then phase 2 as long as the ballot lasts (Paxos Made Simple, section 3). Each
 * accept contains every waiting command, one per origin. One accept is under way at a time.
 *
 *   idle ──> preparing ──> leading ──> pausing ──> preparing …
 *
 * A higher ballot ends `preparing` and `leading`. If its node is alive, the waiting commands go there, and
 * this proposer is `idle`. Otherwise it pauses and tries again.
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

  /** Whether this node proposes new commands itself: it has a ballot, and knows of no higher one. */
  get engaged(): boolean {
    const phase = this.#phase;
    if (phase.name === 'preparing') return true;
    return phase.name === 'leading' && (phase.accepting !== null || !this.#isPreempted(phase.ballot));
  }

  get busy(): boolean {
    return !this.#waiting.isEmpty || this.#phase.name === 'preparing' || this.#accepting() !== null;
  }

  /** Whether some node has not been told the latest chosen vote. */
  get isNotifying(): boolean {
    return this.#learner.alarm !== null;
  }

  /** The tick at which `tick` has something to do. Null if there is nothing or no majority. */
  get alarm(): number | null {
    return earlier(this.#learner.alarm, majorityAlive(this.#environment) ? this.#phaseAlarm() : null);
  }

  #phaseAlarm(): number | null {
    const phase = this.#phase;
    if (phase.name === 'pausing') return this.#waiting.isEmpty ? null : phase.until;
    // There is nothing to resend while this node's own promise waits for the disk.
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
        // Their readers begin new rounds.
        this.#waiting.takeReads();
        this.#waiting.keep((command) => this.#environment.isVoter && this.#isListed(command));
        return this.#resume();
    }
  }

  /** Only nodes of this epoch have commands. Those of others may be counted already, and forgotten. */
  #isListed(command: T['command']): boolean {
    const { nodes, leavers } = this.#environment;
    const origin = this.#machine.origin(command);
    return nodes.includes(origin) || leavers.includes(origin);
  }

  /** The accept under way answers the read, unless its vote is below `highest`: then the next one does. */
  #piggyback({ reader, round, highest }: PiggybackedRead) {
    const accepting = this.#accepting();
    const isAnswered = accepting !== null && compareVotes(accepting.vote, highest) >= 0;
    const read = { reader, round, highest };
    if (isAnswered) accepting.reads = withRead(accepting.reads, read);
    else this.#waiting.piggyback(read);
    return this.#advance();
  }

  /** Goes on after a pause, or after a time without a majority. Another node may lead the register by now. */
  #resume(): Effect<T>[] {
    const isIdle = this.#phase.name === 'idle' || this.#phase.name === 'pausing';
    const leader = isIdle && !this.#waiting.isEmpty ? this.#liveLeader() : null;
    return leader === null ? this.#advance() : this.#handOver(leader);
  }

  /** Starts the next phase or the next accept, if something waits for it. */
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

  /** Phase 1: takes a round above every ballot seen. */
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

  /** Phase 1 is won: the highest vote among the promises of a majority is the base. */
  #lead(ballot: Ballot, promises: ReadonlyMap<NodeId, Promised<T>>) {
    const promised = [...promises.keys()];
    const base = highestVote([...promises.values()].map(({ vote }) => vote));
    const chosen = highestVote([...promises.values()].map((one) => one.chosen));
    // Invariant: the base is at or above every vote chosen in a lower ballot (Paxos Made Simple, P2c). If
    // not, an acceptor has lost a promise. A vote chosen in a higher ballot only shows that this one is over.
    if (compareVotes(chosen, base) > 0 && compareBallots(chosen?.ballot ?? null, ballot) < 0) {
      throw new Error(
        `ballot ${ballot.round}.${ballot.node} starts below a chosen vote: a node runs on old or lost data`,
      );
    }
    const latestIsChosen = base === null || compareVotes(chosen, base) === 0;
    const leading = { ballot, latest: base, latestIsChosen, accepting: null };
    this.#phase = { name: 'leading', ...leading, promised };
    return this.#advance();
  }

  /** Phase 2: proposes the latest state with every waiting command applied. */
  #accept(phase: Phase<T> & { name: 'leading' }) {
    const { ballot, latest } = phase;
    const { nodes, quorum, now, time, isSynchronized, hedge, isTraced, gone } = this.#environment;
    const base = this.#machine.without(latest?.state ?? this.#machine.zero, gone);
    const { state, declined } = this.#waiting.applied(base, latest?.slot ?? 0, time, isSynchronized);
    const nothingNew = state === base && phase.latestIsChosen && !this.#waiting.hasReads;
    if (nothingNew)
      return latest === null
        ? declined
        : joined(declined, this.#waiting.countedAgain(latest, this.#known.chosen));
    const vote: VoteOf<T> = { ballot, slot: (latest?.slot ?? 0) + 1, state };
    phase.latest = vote;
    phase.latestIsChosen = false;
    // The accept goes to a quorum first ("thrifty" in Moraru, Andersen and Kaminsky, There Is More Consensus
    // in Egalitarian Parliaments, 2013). If an answer is late, it goes to all nodes ("hedged" in Dean and
    // Barroso, The Tail at Scale, 2013).
    const resendAt = quorum.length < nodes.length ? now + hedge : this.#resendTime();
    phase.accepting = { vote, asked: quorum, accepted: [], reads: this.#waiting.takeReads(), resendAt };
    const { promised } = phase;
    phase.promised = null;
    const isNew = (command: T['command']) => !this.#machine.counts(base, command);
    const commands = isTraced ? this.#waiting.commands.filter(isNew) : [];
    const traceInfo = { type: 'accept', base: latest, commands, time, promised } as const;
    const accepts = quorum.map((node) => send(node, { type: 'accept', vote }, undefined, traceInfo));
    return joined<Effect<T>>(declined, accepts);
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
    // A doubled message causes a nack that names this very ballot. A late one names an earlier ballot.
    if (compareBallots(ballot, phase.ballot) !== 0 || compareBallots(promised, ballot) <= 0) return [];
    return this.#end();
  }

  /** Gives up this ballot for good. Waiting commands go to the new leader if it is alive. */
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

  /** Repeats unanswered messages when their time is up, or `evenIfEarly` when a link has changed. */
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

  /** The highest known ballot, if it belongs to another node that is not suspected. */
  #liveLeader(): Ballot | null {
    const { self, alive } = this.#environment;
    const leader = this.#known.highest;
    return leader !== null && leader.node !== self && alive.has(leader.node) ? leader : null;
  }

  #isPreempted(ballot: Ballot): boolean {
    return compareBallots(this.#known.highest, ballot) > 0;
  }
}

/** The queue of a proposer: commands that no chosen state counts yet, and reads for the next accept. */
class ProposalQueue<T extends TypeConfig> {
  readonly #machine: Machine<T>;
  /** One per lane. A command stays until a chosen state counts it, even if an accept fails. */
  #commands: T['command'][] = [];
  /** One per reader. */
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
    // Not `[-1]`: V8 would look that up as a name.
    const other = at < 0 ? undefined : this.#commands[at];
    if (other === undefined) this.#commands.push(command);
    else if (this.#machine.isLater(command, other)) this.#commands[at] = command;
  }

  /** Removes the commands that are not `kept`. */
  keep(isKept: (command: T['command']) => boolean): void {
    this.#commands = this.#commands.filter(isKept);
  }

  piggyback(read: PiggybackedRead): void {
    this.#reads = withRead(this.#reads, read);
  }

  /** Takes back the reads of a failed accept. A later read of the same reader replaces an earlier one. */
  piggybackAgain(reads: readonly PiggybackedRead[]): void {
    this.#reads = this.#reads.reduce(withRead, reads);
  }

  /** Removes the waiting reads and returns them, for an accept that will answer them. */
  takeReads(): readonly PiggybackedRead[] {
    const reads = this.#reads;
    this.#reads = [];
    return reads;
  }

  /**
   * Applies all commands to `base`. Those that it has no room for are removed, and their origins are results: the
   * commands would be applied in vain again and again. Without a synchronized clock, those that need it are dropped
   * like lost messages. Their origins send them again, and take over if this node still doesn't answer.
   */
  applied(base: T['state'], slot: number, time: number, isSynchronized: boolean) {
    const { apply, needsTime, counts, outcome, origin } = this.#machine;
    const declined: Effect<T>[] = [];
    let state = base;
    this.keep((command) => {
      if (!isSynchronized && needsTime(state, command)) return false;
      const before = state;
      state = apply(before, command, time);
      if (state !== before || counts(state, command)) return true;
      const results = outcome(state, command);
      if (results !== null) declined.push(send(origin(command), { type: 'counted', slot, outcome: results }));
      return false;
    });
    return { state, declined };
  }

  /** Removes the commands that `chosen` counts, and returns the results for their origins. */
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
   * Answers commands that were counted before. Their origins may have missed the chosen vote too, and need it
   * to settle pending increments.
   */
  countedAgain(base: VoteOf<T>, chosen: VoteOf<T> | null): Effect<T>[] {
    const counted = this.counted(base);
    if (chosen === null || compareVotes(chosen, base) < 0) return counted;
    return [...counted, ...counted.map(({ to }) => send(to, { type: 'learn', chosen }))];
  }

  /** Sends all commands and reads to another leader, and removes them here. */
  handOver(leader: Ballot): Effect<T>[] {
    const commands = this.#commands.map((command) => send(leader.node, { type: 'submit', leader, command }));
    const reads = this.takeReads().map((read) =>
      send(leader.node, { type: 'piggybackedRead', leader, ...read }),
    );
    this.#commands = [];
    return [...commands, ...reads];
  }
}

/** Adds `read`, which replaces an earlier one of the same reader. */
function withRead(reads: readonly PiggybackedRead[], read: PiggybackedRead): readonly PiggybackedRead[] {
  return [...reads.filter(({ reader }) => reader !== read.reader), read];
}
