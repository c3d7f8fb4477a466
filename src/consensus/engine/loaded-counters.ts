import { assert, present } from '../../base/assert.ts';
import { Counter, type CounterContext } from '../register/counter.ts';
import { compareNames } from '../register/name-order.ts';
import { type Chosen, type CounterRegister, EMPTY, type NamedRegister, type Store } from '../store/store.ts';
import { type Named, NameTable } from '../store/tables/name-table.ts';

/** A counter that is in memory, and its bookkeeping. Each group of fields is maintained by the class named above it. */
export interface LoadedCounter extends Named<LoadedCounter> {
  readonly counter: Counter;
  /** The number of open slots, deferred effects and recoveries that keep it in memory. */
  pins: number;

  // LoadedCounters
  /** Its position in `LoadedCounters.inFlight`, or -1. */
  index: number;

  // Engine
  /** Whether the counter has had input in the current turn. */
  isTouched: boolean;

  // GroupCommit
  /** The number of the flush that writes its latest change, and of the one that its effects must wait for. */
  writtenBy: number;
  awaits: number;
  isPendingChanged: boolean;

  // Term
  /** Its latest slot in this node's term. */
  slot: { next: number } | null;
}

/**
 * The counters that are in memory. A counter is loaded when it has input, and is dropped again as soon as nothing is in
 * flight for it and its changes are durable. All other counters are just rows in the store.
 */
export class LoadedCounters {
  /** The counters that have a write, a read, a proposal or a transfer in flight, in no particular order. */
  readonly inFlight: LoadedCounter[] = [];
  /** The number of the last flush that is durable. */
  flushed = 0;
  readonly #store: Store;
  readonly #context: CounterContext;
  readonly #counters: NameTable<LoadedCounter>;

  constructor(store: Store, context: CounterContext) {
    this.#store = store;
    this.#context = context;
    this.#counters = new NameTable(context.environment.random() * 2 ** 32);
  }

  get size(): number {
    return this.#counters.size;
  }

  peek(name: string): LoadedCounter | undefined {
    return this.#counters.get(name) ?? undefined;
  }

  /** Returns the counter, loading it from the store if necessary. The caller must eventually `release` it. */
  load(name: string): LoadedCounter {
    const hash = this.#counters.hashOf(name);
    const known = this.#counters.get(name, hash);
    if (known !== null) return known;
    const { register, pending } = this.#store.load(name) ?? EMPTY;
    const counter = new Counter(this.#context, name, register, pending);
    const loaded: LoadedCounter = {
      name,
      hash,
      next: null,
      counter,
      pins: 0,
      index: -1,
      isTouched: false,
      writtenBy: 0,
      awaits: 0,
      isPendingChanged: false,
      slot: null,
    };
    this.#counters.add(loaded);
    return loaded;
  }

  /** Updates `inFlight` after the counter has had input. */
  update(loaded: LoadedCounter): void {
    if (!loaded.counter.isBusy) this.#land(loaded);
    else if (loaded.index < 0) loaded.index = this.inFlight.push(loaded) - 1;
    this.release(loaded);
  }

  /** Drops the counter from memory, unless something still needs it. */
  release(loaded: LoadedCounter): void {
    if (loaded.pins > 0 || loaded.isTouched || loaded.writtenBy > this.flushed) return;
    if (loaded.index >= 0 && loaded.counter.isPinned) return;
    this.#land(loaded);
    this.#counters.delete(loaded);
  }

  /** Gives up one of the counter's `pins`. */
  unpin(loaded: LoadedCounter): void {
    assert(loaded.pins > 0, 'a counter is unpinned only as often as it was pinned');
    loaded.pins -= 1;
    this.release(loaded);
  }

  #land(loaded: LoadedCounter): void {
    if (loaded.index < 0) return;
    const last = present(this.inFlight.pop(), 'a counter in flight');
    if (last !== loaded) {
      this.inFlight[loaded.index] = last;
      last.index = loaded.index;
    }
    loaded.index = -1;
  }

  /** The latest register of a counter, whether it is in memory or not. */
  register(name: string): CounterRegister {
    return (this.peek(name)?.counter ?? this.#store.load(name) ?? EMPTY).register;
  }

  chosen(name: string): Chosen {
    return this.register(name).chosen;
  }

  /** The names above `after`, up to and including `until`, of the records that aren't in the store yet. */
  unstored(after: string | null, until: string | null): NamedRegister[] {
    const found: NamedRegister[] = [];
    for (const { counter } of this.#counters.values()) {
      const { name, register, durable } = counter;
      if (durable !== EMPTY.register || register === durable) continue;
      if (
        (after === null || compareNames(name, after) > 0) &&
        (until === null || compareNames(name, until) <= 0)
      )
        found.push({ counter: name, register });
    }
    return found;
  }

  /** Returns up to `limit` counters that start with `prefix` and sort after `after`, in byte order, stored or not. */
  page(after: string | null, limit: number, prefix = ''): NamedRegister[] {
    const isFirst = prefix !== '' && (after === null || compareNames(after, prefix) < 0);
    const start = isFirst ? prefix : after;
    const found = this.#store.registers(start, limit, prefix).map((stored) => {
      const register = this.peek(stored.counter)?.counter.register;
      return register === undefined ? stored : { counter: stored.counter, register };
    });
    // A client may see a counter's first state before it is stored here.
    const unstored = this.unstored(start, found[limit - 1]?.counter ?? null).filter(
      ({ counter, register }) => register.chosen !== null && counter.startsWith(prefix),
    );
    if (unstored.length > 0)
      found.splice(0, Infinity, ...[...found, ...unstored].sort(byName).slice(0, limit));
    // The store's ranges exclude their start, and the prefix can be a name itself.
    const register = isFirst ? this.register(prefix) : null;
    if (register?.chosen) found.unshift({ counter: prefix, register });
    return found.slice(0, limit);
  }
}

function byName(a: NamedRegister, b: NamedRegister): number {
  return compareNames(a.counter, b.counter);
}
