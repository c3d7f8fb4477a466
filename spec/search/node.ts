/**
 * One node in a search: the production roles for one counter, their durable state, and the effects waiting
 * for a flush. It stands in for src/engine. Each input is handled in its own turn.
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
  /** The node that gets batches when no leader is alive. If null, the origin proposes them itself. */
  readonly preferredLeader: NodeId | null;
  /** Whether accepts go to a majority first and to the other nodes only after a timeout. */
  readonly isThrifty: boolean;
  readonly minority: 'accept' | 'reject';
  /** In ticks. */
  readonly commitTimeout: number;
  readonly readTimeout: number;
  /**
   * Whether to take the same steps as Quorate.tla. The end of a turn and a node's message to itself are then
   * separate steps, while a step and the flush that its reply waits for are a single one.
   */
  readonly isModel: boolean;
}

export type NodeInput =
  | { readonly type: 'message'; readonly from: NodeId; readonly message: CounterMessage }
  | { readonly type: 'increment'; readonly request: number; readonly amount: bigint }
  | { readonly type: 'read'; readonly request: number }
  /** The end of a turn, when that is a separate step. */
  | { readonly type: 'turn' }
  /** Time advances to the next timeout. */
  | { readonly type: 'alarm' }
  /** The flush in progress completes. */
  | { readonly type: 'flush' }
  /** A flush starts even though no effect is waiting for it. */
  | { readonly type: 'lazyFlush' }
  /** The node crashes and restarts. Other nodes can't tell whether a flush in progress completed. */
  | { readonly type: 'crash'; readonly flushed: boolean }
  | { readonly type: 'suspect'; readonly node: NodeId }
  | { readonly type: 'trust'; readonly node: NodeId };

export interface World {
  sent(from: NodeId, to: NodeId, message: CounterMessage): void;
  replied(request: number, reply: CounterReply): void;
  /** Called when the register has been flushed. */
  durable(node: NodeId, register: CounterRegister): void;
}

type Outgoing = Exclude<CounterEffect, { type: 'persist' | 'observe' }>;

interface Flush {
  readonly register: CounterRegister | null;
  readonly pending: { readonly records: Pending | null } | null;
  readonly held: Outgoing[];
}

/** The messages to itself that a node in the model receives in a separate step. */
const APART: readonly CounterMessage['type'][] = ['submit', 'accept', 'accepted'];

/** In ticks. It can be constant, because no safety property depends on how long a node waits. */
const ADAPTIVE_TIMEOUT = 20;

export class SearchedNode {
  register: CounterRegister = { promise: null, vote: null, chosen: null };
  pending: Pending | null = null;
  unwritten: 'nothing' | 'later' | 'now' = 'nothing';
  registerIsUnwritten = false;
  recordsAreUnwritten = false;
  isNeeded = false;
  held: Outgoing[] = [];
  flush: Flush | null = null;
  environment: ReturnType<typeof environmentOf>;
  counter: InstanceType<Roles['Counter']>;
  readonly roles: () => Roles;
  readonly world: () => World;
  readonly setting: () => Setting;

  /** Dependencies are wrapped in functions to keep them out of the serialized state. */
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
      case 'lazyFlush':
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

  /** Mirrors how the engine handles a liveness change. */
  #review({ type, node }: NodeInput & { type: 'suspect' | 'trust' }): void {
    const alive = new Set(this.environment.alive);
    if (type === 'trust') alive.add(node);
    else alive.delete(node);
    this.environment.alive = alive;
    this.#turn(this.counter.isBusy ? [{ type: 'liveness' }] : []);
  }

  /** Mirrors a turn of the engine: a node's messages to itself are handled in the same turn. */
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
      else if (effect.release !== 'after flush' || !this.#hold(effect)) this.#carryOut(effect, inbox);
    }
  }

  #persist(what: 'register' | 'records', when: 'now' | 'later'): void {
    if (what === 'register') this.registerIsUnwritten = true;
    else this.recordsAreUnwritten = true;
    if (when === 'now' || this.unwritten === 'nothing') this.unwritten = when;
    if (when === 'now') this.isNeeded = true;
  }

  #hold(effect: Outgoing): boolean {
    if (this.unwritten === 'now') this.held.push(effect);
    else if (this.flush !== null) this.flush.held.push(effect);
    else return false;
    return true;
  }

  #carryOut(effect: Outgoing, inbox: CounterInput[]): void {
    const { self } = this.environment;
    if (effect.type === 'reply') {
      this.world().replied(effect.request, effect.reply);
      return;
    }
    this.#checkDurable(effect.message);
    this.world().sent(self, effect.to, effect.message);
    const isApart = this.setting().isModel && APART.includes(effect.message.type);
    if (effect.to === self && !isApart) inbox.push({ type: 'message', from: self, message: effect.message });
  }

  /** Checks persist-before-send: an acceptor's promise and vote must be durable before it reports them. */
  #checkDurable(message: CounterMessage): void {
    const { promise, vote } = this.register;
    const isKept =
      message.type === 'promise'
        ? compareBallots(promise, message.ballot) >= 0 && compareVotes(vote, message.vote) >= 0
        : message.type === 'accepted'
          ? compareBallots(promise, message.ballot) >= 0 && compareVotes(vote, message) >= 0
          : message.type === 'readReply'
            ? compareVotes(vote, message.vote) >= 0
            : true;
    if (!isKept) throw new InvariantViolation(`${message.type} was sent before its contents were durable`);
  }

  /** Mirrors the start of a group commit. */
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
      throw new InvariantViolation('the durable chosen vote decreased');
    this.register = register;
    this.world().durable(this.environment.self, register);
  }

  #flushed(): void {
    const { flush } = this;
    if (flush === null) throw new RangeError('no flush is in progress');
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
    // The node recovered pending increments and must resubmit them.
    if (this.counter.isBusy) this.#turn([{ type: 'liveness' }]);
  }

  #load() {
    const { Counter } = this.roles();
    return new Counter(this.environment, this.register, this.pending, () => this);
  }
}

function thrifty(self: NodeId, nodes: readonly NodeId[]): NodeId[] {
  const index = nodes.indexOf(self);
  const all = [...nodes.slice(index), ...nodes.slice(0, index)];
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
