import { present } from '../../base/assert.ts';
import { DEFAULT_MAX_ENTRIES, ticks } from '../../base/limits.ts';
import type { NodeEnvironment } from '../cluster/environment.ts';
import type { CounterMessage, PeerMessage, Transport } from '../cluster/messages.ts';
import {
  type Ballot,
  compareVotes,
  higherVote,
  isTermBallot,
  type NodeId,
  type Vote,
} from '../paxos/ballot.ts';
import { Effects, Queue } from '../paxos/effects.ts';
import type { RegisterMachine } from '../paxos/environment.ts';
import type { ReadReply } from '../paxos/reader.ts';
import type { CounterEffect, CounterReply } from '../register/counter.ts';
import { OWN_READ, registerMachine, type StateMachine, type StoredEntries } from '../register/machine.ts';
import { type EntryRow, rowsAbove } from '../register/recent-entries.ts';
import type { State, Types } from '../register/state.ts';
import { entriesOf } from '../register/vote.ts';
import { type Chosen, EMPTY, type EntryWrite, type Store, StoreReadError } from '../store/store.ts';
import { EntryRows } from './entry-rows.ts';
import { type Deferred, GroupCommit, type GroupCommitOptions, type OutputEffect } from './group-commit.ts';
import { type LoadedCounter, LoadedCounters } from './loaded-counters.ts';
import { Outgoing } from './outgoing.ts';
import type { Requests } from './requests.ts';
import { SharedRegisters } from './shared.ts';

/** Counters whose timeouts are checked per tick. With more in flight, a timeout may fire late, by up to the maximum. */
const MIN_TIMEOUT_CHECKS = 128;
export const MAX_TIMEOUT_DELAY_TICKS = ticks(100);
/** Inputs (messages and link changes) that one turn takes from the inbox, so that sockets are served in between. */
export const INPUTS_PER_TURN = 2_048;
/** After a turn that takes longer than this, as on a CPU-starved machine, the next ones take half as many inputs. */
const SLOW_TURN_MS = 40;
export const MIN_INPUTS_PER_TURN = 32;
/** Retries wait for the messages in an inbox, but only for those of up to this age. A probe has 16 bits for it. */
const MAX_INBOX_AGE_MS = 30_000;

/** Calls `run` once, after all pending I/O events have been handled. The server uses `nextTurn`. */
export type Schedule = (run: () => void) => void;

/** How a node's commit point has moved: over its own slots, by following an advance, or by a catch-up. */
export type CommitReason = 'leader' | 'advance' | 'catch-up';

/** The hooks through which the engine reports to a trace recorder. */
export interface EngineTracer {
  /** A counter has handled an input. None of the resulting effects has been executed yet. */
  stepped(loaded: LoadedCounter): void;
  /** An effect is about to be executed. For a message or a reply, that is when it is released. */
  executed(loaded: LoadedCounter, effect: CounterEffect): void;
  /** A message that covers all counters is about to be sent. */
  sent(to: NodeId, message: PeerMessage): void;
  /** The stored record of a counter that isn't in memory was purged. */
  purged(counter: string): void;
  /** That counter was loaded before the purge was durable. */
  adopted(loaded: LoadedCounter): void;
  /** An entry's row is about to be stored or purged. */
  entryChanged(write: EntryWrite): void;
  /** A row was looked up for the next `proposed` effect. */
  lookedUp(id: string, row: EntryRow | null): void;
  /** The standing promise or the purge point may have changed. */
  sharedChanged(): void;
  /** The commit point may have moved. */
  committed(by: CommitReason): void;
  termBegun(ballot: Ballot): void;
  /** The leader has recovered all votes that the nodes in `promised` listed. */
  termEstablished(ballot: Ballot, promised: readonly NodeId[]): void;
  /** A local read is about to return `vote`. */
  shown(counter: string, vote: Chosen): void;
  /** The turn has ended, and its replies are about to be delivered. */
  turn(): void;
}

/** The protocols that cover all counters. */
export interface Protocols {
  /** Handles one message from the inbox. */
  receive(from: NodeId, message: PeerMessage): void;
  /** Whether messages must stay in the inbox for now. */
  isPaused(): boolean;
  /** This node has proposed `vote` in its term ballot, and is sending it to the nodes in `asked`. */
  proposed(loaded: LoadedCounter, vote: Vote<State>, asked: readonly NodeId[]): void;
  /** All counters have ended their turn, and no message has been sent yet. */
  turn(): void;
}

interface EngineOptions extends Pick<GroupCommitOptions, 'store' | 'delay' | 'flushGroup'> {
  readonly machine: StateMachine;
  readonly environment: NodeEnvironment;
  readonly requests: Requests;
  readonly transport: Transport;
  readonly schedule: Schedule;
  readonly protocols: Protocols;
  readonly tracing?: EngineTracer | undefined;
  readonly report?: StoredEntries['report'] | undefined;
  readonly inputsPerTurn?: number;
  readonly maxEntries?: number | undefined;
  readonly maxRecentBytes?: number;
  /** Called when the store fails. After that, nothing is sent or written. */
  readonly failed: (error: Error) => void;
}

/** A received frame. `next` is the index of its first unhandled message. */
interface ReceivedFrame {
  readonly from: NodeId;
  readonly messages: readonly PeerMessage[];
  readonly arrivedAt: number;
  next: number;
}

/**
 * The main loop: inbox → step → persist → send → reply. Inputs that arrive together are handled in one turn, which
 * produces one frame per peer and one write. A long inbox is spread over several turns.
 *
 * To give a counter input, `load` it, call one of its methods, and pass it to `stepped`.
 */
export class Engine {
  readonly environment: NodeEnvironment;
  readonly store: Store;
  readonly machine: StateMachine;
  /** `machine` as the Paxos roles see it. */
  readonly registerMachine: RegisterMachine<Types>;
  readonly shared: SharedRegisters;
  readonly counters: LoadedCounters;
  readonly entries: EntryRows;
  readonly groupCommit: GroupCommit;
  readonly tracing: EngineTracer | undefined;
  readonly #options: EngineOptions;
  readonly #effects = new Effects<Types, CounterReply>();
  /** The messages that the current counter has sent to itself. */
  readonly #loopback = new Queue<CounterMessage>();
  readonly #outgoing: Outgoing;
  readonly #inbox: ReceivedFrame[] = [];
  #backlog = 0;
  /** The counters that have had input in the current turn. */
  #touched: LoadedCounter[] = [];
  /** How many of them are busy but not in `counters.inFlight` yet. */
  #admitted = 0;
  /** The counters in flight that haven't handled the latest change of a link or of the leader. */
  #unaware: LoadedCounter[] = [];
  /** The position in `counters.inFlight` at which to continue checking timeouts. */
  #checked = 0;
  /** The number of inputs in the current turn, and the maximum. */
  #inputs = 0;
  #budget: number;
  #isScheduled = false;
  #isRunning = false;
  #failure: Error | null = null;

  constructor(options: EngineOptions) {
    const { environment, store } = options;
    this.#options = options;
    this.environment = environment;
    this.store = store;
    this.machine = options.machine;
    this.tracing = options.tracing;
    this.#budget = options.inputsPerTurn ?? INPUTS_PER_TURN;
    this.#outgoing = new Outgoing(options.transport);
    const shared = new SharedRegisters(store.shared(), environment, (when) => {
      this.tracing?.sharedChanged();
      this.groupCommit.persistShared(when);
    });
    this.shared = shared;
    this.entries = new EntryRows({
      store,
      shared,
      environment,
      maxEntries: options.maxEntries ?? DEFAULT_MAX_ENTRIES,
      maxRecentBytes: options.maxRecentBytes,
      report: options.report,
      lookedUp: (id, row) => this.tracing?.lookedUp(id, row),
      changed: (write) => {
        this.tracing?.entryChanged(write);
        this.groupCommit.persistEntries();
      },
    });
    this.registerMachine = registerMachine(options.machine, this.entries);
    this.counters = new LoadedCounters(store, {
      machine: this.registerMachine,
      createBatcher: options.machine.createBatcher,
      environment,
      shared,
      effects: this.#effects,
    });
    this.groupCommit = new GroupCommit({
      ...options,
      counters: this.counters,
      entries: this.entries,
      shared,
      release: (deferred) => this.#release(deferred),
      failed: (error) => this.#fail(error),
    });
  }

  /** The store's error, or null while the store is healthy. */
  get failure(): Error | null {
    return this.#failure;
  }

  /** The number of messages in the inbox. */
  get backlog(): number {
    return this.#backlog;
  }

  /** The milliseconds for which the oldest message has been waiting for the CPU. Ticks won't do, because a busy node misses most. */
  get inboxAge(): number {
    const [oldest] = this.#inbox;
    if (oldest === undefined || this.#options.protocols.isPaused()) return 0;
    return Math.max(0, Math.min(MAX_INBOX_AGE_MS, Math.floor(this.environment.time - oldest.arrivedAt)));
  }

  /** The number of counters that have work in flight, or may have by the end of this turn. */
  get active(): number {
    return this.counters.inFlight.length + this.#admitted;
  }

  /** Calls `run` once all changes made so far are durable. This may cost a flush. */
  whenDurable(run: () => void): void {
    this.groupCommit.after(() => this.attempt(run));
  }

  /** Adds a frame to the inbox. */
  receive(from: NodeId, messages: readonly PeerMessage[]): void {
    if (this.#failure !== null || messages.length === 0) return;
    this.#inbox.push({ from, messages, arrivedAt: this.environment.time, next: 0 });
    this.#backlog += messages.length;
    this.schedule();
  }

  /** A message that `canWait` goes out with the next frame to that node, at most one tick later. */
  send(to: NodeId, message: PeerMessage, canWait = false): void {
    this.tracing?.sent(to, message);
    if (to === this.environment.self) this.receive(to, [message]);
    else this.#outgoing.put(to, message, canWait);
  }

  /** Returns the counter, loading it from the store if necessary. */
  load(name: string): LoadedCounter {
    const { size } = this.counters;
    const loaded = this.counters.load(name);
    if (this.counters.size === size) return loaded;
    if (loaded.counter.durable !== EMPTY.register && this.groupCommit.isPurging(name)) {
      this.groupCommit.adopt(loaded);
      this.tracing?.adopted(loaded);
    }
    if (loaded.counter.durablePending !== null) {
      // Resubmit the pending increments.
      loaded.counter.liveness();
      this.stepped(loaded);
    }
    return loaded;
  }

  /** Executes the effects of the input that the counter has just handled. Its turn ends with the engine's. */
  stepped(loaded: LoadedCounter): void {
    this.#inputs += 1;
    if (!loaded.isTouched) {
      loaded.isTouched = true;
      if (loaded.index < 0 && loaded.counter.isBusy) this.#admitted += 1;
      this.#touched.push(loaded);
    }
    this.#drain(loaded);
  }

  deliver(loaded: LoadedCounter, from: NodeId, message: CounterMessage): void {
    loaded.counter.receive(from, message);
    this.stepped(loaded);
  }

  /** Records that `vote` is chosen for the counter. */
  learn(loaded: LoadedCounter, vote: Vote<State>): void {
    loaded.counter.learn(vote);
    this.stepped(loaded);
  }

  /** Notifies the counters in flight that a link or the leader has changed. */
  livenessChanged(): void {
    // A counter that became busy in this turn isn't listed as in flight yet.
    this.#unaware = [...this.counters.inFlight, ...this.#touched.filter(({ index }) => index < 0)].reverse();
    this.schedule();
  }

  /** Notifies the counters in flight of a new epoch, ahead of any queued messages from the previous voters. */
  enterEpoch(): void {
    for (const loaded of new Set([...this.counters.inFlight, ...this.#touched])) {
      loaded.counter.enterEpoch();
      this.stepped(loaded);
    }
  }

  /** Schedules a turn for when all pending I/O events have been handled. */
  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#options.schedule(() => {
      this.#isScheduled = false;
      this.run();
    });
  }

  /** Checks the counters in flight for timeouts, round-robin. That is cheaper than a timer for each. */
  tick(): void {
    const { inFlight } = this.counters;
    const { now } = this.environment;
    this.environment.measureQueuing(this.inboxAge, this.shared.leader?.node);
    this.groupCommit.tick(now);
    // Proposers can't evict entries until a majority has a commit point above them on disk.
    const { commitPoint, durable } = this.shared;
    if (
      commitPoint !== durable.commitPoint &&
      compareVotes(this.entries.highestStamp, durable.commitPoint) > 0
    )
      this.groupCommit.flushNow();
    const checks = Math.max(MIN_TIMEOUT_CHECKS, Math.ceil(inFlight.length / MAX_TIMEOUT_DELAY_TICKS));
    for (let left = Math.min(inFlight.length, checks); left > 0; left -= 1) {
      this.#checked = (this.#checked + 1) % inFlight.length;
      const loaded = present(inFlight[this.#checked], 'a counter in flight');
      if ((loaded.counter.alarm ?? Infinity) > now) continue;
      loaded.counter.tick();
      this.stepped(loaded);
    }
  }

  /** Runs one turn, and then sends all queued messages, even those that aren't urgent. */
  finish(): void {
    this.run();
    if (this.#failure === null) this.#outgoing.send('all', this.environment.acks);
  }

  run(): void {
    if (this.#failure !== null) return;
    if (this.#isRunning) {
      this.schedule();
      return;
    }
    const { environment, requests, tracing } = this.#options;
    const began = this.#backlog > MIN_INPUTS_PER_TURN ? environment.time : null;
    this.#isRunning = true;
    try {
      this.attempt(this.#turn);
    } finally {
      this.#isRunning = false;
    }
    if (this.#failure !== null) return;
    environment.inFlight = this.counters.inFlight.length;
    environment.acknowledge();
    tracing?.turn();
    this.#outgoing.send('urgent', environment.acks);
    if (began !== null) this.#adaptBudget(environment.time - began);
    this.groupCommit.start();
    requests.deliver();
  }

  readonly #turn = (): void => {
    const { protocols } = this.#options;
    this.#inputs = 0;
    while (this.#unaware.length > 0 && this.#inputs < this.#budget) {
      const loaded = present(this.#unaware.pop(), 'a counter to notify');
      if (loaded.index < 0 && !loaded.isTouched) continue;
      loaded.counter.liveness();
      this.stepped(loaded);
    }
    this.#readInbox();
    this.#endTurns();
    protocols.turn();
    this.#endTurns();
    if (this.#unaware.length > 0 || (this.#backlog > 0 && !protocols.isPaused())) this.schedule();
  };

  #readInbox(): void {
    const { protocols } = this.#options;
    while (this.#backlog > 0 && this.#inputs < this.#budget && !protocols.isPaused()) {
      const frame = present(this.#inbox[0], 'a frame of the backlog');
      const message = present(frame.messages[frame.next], 'the next message of a frame');
      frame.next += 1;
      this.#backlog -= 1;
      if (frame.next === frame.messages.length) this.#inbox.shift();
      protocols.receive(frame.from, message);
    }
  }

  #endTurns(): void {
    const touched = this.#touched;
    if (touched.length === 0) return;
    this.#touched = [];
    this.#admitted = 0;
    for (const loaded of touched) {
      const { counter } = loaded;
      for (counter.turn(); !this.#effects.isEmpty; counter.turn()) this.#drain(loaded);
      loaded.isTouched = false;
      this.counters.update(loaded);
    }
  }

  #adaptBudget(milliseconds: number): void {
    const max = this.#options.inputsPerTurn ?? INPUTS_PER_TURN;
    const next = milliseconds > SLOW_TURN_MS ? this.#budget >> 1 : this.#budget + MIN_INPUTS_PER_TURN;
    this.#budget = Math.min(max, Math.max(MIN_INPUTS_PER_TURN, next));
  }

  /** Executes the counter's effects, and gives it the messages that it sends to itself along the way. */
  #drain(loaded: LoadedCounter): void {
    const effects = this.#effects;
    for (;;) {
      this.tracing?.stepped(loaded);
      for (let effect = effects.shift(); effect !== null; effect = effects.shift())
        this.#execute(loaded, effect);
      const message = this.#loopback.shift();
      if (message === null) return;
      loaded.counter.receive(this.environment.self, message);
    }
  }

  #execute(loaded: LoadedCounter, effect: CounterEffect): void {
    if (effect.type === 'send' || effect.type === 'reply') {
      if (effect.release !== 'after flush' || !this.groupCommit.defer(loaded, effect))
        this.#output(loaded, effect);
      return;
    }
    this.tracing?.executed(loaded, effect);
    if (effect.type === 'persist') this.groupCommit.persist(loaded, effect.what, effect.when);
    else if (effect.type === 'observe') this.environment.observed(effect.observation);
    else if (effect.type === 'proposed' && isTermBallot(effect.vote.ballot))
      this.#options.protocols.proposed(loaded, effect.vote, effect.asked);
    else if (effect.type === 'entries') {
      const above = higherVote(effect.above, this.shared.commitPoint);
      for (const entry of rowsAbove(entriesOf(effect.vote), loaded.name, above)) this.entries.learn(entry);
    }
  }

  #output(loaded: LoadedCounter, effect: OutputEffect): void {
    if (this.#failure !== null) return;
    this.tracing?.executed(loaded, effect);
    if (effect.type === 'reply') {
      if (effect.request === OWN_READ) loaded.counter.readFinished(effect.reply as ReadReply<Types>);
      else this.#options.requests.resolve(effect.request, effect.reply);
      return;
    }
    const { to, message } = effect;
    if (to === this.environment.self) this.#loopback.push(message);
    else if (message.type === 'accepted' && isTermBallot(message.ballot))
      this.#outgoing.putAccepted(to, message);
    else
      this.#outgoing.put(
        to,
        { type: 'counter', counter: loaded.counter.name, message },
        effect.release === 'lazily',
      );
  }

  #release(deferred: readonly Deferred[]): void {
    for (const one of deferred) {
      if (one.loaded === null) one.run();
      else {
        this.#output(one.loaded, one.effect);
        // Most effects go to another node, and leave the counter nothing to do.
        if (!this.#loopback.isEmpty) this.stepped(one.loaded);
        this.counters.unpin(one.loaded);
      }
    }
    this.run();
  }

  /** Runs `act`. If it fails to read the store, stops the engine as a failed write would, and returns null. */
  attempt<T>(act: () => T): T | null {
    try {
      return act();
    } catch (error) {
      this.caught(error);
      return null;
    }
  }

  /** Stops the engine if `error` is a failed read of the store, and otherwise rethrows it. */
  caught(error: unknown): void {
    if (!(error instanceof StoreReadError)) throw error;
    this.#fail(error);
  }

  #fail(error: Error): void {
    if (this.#failure !== null) return;
    this.abandon(error);
    this.#options.failed(error);
  }

  /** Stops immediately, without sending or writing anything else. Requests in flight fail with `error`. */
  abandon(error: Error): void {
    this.#failure = error;
    this.#inbox.length = 0;
    this.#backlog = 0;
    this.#outgoing.clear();
    this.#options.requests.interrupt(error);
    this.groupCommit.abandon();
  }
}
