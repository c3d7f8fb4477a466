/**
 * Stands in for src/engine, for a single counter: turns, group commit, the store, and dropping an idle counter from
 * memory. Unlike the real engine, it has a snapshot, and it can take the same steps as Quorate.tla.
 */

import type { NodeEnvironment } from '../../src/cluster/environment.ts';
import type { CounterMessage, PeerMessage } from '../../src/cluster/messages.ts';
import type { Counter, CounterEffect, CounterReply } from '../../src/counter/register/counter.ts';
import type { CounterState, CounterTypes } from '../../src/counter/register/state.ts';
import type { OutputEffect } from '../../src/engine/group-commit.ts';
import type { SharedRegisters } from '../../src/engine/shared.ts';
import type { NodeId, Vote, VoteId } from '../../src/paxos/ballot.ts';
import type { Effects } from '../../src/paxos/effects.ts';
import { isAbove, type SharedState, type StoredCounter } from '../../src/store/store.ts';
import { NO_ROWS } from '../counter/batches.ts';
import { COUNTER } from './clients.ts';
import type { Sources } from './patched.ts';

/** Everything that survives a crash. */
export interface Disk extends StoredCounter {
  readonly shared: SharedState;
}

/** The parts of the engine's `LoadedCounter` that src/sync uses. */
export interface LoadedCounter {
  readonly counter: Counter;
  pins: number;
  slot: { next: number } | null;
}

/** What the engine reports to its node. */
export interface Listener {
  proposed(loaded: LoadedCounter, vote: Vote<CounterState>, asked: readonly NodeId[]): void;
  /** Returns true if the message is for this node, and should be handled in the same turn. */
  sent(to: NodeId, message: PeerMessage): boolean;
  replied(request: number, reply: CounterReply): void;
  written(disk: Disk): void;
}

/** A callback can't be compared, so `cause` identifies it. */
type Deferred = OutputEffect | { readonly type: 'run'; readonly cause: unknown; readonly run: () => void };

class Flush {
  /** Whether it has any change, and whether it has one of the counter. */
  isChanged = false;
  hasCounter = false;
  hasRecords = false;
  /** Whether it has a change that `after flush` effects wait for. */
  isAwaited = false;
  readonly deferred: Deferred[] = [];
  /** Null until it starts. */
  write: Disk | null = null;

  snapshot() {
    return { ...this, deferred: this.deferred.map((one) => (one.type === 'run' ? one.cause : one)) };
  }
}

export class SearchedEngine {
  readonly environment: NodeEnvironment;
  readonly shared: SharedRegisters;
  disk: Disk;
  /** Null while the counter is not in memory. */
  loaded: LoadedCounter | null = null;
  next = new Flush();
  running: Flush | null = null;
  /** The messages of a term that this node has sent to itself. */
  readonly inbox: PeerMessage[] = [];
  /** The message that is being handled, if a callback of `whenDurable` can depend on it. */
  cause: unknown = null;
  /** Whether the counter has yet to handle a change of a link or of the leader. */
  isUnaware = false;
  readonly groupCommit = { isSlow: false };
  /** The search has only sums, so there are no entries. */
  readonly entries = { floor: null, highestStamp: null, reported() {} };
  readonly counters = {
    register: () => (this.loaded?.counter ?? this.disk).register,
    unpin: (loaded: LoadedCounter) => {
      loaded.pins -= 1;
    },
  };
  readonly store = {
    position: () => 0,
    above: (id: VoteId | null) => {
      const { register } = this.disk;
      return { registers: isAbove(register, id) ? [{ counter: COUNTER, register }] : [], until: null };
    },
  };
  readonly #sources: Sources;
  readonly #listener: Listener;
  readonly #effects: Effects<CounterTypes, CounterReply>;
  readonly #loopback: CounterMessage[] = [];

  constructor(sources: Sources, environment: NodeEnvironment, disk: Disk, listener: Listener) {
    this.#sources = sources;
    this.#listener = listener;
    this.#effects = new sources.Effects();
    this.environment = environment;
    this.disk = disk;
    this.shared = new sources.SharedRegisters(disk.shared, environment, (when) => this.#changed(when));
  }

  snapshot() {
    const { disk, loaded, next, running, shared } = this;
    return {
      disk,
      loaded: loaded && {
        counter: loaded.counter.snapshot(),
        pins: loaded.pins,
        hasSlot: loaded.slot !== null,
      },
      next: next.snapshot(),
      running: running?.snapshot() ?? null,
      shared: [shared.snapshot, shared.highestTerm, shared.leader],
    };
  }

  load(): LoadedCounter {
    if (this.loaded !== null) return this.loaded;
    const { Counter, counterMachine } = this.#sources;
    const { environment, shared, disk } = this;
    const context = { machine: counterMachine(NO_ROWS), environment, shared, effects: this.#effects };
    const loaded = {
      counter: new Counter(context, COUNTER, disk.register, disk.pending),
      pins: 0,
      slot: null,
    };
    this.loaded = loaded;
    if (disk.pending !== null) loaded.counter.liveness();
    this.stepped(loaded);
    return loaded;
  }

  /** Drops the counter from memory, unless something still needs it. */
  release(): void {
    const isNeeded = (flush: Flush | null) =>
      flush?.hasCounter || flush?.deferred.some(({ type }) => type !== 'run');
    if (this.loaded?.pins !== 0 || this.loaded.counter.isPinned) return;
    if (!isNeeded(this.next) && !isNeeded(this.running)) this.loaded = null;
  }

  stepped(loaded: LoadedCounter): void {
    for (;;) {
      for (const effect of this.#effects.take()) this.#execute(loaded, effect);
      const message = this.#loopback.shift();
      if (message === undefined) return;
      loaded.counter.receive(this.environment.self, message);
    }
  }

  deliver(loaded: LoadedCounter, from: NodeId, message: CounterMessage): void {
    loaded.counter.receive(from, message);
    this.stepped(loaded);
  }

  learn(loaded: LoadedCounter, vote: Vote<CounterState>): void {
    loaded.counter.learn(vote);
    this.stepped(loaded);
  }

  endTurn(): void {
    const { loaded } = this;
    if (loaded === null) return;
    for (loaded.counter.turn(); !this.#effects.isEmpty; loaded.counter.turn()) this.stepped(loaded);
  }

  /** Heartbeats only decide when a term begins, which the search leaves to chance. */
  send(to: NodeId, message: PeerMessage): void {
    if (message.type === 'heartbeat' || !this.#listener.sent(to, message)) return;
    if (message.type === 'counter') this.#loopback.push(message.message);
    else this.inbox.push(message);
  }

  livenessChanged(): void {
    this.isUnaware = true;
  }

  /** The node runs turns until it has nothing left to do. */
  schedule(): void {}

  whenDurable(run: () => void): void {
    const flush = this.next.isChanged ? this.next : this.running;
    if (flush === null) run();
    else flush.deferred.push({ type: 'run', cause: [this.cause, this.shared.standing], run });
  }

  /** Starts the next flush if none is running, and if something waits for it or `isForced`. */
  start(isForced: boolean): void {
    const { next, disk } = this;
    const isDue = next.isAwaited || next.deferred.length > 0 || (isForced && next.isChanged);
    if (this.running !== null || !isDue) return;
    const pending = next.hasRecords ? (this.loaded as LoadedCounter).counter.pending : disk.pending;
    next.write = { register: this.counters.register(), pending, shared: this.shared.snapshot };
    this.running = next;
    this.next = new Flush();
  }

  /** Makes the flush in progress durable, and returns the effects that were waiting for it. */
  write(): readonly Deferred[] {
    const { write, deferred } = this.running ?? {};
    if (!write || !deferred) throw new RangeError('no flush is in progress');
    this.#listener.written(write);
    this.running = null;
    this.disk = write;
    this.shared.durable = write.shared;
    if (this.loaded !== null) {
      this.loaded.counter.durable = write.register;
      this.loaded.counter.durablePending = write.pending;
    }
    return deferred;
  }

  flushed(): void {
    for (const one of this.write()) {
      if (one.type === 'run') one.run();
      else {
        this.#output(one);
        this.stepped(this.loaded as LoadedCounter);
      }
    }
  }

  #changed(when: 'now' | 'later'): void {
    this.next.isChanged = true;
    this.next.isAwaited ||= when === 'now';
  }

  #execute(loaded: LoadedCounter, effect: CounterEffect): void {
    if (effect.type === 'proposed') this.#listener.proposed(loaded, effect.vote, effect.asked);
    else if (effect.type === 'persist') {
      this.#changed(effect.when);
      this.next.hasCounter = true;
      this.next.hasRecords ||= effect.what === 'records';
    } else if (effect.type === 'send' || effect.type === 'reply') {
      const flush = [this.next, this.running].find((one) => one?.isAwaited);
      if (effect.release === 'after flush' && flush) flush.deferred.push(effect);
      else this.#output(effect);
    }
  }

  #output(effect: OutputEffect): void {
    if (effect.type === 'reply') this.#listener.replied(effect.request, effect.reply);
    else this.send(effect.to, { type: 'counter', counter: COUNTER, message: effect.message });
  }
}
