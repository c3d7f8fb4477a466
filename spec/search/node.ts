/**
 * One node of a search: the shipped roles of one counter, their durable state, and the effects that wait for the flush.
 * It stands in for src/engine/engine.ts and flushes.ts. Each input is a turn of its own.
 */

import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { CounterEffect, CounterInput, CounterReply } from '../../src/counter/counter.ts';
import type { Pending } from '../../src/counter/sum-batcher.ts';
import { compareBallots, compareVotes, type NodeId } from '../../src/paxos/ballot.ts';
import { majority } from '../../src/paxos/environment.ts';
import type { CounterRegister } from '../../src/store/store.ts';
import { InvariantViolation } from '../history/operation.ts';
import { FIRST_EPOCH } from '../membership.ts';
import type { Roles } from './shipped.ts';

export interface Setting {
  /** The node that gets batches without a live leader. Null: the origin proposes them itself. */
  readonly preferredLeader: NodeId | null;
  /** Whether a majority is asked for a vote, and the others when it does not answer; else all are. */
  readonly isThrifty: boolean;
  readonly minority: 'accept' | 'refuse';
  /** Ticks. */
  readonly commitTimeout: number;
  readonly readTimeout: number;
  /**
   * As in Quorate.tla: the end of a turn is a step of its own, and so is a node's message to itself. A step and the
   * flush that its answer waits for are one.
   */
  readonly isModel: boolean;
}

export type NodeInput =
  | { readonly type: 'message'; readonly from: NodeId; readonly message: CounterMessage }
  | { readonly type: 'increment'; readonly request: number; readonly amount: bigint }
  | { readonly type: 'read'; readonly request: number }
  /** The end of a turn, where it is a step of its own. */
  | { readonly type: 'turn' }
  /** The time passes until something is due. */
  | { readonly type: 'alarm' }
  /** The flush under way is done. */
  | { readonly type: 'flush' }
  /** A flush starts though no effect waits for it. */
  | { readonly type: 'leisure' }
  /** The node stops, and starts again. No other node learns whether a flush under way happened. */
  | { readonly type: 'crash'; readonly flushed: boolean }
  | { readonly type: 'suspect'; readonly node: NodeId }
  | { readonly type: 'trust'; readonly node: NodeId };

export interface World {
  sent(from: NodeId, to: NodeId, message: CounterMessage): void;
  replied(request: number, reply: CounterReply): void;
  /** The whole register is durable. */
  durable(node: NodeId, register: CounterRegister): void;
}

type Leaving = Exclude<CounterEffect, { type: 'persist' | 'observe' }>;

interface Flush {
  readonly register: CounterRegister | null;
  readonly pending: { readonly records: Pending | null } | null;
  readonly held: Leaving[];
}

/** The messages to itself that a node of the model receives in a step of their own. */
const APART: readonly CounterMessage['type'][] = ['submit', 'accept', 'accepted'];

/** Ticks; a constant, since no claim of the protocol depends on how long one waits. */
const ADAPTIVE_TIMEOUT = 20;

export class SearchedNode {
  register: CounterRegister = { promise: null, vote: null, chosen: null };
  pending: Pending | null = null;
  unwritten: 'nothing' | 'later' | 'now' = 'nothing';
  registerIsUnwritten = false;
  recordsAreUnwritten = false;
  isNeeded = false;
  held: Leaving[] = [];
  flush: Flush | null = null;
  environment: ReturnType<typeof environmentOf>;
  counter: InstanceType<Roles['Counter']>;
  readonly roles: () => Roles;
  readonly world: () => World;
  readonly setting: () => Setting;

  /** Functions hold the things that are no state of this node, which keeps them out of its text. */
  constructor(self: NodeId, nodes: readonly NodeId[], roles: Roles, setting: Setting, world: World) {
    this.roles = () => roles;
    this.world = () => world;
    this.setting = () => setting;
    this.environment = environmentOf(self, nodes, 1, setting);
    this.counter = this.#load();
  }

  take(input: NodeInput): void {
    const { environment } = this;
    switch (input.type) {
      case 'message':
      case 'increment':
      case 'turn':
        this.#turn([input]);
        break;
      case 'read':
        this.#turn([{ ...input, all: false, deadline: environment.now + this.setting().readTimeout }]);
        break;
      case 'alarm':
        environment.now = Math.max(this.counter.alarm ?? 0, environment.now + 1);
        this.#turn([{ type: 'tick' }]);
        break;
      case 'suspect':
      case 'trust':
        this.#review(input);
        break;
      case 'leisure':
        this.isNeeded = true;
        this.#start();
        break;
      case 'flush':
        this.#flushed();
        break;
      case 'crash':
        this.#crash(input.flushed);
        break;
    }
  }

  /** Core.#livenessChanged */
  #review({ type, node }: NodeInput & { type: 'suspect' | 'trust' }): void {
    const alive = new Set(this.environment.alive);
    if (type === 'trust') alive.add(node);
    else alive.delete(node);
    this.environment.alive = alive;
    this.#turn(this.counter.isBusy ? [{ type: 'liveness' }] : []);
  }

  /** Engine.run: a node's messages to itself belong to the same turn. */
  #turn(inputs: CounterInput[]): void {
    let touched = inputs.length > 0;
    while (touched) {
      for (let input = inputs.shift(); input !== undefined; input = inputs.shift()) this.#step(input, inputs);
      if (!this.setting().isModel) this.#step({ type: 'turn' }, inputs);
      touched = inputs.length > 0;
    }
    if (this.setting().isModel && this.unwritten !== 'nothing') this.isNeeded = true;
    this.#start();
    if (this.setting().isModel && this.flush !== null) this.#flushed();
  }

  #step(input: CounterInput, inbox: CounterInput[]): void {
    for (const effect of this.counter.step(input)) {
      if (effect.type === 'observe') continue;
      if (effect.type === 'persist') this.#persist(effect.what, effect.when);
      else if (effect.release !== 'after flush' || !this.#lead(effect)) this.#carryOut(effect, inbox);
    }
  }

  #persist(what: 'register' | 'records', when: 'now' | 'later'): void {
    if (what === 'register') this.registerIsUnwritten = true;
    else this.recordsAreUnwritten = true;
    if (when === 'now' || this.unwritten === 'nothing') this.unwritten = when;
    if (when === 'now') this.isNeeded = true;
  }

  #lead(effect: Leaving): boolean {
    if (this.unwritten === 'now') this.held.push(effect);
    else if (this.flush !== null) this.flush.held.push(effect);
    else return false;
    return true;
  }

  #carryOut(effect: Leaving, inbox: CounterInput[]): void {
    const { self } = this.environment;
    if (effect.type === 'reply') {
      this.world().replied(effect.request, effect.reply);
      return;
    }
    this.#heed(effect.message);
    this.world().sent(self, effect.to, effect.message);
    const isApart = this.setting().isModel && APART.includes(effect.message.type);
    if (effect.to === self && !isApart) inbox.push({ type: 'message', from: self, message: effect.message });
  }

  /** Persist before send: an acceptor's promise and vote are in its store before it reports them. */
  #heed(message: CounterMessage): void {
    const { promise, vote } = this.register;
    const isKept =
      message.type === 'promise'
        ? compareBallots(promise, message.ballot) >= 0 && compareVotes(vote, message.vote) >= 0
        : message.type === 'accepted'
          ? compareBallots(promise, message.ballot) >= 0 && compareVotes(vote, message) >= 0
          : message.type === 'readReply'
            ? compareVotes(vote, message.vote) >= 0
            : true;
    if (!isKept) throw new InvariantViolation(`${message.type} leaves before what it says is durable`);
  }

  /** GroupCommit.start */
  #start(): void {
    if (this.flush !== null || !this.isNeeded) return;
    this.flush = {
      register: this.registerIsUnwritten ? this.counter.register : null,
      pending: this.recordsAreUnwritten ? { records: this.counter.pending } : null,
      held: this.held,
    };
    this.held = [];
    this.isNeeded = false;
    this.unwritten = 'nothing';
    this.registerIsUnwritten = false;
    this.recordsAreUnwritten = false;
  }

  #write({ register, pending }: Flush): void {
    if (pending !== null) this.pending = pending.records;
    if (register === null) return;
    if (compareVotes(register.chosen, this.register.chosen) < 0)
      throw new InvariantViolation('a durable chosen goes down');
    this.register = register;
    this.world().durable(this.environment.self, register);
  }

  #flushed(): void {
    const { flush } = this;
    if (flush === null) throw new RangeError('there is no flush under way');
    this.flush = null;
    this.#write(flush);
    const inbox: CounterInput[] = [];
    for (const effect of flush.held) this.#carryOut(effect, inbox);
    this.#turn(inbox);
  }

  #crash(flushed: boolean): void {
    if (flushed && this.flush !== null) this.#write(this.flush);
    this.flush = null;
    this.held = [];
    this.isNeeded = false;
    this.unwritten = 'nothing';
    this.registerIsUnwritten = false;
    this.recordsAreUnwritten = false;
    const { self, nodes, incarnation } = this.environment;
    this.environment = environmentOf(self, nodes, incarnation + 1, this.setting());
    this.counter = this.#load();
    // The node has loaded pending increments, and has to send them again.
    if (this.counter.isBusy) this.#turn([{ type: 'liveness' }]);
  }

  #load() {
    const { Counter } = this.roles();
    return new Counter(this.environment, this.register, this.pending, () => this);
  }
}

function thrifty(self: NodeId, nodes: readonly NodeId[]): NodeId[] {
  const place = nodes.indexOf(self);
  const all = [...nodes.slice(place), ...nodes.slice(0, place)];
  return all.slice(0, majority(nodes.length));
}

function environmentOf(self: NodeId, nodes: readonly NodeId[], incarnation: number, setting: Setting) {
  const alive = new Set(nodes);
  const environment = {
    ...FIRST_EPOCH,
    self,
    nodes,
    isLinked: (node: NodeId): boolean => alive.has(node),
    incarnation,
    now: 0,
    time: 0,
    alive,
    preferredLeader: setting.preferredLeader ?? self,
    quorum: setting.isThrifty ? thrifty(self, nodes) : nodes,
    isTraced: false,
    isSynchronized: true,
    adaptiveTimeout: ADAPTIVE_TIMEOUT,
    hedge: ADAPTIVE_TIMEOUT,
    sequence: 0,
    random: () => 0,
    nextSequence: () => {
      environment.sequence += 1;
      return environment.sequence;
    },
    get lastSequence(): number {
      return environment.sequence;
    },
    minority: setting.minority,
    commitTimeout: setting.commitTimeout,
  };
  return environment;
}
