import { Acceptor } from './acceptor.ts';
import { type Ballot, compareBallots, compareVotes, epochOf, type NodeId, type VoteId } from './ballot.ts';
import { type Effect, joined, persist, send } from './effects.ts';
import { type Environment, earlier, type Known, type Machine } from './environment.ts';
import { Learner } from './learner.ts';
import type { Message, PiggybackedRead, Register, RoundId, TypeConfig, VoteOf } from './message.ts';
import { Proposer, type ProposerInput } from './proposer.ts';
import { Reader, type ReaderInput, type ReadReply } from './reader.ts';
import { type Query, Transfer } from './transfer.ts';

/** Messages addressed to this node's batchers rather than to the replica. */
export type OriginMessage = 'counted' | 'flushPending';

/** The Paxos roles of one register on one node. Pure: it returns effects and never executes them. */
export class Replica<T extends TypeConfig> {
  readonly #environment: Environment;
  readonly #watermark: () => T['watermark'] | null;
  readonly #durable: () => Register<T>;
  readonly #acceptor: Acceptor<T['state']>;
  readonly #learner: Learner<T['state']>;
  readonly #proposer: Proposer<T>;
  readonly #reader: Reader<T>;
  readonly #transfer: Transfer<T>;
  readonly #known: Known<T>;

  /**
   * `durable` returns the register as it would be recovered after a crash. `isBehindCursor` returns whether
   * this epoch's bulk state transfer has already passed this register.
   */
  constructor(
    machine: Machine<T>,
    environment: Environment,
    register: Register<T>,
    watermark: () => T['watermark'] | null,
    durable: () => Register<T>,
    isBehindCursor: () => boolean = () => true,
  ) {
    this.#environment = environment;
    this.#watermark = watermark;
    this.#durable = durable;
    this.#acceptor = new Acceptor(register.promise, register.vote);
    this.#learner = new Learner(register.chosen);
    this.#known = new LocalKnowledge(register.promise, this.#learner);
    this.#see(register.chosen?.ballot ?? null);
    this.#proposer = new Proposer(machine, environment, this.#known);
    this.#reader = new Reader(machine, environment, this.#known);
    this.#transfer = new Transfer(environment, this.#acceptor, durable, isBehindCursor);
  }

  /** The state that must be persisted. */
  get register(): Register<T> {
    return { promise: this.#acceptor.promise, vote: this.#acceptor.vote, chosen: this.#learner.chosen };
  }

  get chosen(): VoteOf<T> | null {
    return this.#learner.chosen;
  }

  /** The highest known ballot. Its owner is presumed to be the leader. */
  get highest(): Ballot | null {
    return this.#known.highest;
  }

  get isProposing(): boolean {
    return this.#proposer.busy;
  }

  /** Whether any node has yet to be sent the latest vote chosen here. */
  get isNotifying(): boolean {
    return this.#proposer.isNotifying;
  }

  get isReading(): boolean {
    return this.#reader.busy;
  }

  get isTransferring(): boolean {
    return this.#transfer.alarm !== null;
  }

  /** Whether this node holds a vote at least as high as any vote chosen in an earlier epoch. */
  get isTransferred(): boolean {
    return this.#transfer.isDone;
  }

  /** The tick at which `tick` next has work, or null. */
  get alarm(): number | null {
    return earlier(this.#transfer.alarm, earlier(this.#proposer.alarm, this.#reader.alarm));
  }

  step(input: ReaderInput<T> & { type: 'read' | 'turn' }): Effect<T, ReadReply<T>>[] {
    return this.#reader.step(input);
  }

  tick(): Effect<T, ReadReply<T>>[] {
    const transfer = this.#transfer.tick();
    return [...transfer, ...this.#proposer.step({ type: 'tick' }), ...this.#reader.step({ type: 'tick' })];
  }

  /** Starts a new epoch, abandoning the previous epoch's ballots and read rounds. */
  enterEpoch(): Effect<T, ReadReply<T>>[] {
    this.#transfer.reset();
    return [...this.#proposer.step({ type: 'epoch' }), ...this.#reader.step({ type: 'epoch' })];
  }

  transfer(): Effect<T>[] {
    return this.isTransferred || !this.#environment.isVoter ? [] : this.#transfer.begin();
  }

  liveness(): Effect<T, ReadReply<T>>[] {
    return [...this.#proposer.step({ type: 'liveness' }), ...this.#reader.step({ type: 'liveness' })];
  }

  /**
   * Requests from another epoch are ignored, because that epoch has different voters. Every other message
   * either identifies the request it replies to or reports a chosen vote, which is valid in any epoch.
   */
  receive(from: NodeId, message: Exclude<Message<T>, { type: OriginMessage }>): Effect<T, ReadReply<T>>[] {
    const { epoch } = this.#environment;
    switch (message.type) {
      case 'prepare':
        if (epochOf(message.ballot) !== epoch) return [];
        return this.#waits(from, message) ?? this.#prepare(from, message.ballot);
      case 'accept':
        return epochOf(message.vote.ballot) === epoch ? this.#accept(from, message.vote) : [];
      case 'promise': {
        const learned = message.chosen === null ? [] : this.#learn(message.chosen);
        return joined(learned, this.#proposer.step({ ...message, from }));
      }
      case 'accepted': {
        const { ballot, slot } = message;
        return this.#proposer.step({ type: 'accepted', from, ballot, slot });
      }
      case 'nack':
        this.#see(message.promised);
        return this.#proposer.step(message);
      case 'chosen':
        return this.#notice(from, message);
      case 'fetch':
        return this.chosen !== null && this.#learner.knows(message)
          ? [send(from, { type: 'learn', chosen: this.chosen })]
          : [];
      case 'learn':
        return this.#learn(message.chosen);
      case 'submit':
        return this.#route(message.leader, { type: 'command', command: message.command });
      case 'piggybackedRead':
        return this.#piggyback(message.leader, message);
      case 'piggybackedReply':
        return [...this.#learn(message.vote), ...this.#reader.step(message)];
      case 'read':
        if (message.epoch !== epoch) return [];
        return this.#waits(from, message) ?? this.#answer(from, message.round);
      case 'readReply':
        this.#see(message.promised);
        return this.#reader.step({ type: 'readReply', from, round: message.round, answer: message });
      case 'transfer': {
        const { vote, isTransferred } = this.#transfer.priorVote;
        const { self, before } = this.#environment;
        if (message.epoch !== epoch || !(isTransferred || before.includes(self))) return [];
        return [send(from, { type: 'transferReply', epoch, vote, chosen: this.chosen, isTransferred })];
      }
      case 'transferReply': {
        if (message.epoch === epoch) this.#transfer.receive(from, message);
        const learned = message.chosen === null ? [] : this.#learn(message.chosen);
        return [...learned, ...this.#finishTransfer()];
      }
    }
  }

  /** Defers a query until the register is transferred. Returns null if the query can be answered now. */
  #waits(from: NodeId, query: Query<T>): Effect<T, ReadReply<T>>[] | null {
    if (!this.#environment.isVoter || this.#transfer.canAnswer(query)) return null;
    return [...this.#transfer.wait(from, query), ...this.#finishTransfer()];
  }

  #finishTransfer(): Effect<T, ReadReply<T>>[] {
    const effects = this.#transfer.tryComplete();
    const queries = this.#transfer.takeReady();
    return [...effects, ...queries.flatMap(([from, query]) => this.receive(from, query))];
  }

  #prepare(from: NodeId, ballot: Ballot): Effect<T>[] {
    this.#see(ballot);
    const verdict = this.#acceptor.step({ type: 'prepare', ballot });
    if (verdict === 'rejected') return this.#nack(from, ballot);
    const answer = send(from, { type: 'promise', ballot, vote: this.#acceptor.vote, chosen: this.chosen });
    return verdict === 'promised' ? [persist('register', 'now'), answer] : [answer];
  }

  #accept(from: NodeId, vote: VoteOf<T>): Effect<T>[] {
    const { ballot, slot } = vote;
    this.#see(ballot);
    const verdict = this.#acceptor.step({ type: 'accept', vote });
    if (verdict === 'rejected') return this.#nack(from, ballot);
    const answer = send(from, { type: 'accepted', ballot, slot });
    return verdict === 'accepted' ? [persist('register', 'now'), answer] : [answer];
  }

  #nack(to: NodeId, ballot: Ballot): Effect<T>[] {
    const { promise } = this.#acceptor;
    return promise === null ? [] : [send(to, { type: 'nack', ballot, promised: promise })];
  }

  #notice(from: NodeId, id: VoteId): Effect<T, ReadReply<T>>[] {
    this.#see(id.ballot);
    switch (this.#learner.notice(id, this.#acceptor.vote)) {
      case 'known':
        return [];
      case 'learned':
        return this.#learned();
      case 'missing':
        return [send(from, { type: 'fetch', ballot: id.ballot, slot: id.slot })];
    }
  }

  #learn(vote: VoteOf<T>): Effect<T, ReadReply<T>>[] {
    this.#see(vote.ballot);
    return this.#learner.learn(vote) ? this.#learned() : [];
  }

  #learned(): Effect<T, ReadReply<T>>[] {
    const { chosen } = this;
    return chosen === null
      ? []
      : [persist('register', 'later'), ...this.#reader.step({ type: 'learned', chosen })];
  }

  /** Replies from the durable register, because a reader must not count a vote that a crash could lose. */
  #answer(to: NodeId, round: RoundId): Effect<T>[] {
    const { promise: promised, vote } = this.#durable();
    const watermark = this.#watermark();
    return [send(to, { type: 'readReply', round, promised, vote, chosen: this.chosen, watermark })];
  }

  /** Answers the read if this node knows a high enough chosen vote. Otherwise routes it to the leader. */
  #piggyback(sender: Ballot | null, { reader, round, highest }: PiggybackedRead): Effect<T>[] {
    const { chosen } = this;
    return chosen !== null && compareVotes(chosen, highest) >= 0
      ? [send(reader, { type: 'piggybackedReply', round, vote: chosen })]
      : this.#route(sender, { type: 'piggybackedRead', reader, round, highest });
  }

  /**
   * Forwards work to the leader. The local proposer handles it instead if it has a ballot or if no other
   * leader is alive. If the sender already knew of this leader and still sent the work here, this node takes
   * over by running phase 1.
   */
  #route(
    sender: Ballot | null,
    work: ProposerInput<T> & { type: 'command' | 'piggybackedRead' },
  ): Effect<T>[] {
    const { self, alive, isVoter, preferredLeader } = this.#environment;
    const leader = this.#known.highest;
    this.#see(sender);
    if (!isVoter) {
      const isUp = leader !== null && alive.has(leader.node) && compareBallots(leader, sender) > 0;
      const to = isUp ? leader.node : preferredLeader;
      if (to === self) return [];
      return work.type === 'command'
        ? [send(to, { type: 'submit', leader, command: work.command })]
        : [send(to, { ...work, leader })];
    }
    const stays =
      this.#proposer.engaged ||
      leader === null ||
      leader.node === self ||
      !alive.has(leader.node) ||
      compareBallots(leader, sender) <= 0;
    if (stays) return this.#proposer.step(work);
    return work.type === 'command'
      ? [send(leader.node, { type: 'submit', leader, command: work.command })]
      : [send(leader.node, { ...work, leader })];
  }

  /** Ignores ballots from later epochs, which would hide the highest round of the current epoch. */
  #see(ballot: Ballot | null): void {
    if (ballot !== null && epochOf(ballot) > this.#environment.epoch) return;
    if (compareBallots(ballot, this.#known.highest) > 0) this.#known.highest = ballot;
  }
}

/**
 * A class because V8 gives each object literal with a getter its own hidden class, which makes reads slow.
 */
class LocalKnowledge<T extends TypeConfig> implements Known<T> {
  highest: Ballot | null;
  readonly #learner: Learner<T['state']>;

  constructor(highest: Ballot | null, learner: Learner<T['state']>) {
    this.highest = highest;
    this.#learner = learner;
  }

  get chosen(): VoteOf<T> | null {
    return this.#learner.chosen;
  }
}
