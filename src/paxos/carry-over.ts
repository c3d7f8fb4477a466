import type { Acceptor } from './acceptor.ts';
import { type Ballot, epochOf, highestBallot, highestVote, type NodeName, startOf } from './ballot.ts';
import { type Effect, persist, send } from './effects.ts';
import { type Environment, isMajority } from './environment.ts';
import type { Message, Register, Shape, VoteOf } from './message.ts';

/** A message that a voter answers only once it has carried the register over. */
export type Question<T extends Shape> = Message<T> & { readonly type: 'prepare' | 'read' };

/** A node's answer to a node that carries the register over. */
export interface Legacy<T extends Shape> {
  readonly vote: VoteOf<T> | null;
  /** The node is a voter of this epoch, and has carried the register over itself. */
  readonly isCarriedOver: boolean;
}

/**
 * Carries a register over into a new epoch (docs/protocol.md, "Carrying over"). From then on this node holds a
 * vote at least as high as all that was chosen in earlier epochs. It asks the voters of the epoch before and
 * those of this one. A majority of the former is enough, and so is one of the latter that is done.
 */
export class CarryOver<T extends Shape> {
  readonly #environment: Environment;
  readonly #acceptor: Acceptor<T['state']>;
  readonly #durable: () => Register<T>;
  readonly #isSwept: () => boolean;
  /** The latest question of each node and type. */
  #questions: readonly (readonly [NodeName, Question<T>])[] = [];
  #heard: Map<NodeName, Legacy<T>> | null = null;
  #askAgainAt = 0;

  /** `isSwept`: whether this node has gone through all registers up to this one in this epoch. */
  constructor(
    environment: Environment,
    acceptor: Acceptor<T['state']>,
    durable: () => Register<T>,
    isSwept: () => boolean,
  ) {
    this.#environment = environment;
    this.#acceptor = acceptor;
    this.#durable = durable;
    this.#isSwept = isSwept;
  }

  get isDone(): boolean {
    return this.#isOfThisEpoch(this.#acceptor.promise);
  }

  get alarm(): number | null {
    return this.#heard === null ? null : this.#askAgainAt;
  }

  get legacy(): Legacy<T> {
    return { vote: this.#acceptor.vote, isCarriedOver: this.#environment.isVoter && this.isDone };
  }

  /** Whether this node can answer `question` now. A read is answered from the durable register. */
  answers(question: Question<T>): boolean {
    return question.type === 'read' ? this.#isOfThisEpoch(this.#durable().promise) : this.isDone;
  }

  /** Keeps `question` until it can be answered. */
  wait(from: NodeName, question: Question<T>): Effect<T>[] {
    const at = this.#questions.findIndex(([node, { type }]) => node === from && type === question.type);
    this.#questions = this.#questions.toSpliced(at < 0 ? Infinity : at, 1, [from, question]);
    return this.isDone ? [this.#wake] : this.begin();
  }

  begin(): Effect<T>[] {
    if (this.#heard !== null) return [];
    const { self, before } = this.#environment;
    this.#heard = new Map();
    if (before.includes(self)) this.#heard.set(self, this.legacy);
    return this.#ask();
  }

  /** Notes the answer of `from`. */
  hear(from: NodeName, legacy: Legacy<T>): void {
    this.#heard?.set(from, legacy);
  }

  /** Takes the highest vote heard, if that is enough. */
  take(): Effect<T>[] {
    const heard = this.#heard;
    const { before, epoch } = this.#environment;
    if (heard === null || this.isDone) {
      this.#heard = null;
      return [];
    }
    const isEnough =
      [...heard.values()].some(({ isCarriedOver }) => isCarriedOver) || isMajority(before, [...heard.keys()]);
    if (!isEnough) return [];
    this.#heard = null;
    const vote = highestVote([this.#acceptor.vote, ...[...heard.values()].map((legacy) => legacy.vote)]);
    this.#acceptor.vote = vote;
    this.#acceptor.promise = highestBallot(this.#acceptor.promise, startOf(epoch), vote?.ballot ?? null);
    return [persist('register', 'now'), this.#wake];
  }

  /** Removes and returns the questions that can be answered now. */
  takeAnswerable(): (readonly [NodeName, Question<T>])[] {
    const answerable = this.#questions.filter(([, question]) => this.answers(question));
    this.#questions = this.#questions.filter((one) => !answerable.includes(one));
    return answerable;
  }

  tick(): Effect<T>[] {
    if (this.#heard === null || this.#environment.now < this.#askAgainAt) return [];
    // The node may have gone through all registers meanwhile. The others may have ended since.
    return this.isDone ? [this.#wake] : this.#ask();
  }

  /** The epoch ends, and with it all questions. */
  reset(): void {
    this.#questions = [];
    this.#heard = null;
  }

  /** Comes back to this node when the register is durable. */
  get #wake(): Effect<T> {
    const { self, epoch } = this.#environment;
    return send(self, { type: 'carryOverReply', epoch, chosen: null, ...this.legacy });
  }

  #isOfThisEpoch(promise: Ballot | null): boolean {
    const { epoch } = this.#environment;
    return epoch === 1 || (promise !== null && epochOf(promise) === epoch) || this.#isSwept();
  }

  #ask(): Effect<T>[] {
    const { self, before, nodes, epoch, now, adaptiveTimeout } = this.#environment;
    this.#askAgainAt = now + adaptiveTimeout;
    // Also asks the nodes that have answered: they may have carried the register over since.
    const others = new Set([...before, ...nodes].filter((node) => node !== self));
    return [...others].map((node) => send(node, { type: 'carryOver', epoch }));
  }
}
