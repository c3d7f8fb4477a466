import type { NodeEnvironment } from '../cluster/environment.ts';
import type { PeerMessage, Transport } from '../cluster/messages.ts';
import type { CounterInput } from '../counter/counter.ts';
import { INPUTS_PER_TURN, MIN_INPUTS_PER_TURN, NOTIFY_INTERVAL_TICKS, SLOW_TURN_MS } from '../limits.ts';
import type { NodeId } from '../paxos/ballot.ts';
import { type Chosen, type Store, StoreReadError } from '../store/store.ts';
import type { Cache } from './cache.ts';
import type { Entry } from './entry.ts';
import { GroupCommit, type GroupCommitOptions, type OutputEffect } from './group-commit.ts';
import type { Requests } from './requests.ts';

/** Calls `run` once, after all pending I/O events have been handled. The server uses `setImmediate`. */
export type Schedule = (run: () => void) => void;

/** The hooks through which the engine reports to the trace recorder (src/trace). */
interface EngineTracer {
  /** A counter has handled an input. None of the resulting effects has been executed yet. */
  stepped(entry: Entry): void;
  /** A message or a reply is about to be sent. */
  left(entry: Entry, effect: OutputEffect): void;
  /** A local read is about to return `vote`. */
  shown(counter: string, vote: Chosen): void;
  /** The turn has ended, and its replies are about to be delivered. */
  turn(): void;
}

interface EngineOptions extends Pick<GroupCommitOptions, 'store' | 'delay' | 'flushGroup'> {
  readonly environment: NodeEnvironment;
  readonly cache: Cache;
  readonly requests: Requests;
  readonly transport: Transport;
  readonly schedule: Schedule;
  readonly tracing?: EngineTracer | undefined;
  readonly inputsPerTurn?: number;
  /** Called when the store fails. After that, nothing is sent or written. */
  readonly failed: (error: Error) => void;
}

interface Queued {
  readonly entry: Entry;
  readonly input: CounterInput;
}

/**
 * The main loop: inbox → step → persist → send → reply. Inputs that arrive together are handled in one turn, which
 * produces one frame per peer and one write. A long inbox is spread over several turns.
 */
export class Engine {
  readonly environment: NodeEnvironment;
  readonly store: Store;
  readonly cache: Cache;
  readonly groupCommit: GroupCommit;
  readonly tracing: EngineTracer | undefined;
  readonly #options: EngineOptions;
  readonly #outgoing: Outgoing;
  readonly #alarms = new Alarms<Entry>();
  #inbox: Queued[] = [];
  /** The counters that have received input in the current turn. */
  #touched: Entry[] = [];
  /** The maximum number of inputs for the next turn. */
  #budget: number;
  /** The last tick in which a counter handled an input. */
  #steppedAt = -Infinity;
  #isScheduled = false;
  #failure: Error | null = null;

  constructor(options: EngineOptions) {
    this.#options = options;
    this.environment = options.environment;
    this.store = options.store;
    this.cache = options.cache;
    this.tracing = options.tracing;
    this.#budget = options.inputsPerTurn ?? INPUTS_PER_TURN;
    this.#outgoing = new Outgoing(options.transport);
    this.groupCommit = new GroupCommit({
      ...options,
      release: (held) => {
        for (const one of held) {
          if ('effect' in one) this.#execute(one.entry, one.effect);
          else if ('run' in one) one.run();
          else one.show();
        }
        this.run();
      },
      failed: (error) => this.#fail(error),
    });
  }

  /** The store's error, or null while the store is healthy. */
  get failure(): Error | null {
    return this.#failure;
  }

  /** The number of inputs in the inbox. */
  get backlog(): number {
    return this.#inbox.length;
  }

  /** Whether any counter has been active lately, for a client of this node or of another one. */
  get isInUse(): boolean {
    return this.environment.now - this.#steppedAt <= NOTIFY_INTERVAL_TICKS;
  }

  /** Calls `run` once all changes made so far are durable. This may cost a flush. */
  whenDurable(run: () => void): void {
    this.groupCommit.after(() => this.attempt(run));
  }

  /** Calls `run` after the next turn has sent its messages. */
  afterTurn(run: () => void): void {
    this.schedule();
    this.#options.schedule(() => this.attempt(run));
  }

  put(entry: Entry, input: CounterInput): void {
    if (input.type === 'liveness') {
      // A counter reads the current liveness when it handles this input, so one is enough even if links flap.
      if (entry.isLivenessQueued) return;
      entry.isLivenessQueued = true;
    }
    entry.queued += 1;
    this.cache.setInFlight(entry, true);
    this.#inbox.push({ entry, input });
  }

  /** Notifies all cached counters of a new epoch, ahead of any queued messages from the previous voters. */
  enterEpoch(): void {
    const { cache } = this;
    const waiting = this.#inbox;
    this.#inbox = [];
    for (const entry of cache.all()) this.put(entry, { type: 'epoch' });
    this.#inbox = this.#inbox.concat(waiting);
  }

  send(to: NodeId, message: PeerMessage): void {
    this.#outgoing.put(to, message, false);
  }

  /** Returns the counter, loading it from the store if necessary. */
  load(counter: string): Entry {
    const { cache } = this;
    const hot = cache.hot(counter);
    if (hot !== null) return hot;
    const isAdopting = cache.isAdopting(counter);
    const entry = cache.get(counter);
    if (isAdopting) this.groupCommit.persist(entry, 'register', 'now');
    // The stored counter has pending increments, so resubmit them.
    if (entry.counter.isBusy) this.put(entry, { type: 'liveness' });
    return entry;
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

  /**
   * Fires the alarms of the current tick. If a counter's deadline has moved in the meantime, its alarm is
   * rescheduled.
   */
  wake(): void {
    const { now } = this.environment;
    for (const entry of this.#alarms.due(now)) {
      const { alarm } = entry.counter;
      if (alarm === null) continue;
      if (alarm > now) this.#alarms.set(entry, alarm);
      else this.put(entry, { type: 'tick' });
    }
  }

  /** Runs one turn, and then sends all queued messages, even those that aren't urgent. */
  finish(): void {
    this.run();
    this.#outgoing.send('all');
  }

  run(): void {
    if (this.#failure !== null) return;
    const { environment, cache, requests, tracing } = this.#options;
    environment.inFlight = cache.inFlight;
    const began = this.#inbox.length > MIN_INPUTS_PER_TURN ? environment.time : null;
    const postponed = this.#takeExcess();
    this.#drain();
    if (postponed !== null && this.#failure === null) {
      this.#inbox = postponed;
      this.schedule();
    }
    tracing?.turn();
    this.#outgoing.send('urgent');
    if (began !== null) this.#adaptBudget(environment.time - began);
    cache.evict(this.#alarms, this.groupCommit);
    this.groupCommit.start();
    requests.deliver();
  }

  #adaptBudget(milliseconds: number): void {
    const max = this.#options.inputsPerTurn ?? INPUTS_PER_TURN;
    const next = milliseconds > SLOW_TURN_MS ? this.#budget >> 1 : this.#budget + MIN_INPUTS_PER_TURN;
    this.#budget = Math.min(max, Math.max(MIN_INPUTS_PER_TURN, next));
  }

  /**
   * Removes and returns the inputs that exceed this turn's budget, or null if there are none. Adjacent inputs for one
   * counter stay together: a client must not get its result a turn before this node learns the vote that came with
   * it.
   */
  #takeExcess(): Queued[] | null {
    const inbox = this.#inbox;
    let end = this.#budget;
    while (end < inbox.length && inbox[end]?.entry === inbox[end - 1]?.entry) end += 1;
    return end < inbox.length ? inbox.splice(end) : null;
  }

  /** Processes the inbox, including any messages that this node sends to itself along the way. */
  #drain(): void {
    const { environment, cache } = this.#options;
    while (this.#inbox.length > 0 || this.#touched.length > 0) {
      this.#steppedAt = environment.now;
      const inbox = this.#inbox;
      this.#inbox = [];
      for (const { entry, input } of inbox) {
        if (!entry.isTouched) this.#touched.push(entry);
        entry.isTouched = true;
        entry.queued -= 1;
        if (input.type === 'liveness') entry.isLivenessQueued = false;
        this.#step(entry, input);
      }
      if (this.#inbox.length > 0) continue;
      const touched = this.#touched;
      this.#touched = [];
      for (const entry of touched) {
        entry.isTouched = false;
        if (entry.counter.isBusy) {
          this.#step(entry, { type: 'turn' });
          const { alarm } = entry.counter;
          if (alarm !== null) this.#alarms.set(entry, Math.max(alarm, environment.now + 1));
        }
        if (entry.queued === 0 && !entry.counter.isBusy) cache.setInFlight(entry, false);
      }
    }
  }

  #step(entry: Entry, input: CounterInput): void {
    const { environment, cache, tracing } = this.#options;
    const effects = entry.counter.step(input);
    tracing?.stepped(entry);
    for (const effect of effects) {
      if (effect.type === 'persist') {
        if (effect.what === 'register') cache.confirm(entry);
        this.groupCommit.persist(entry, effect.what, effect.when);
      } else if (effect.type === 'observe') environment.observed(effect.observation);
      else if (effect.release !== 'after flush' || !this.groupCommit.hold(entry, { entry, effect }))
        this.#execute(entry, effect);
    }
  }

  #execute(entry: Entry, effect: OutputEffect): void {
    if (this.#failure !== null) return;
    const { environment, requests, tracing } = this.#options;
    tracing?.left(entry, effect);
    if (effect.type === 'reply') {
      requests.resolve(effect.request, effect.reply);
    } else if (effect.to === environment.self) {
      this.put(entry, { type: 'message', from: effect.to, message: effect.message });
    } else {
      const message: PeerMessage = { type: 'counter', counter: entry.name, message: effect.message };
      this.#outgoing.put(effect.to, message, effect.release === 'lazily');
    }
  }

  /** Runs `act`. If it fails to read the store, stops the engine as a failed write would, and returns null. */
  attempt<T>(act: () => T): T | null {
    try {
      return act();
    } catch (error) {
      if (!(error instanceof StoreReadError)) throw error;
      this.#fail(error);
      return null;
    }
  }

  #fail(error: Error): void {
    if (this.#failure !== null) return;
    this.abandon(error);
    this.#options.failed(error);
  }

  /** Stops immediately, without sending or writing anything else. Requests in flight fail with `error`. */
  abandon(error: Error): void {
    this.#failure = error;
    this.#inbox = [];
    this.#outgoing.clear();
    this.#options.requests.interrupt(error);
    this.groupCommit.abandon();
  }
}

/** Timers with a resolution of one tick. A stale alarm is harmless, because the counter finds nothing to do. */
export class Alarms<T extends { alarmAt: number | null }> {
  readonly #byTick = new Map<number, Set<T>>();

  /** Sets the alarm for `item` to `tick`, unless it already has an earlier one. */
  set(item: T, tick: number): void {
    if (item.alarmAt !== null && item.alarmAt <= tick) return;
    if (item.alarmAt !== null) this.#byTick.get(item.alarmAt)?.delete(item);
    item.alarmAt = tick;
    const items = this.#byTick.get(tick);
    if (items === undefined) this.#byTick.set(tick, new Set([item]));
    else items.add(item);
  }

  cancel(item: T): void {
    if (item.alarmAt !== null) this.#byTick.get(item.alarmAt)?.delete(item);
    item.alarmAt = null;
  }

  /** Removes and returns the items that are due at `tick`. Call this once per tick. */
  due(tick: number): T[] {
    const items = [...(this.#byTick.get(tick) ?? [])];
    this.#byTick.delete(tick);
    for (const item of items) item.alarmAt = null;
    return items;
  }
}

/** The messages that will make up the next frame to one peer. */
interface Frame {
  messages: PeerMessage[];
  canWait: boolean;
}

/** Buffers outgoing messages in order, so that each peer gets at most one frame per turn. */
export class Outgoing {
  readonly #transport: Transport;
  readonly #frames = new Map<NodeId, Frame>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Queues a message. If it `canWait`, it is sent along with the next urgent one, or by the next `send('all')`. */
  put(to: NodeId, message: PeerMessage, canWait: boolean): void {
    const frame = this.#frames.get(to);
    if (frame === undefined) this.#frames.set(to, { messages: [message], canWait });
    else {
      frame.messages.push(message);
      frame.canWait &&= canWait;
    }
  }

  send(which: 'urgent' | 'all'): void {
    for (const [to, frame] of this.#frames) {
      const { messages, canWait } = frame;
      if (messages.length === 0 || (which === 'urgent' && canWait)) continue;
      frame.messages = [];
      frame.canWait = true;
      this.#transport.send(to, messages);
    }
  }

  clear(): void {
    this.#frames.clear();
  }
}
