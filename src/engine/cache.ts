import { Counter } from '../counter/counter.ts';
import { compareNames, upperBound } from '../counter/name-order.ts';
import type { Minority } from '../counter/sum-batcher.ts';
import { EVICTIONS_PER_TURN, IN_DOUBT_TIMEOUT_TICKS, INPUTS_PER_TURN } from '../limits.ts';
import { compareVotes, epochOf } from '../paxos/ballot.ts';
import type { Environment } from '../paxos/environment.ts';
import {
  type Adopted,
  type Chosen,
  type CounterRegister,
  type CounterWrite,
  EMPTY,
  type NamedRegister,
  type Store,
  type StoredCounter,
} from '../store/store.ts';
import type { Entry } from './entry.ts';
import type { GroupCommit } from './group-commit.ts';

const compareToName = ({ counter }: CounterWrite, name: string) => compareNames(counter, name);

function isBetween(name: string, after: string | null, until: string | null): boolean {
  return (
    (after === null || compareNames(name, after) > 0) && (until === null || compareNames(name, until) <= 0)
  );
}

/** The counters that are in memory. They are loaded on demand, and evicted when they are idle and rarely used. */
export class Cache {
  readonly #store: Store;
  readonly #environment: Environment & Minority;
  readonly #isBehindCursor: (counter: string) => boolean;
  readonly #capacity: number;
  /** The registers that `adopt` is writing, sorted by name. */
  #adopting: readonly (CounterWrite & StoredCounter)[] = [];
  /** The counters in `#adopting` that were loaded while the write was in flight. */
  #loadedMeanwhile: Entry[] = [];
  /** In eviction order: `evict` examines the first entry next. */
  readonly #entries = new Map<string, Entry>();
  /** Entries that had no chosen vote in the store when they were loaded. `page` prunes those that have one by now. */
  readonly #unstored = new Set<Entry>();

  #inFlight = 0;
  /** The number of counters loaded since the last call to `evict`. */
  #loaded = 0;

  /** `isBehindCursor` returns whether the state transfer has passed a counter. */
  constructor(
    store: Store,
    environment: Environment & Minority,
    isBehindCursor: (counter: string) => boolean,
    capacity: number,
  ) {
    this.#store = store;
    this.#environment = environment;
    this.#isBehindCursor = isBehindCursor;
    this.#capacity = capacity;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** The number of counters that have work in flight. */
  get inFlight(): number {
    return this.#inFlight;
  }

  setInFlight(entry: Entry, isInFlight: boolean): void {
    if (entry.isInFlight === isInFlight) return;
    entry.isInFlight = isInFlight;
    this.#inFlight += isInFlight ? 1 : -1;
  }

  /** The number of cached counters that this node leads. */
  get led(): number {
    let count = 0;
    for (const { counter } of this.#entries.values())
      if (counter.leader === this.#environment.self) count += 1;
    return count;
  }

  peek(name: string): Entry | null {
    return this.#entries.get(name) ?? null;
  }

  /** Returns the counter and marks it as recently used, or returns null if it is not in memory. */
  hot(name: string): Entry | null {
    const entry = this.#entries.get(name);
    if (entry === undefined) return null;
    entry.isHot = true;
    return entry;
  }

  get(name: string): Entry {
    const hot = this.hot(name);
    if (hot !== null) return hot;
    const { register, change, pending } = this.load(name);
    const written = { register, pending };
    const isAdopting = this.isAdopting(name);
    const durable = isAdopting ? (this.#store.load(name) ?? EMPTY) : written;
    const entry: Entry = {
      name,
      counter: new Counter(
        this.#environment,
        register,
        pending,
        () => entry.durable,
        () => this.#isBehindCursor(name),
      ),
      durable,
      written,
      change,
      isConfirmed: false,
      isInFlight: false,
      isTouched: false,
      queued: 0,
      isLivenessQueued: false,
      isHot: false,
      unwritten: 'nothing',
      recordsAreUnwritten: false,
      registerIsUnwritten: false,
      isFlushing: false,
      urgentAt: -Infinity,
      alarmAt: null,
    };
    this.#entries.set(name, entry);
    this.#loaded += 1;
    if (durable.register.chosen === null) this.#unstored.add(entry);
    if (isAdopting) this.#loadedMeanwhile.push(entry);
    return entry;
  }

  /** The chosen vote of a counter, whether it is in memory or not. */
  chosen(name: string): Chosen {
    const entry = this.peek(name);
    if (entry !== null) return entry.counter.chosen;
    return this.#adopted(name)?.register.chosen ?? this.#store.chosen(name);
  }

  /** Reads a counter from the store. */
  load(name: string): StoredCounter {
    return this.#adopted(name) ?? this.#store.load(name) ?? EMPTY;
  }

  /**
   * Returns a predicate for names in the range (`after`, `until`]. It returns true only if the counter is neither in
   * memory nor in the store, and is valid until the next load, write or `adopt`. One scan of the next `limit` names
   * is cheaper than a lookup per counter.
   */
  unknownBetween(after: string | null, until: string | null, limit: number): (name: string) => boolean {
    const isWithin = (name: string) => isBetween(name, after, until);
    const stored = [this.#store.names(after, limit), this.#store.allPending(after, limit)];
    const mayBeMore = stored.some((names) => names.length >= limit && names.every(isWithin));
    // A trace has to show that each counter was read before it is written.
    if (mayBeMore || this.#environment.isTraced) return () => false;
    const known = [...stored.flat(), ...this.#entries.keys()].filter(isWithin).sort(compareNames);
    return (name) => known.length === 0 || known[upperBound(known, name, compareNames) - 1] !== name;
  }

  register(name: string): CounterRegister {
    return this.peek(name)?.counter.register ?? this.load(name).register;
  }

  /** Returns up to `limit` counters that start with `prefix` and sort after `after`, in byte order, cached or not. */
  page(after: string | null, limit: number, prefix = ''): NamedRegister[] {
    const isFirst = prefix !== '' && (after === null || compareNames(after, prefix) < 0);
    const found = this.#store.registers(isFirst ? prefix : after, limit, prefix).map((stored) => {
      const { counter } = stored;
      const entry = this.peek(counter);
      const register = entry?.counter.register ?? this.#adopted(counter)?.register;
      return register === undefined ? stored : { counter, register };
    });
    // The store's ranges exclude their start, and the prefix can be a name itself.
    const register = isFirst ? this.register(prefix) : null;
    if (register?.chosen) found.unshift({ counter: prefix, register });
    const unstored = this.#unstoredBetween(after, found[limit - 1]?.counter ?? null, prefix);
    if (unstored.length === 0) return found.slice(0, limit);
    const distinct = new Map([...found, ...unstored].map((one) => [one.counter, one]));
    return [...distinct.values()].sort((a, b) => compareNames(a.counter, b.counter)).slice(0, limit);
  }

  /**
   * A majority that excludes this node can choose a counter's first state, so a client may see it before it is stored
   * here.
   */
  #unstoredBetween(after: string | null, until: string | null, prefix: string): NamedRegister[] {
    const found: NamedRegister[] = [];
    for (const entry of this.#unstored) {
      const { name, counter } = entry;
      if (entry.durable.register.chosen !== null) this.#unstored.delete(entry);
      else if (counter.chosen !== null && name.startsWith(prefix) && isBetween(name, after, until))
        found.push({ counter: name, register: counter.register });
    }
    return found;
  }

  /** Whether this node has everything that was chosen for the counter in earlier epochs. */
  isTransferred(name: string): boolean {
    const entry = this.peek(name);
    if (entry !== null) return entry.counter.isTransferred;
    const { epoch } = this.#environment;
    const { promise } = this.load(name).register;
    return epoch === 1 || this.#isBehindCursor(name) || (promise !== null && epochOf(promise) === epoch);
  }

  /** Whether `adopt` is currently writing the counter's register. */
  isAdopting(name: string): boolean {
    return this.#adopted(name) !== undefined;
  }

  #adopted(name: string): StoredCounter | undefined {
    if (this.#adopting.length === 0) return undefined;
    const found = this.#adopting[upperBound(this.#adopting, name, compareToName) - 1];
    return found?.counter === name ? found : undefined;
  }

  /**
   * Persists registers received in a state transfer. They must be sorted by name, and their counters must not be in
   * memory. Don't call this again before `done`.
   */
  adopt(adopted: readonly Adopted[], groupCommit: GroupCommit, done: () => void): void {
    if (this.#adopting.length > 0) throw new Error('a page is being adopted');
    const [unknown, known]: [CounterWrite[], CounterWrite[]] = [[], []];
    this.#adopting = adopted.map(({ counter, register, former }) => {
      const { change: previousChange, pending } = former;
      // Only an update to an existing chosen vote goes into the change log. Peers already have the counters that they
      // send to a joining node.
      const isChange = previousChange > 0 && compareVotes(register.chosen, former.register.chosen) > 0;
      const change = isChange ? groupCommit.nextChange() : previousChange;
      const write = { counter, register, change, previousChange, pending };
      (former === EMPTY ? unknown : known).push(write);
      return write;
    });
    groupCommit.adopt(unknown, known, () => {
      // Read rounds are served from `durable`, which still holds the vote from before the transfer.
      for (const entry of this.#loadedMeanwhile.splice(0)) {
        const { register } = this.#adopted(entry.name) ?? EMPTY;
        if (compareVotes(entry.durable.register.vote, register.vote) < 0)
          entry.durable = { register, pending: entry.durable.pending };
      }
      this.#adopting = [];
      done();
    });
  }

  all(): Entry[] {
    return [...this.#entries.values()];
  }

  /**
   * Whether an idle counter's chosen vote may be stale, because every node that knew a newer one crashed before
   * persisting it. That is possible if no peer has confirmed the counter since it was loaded, or if a higher vote has
   * remained undecided for a long time.
   */
  isInDoubt(name: string): boolean {
    const entry = this.peek(name);
    if (entry === null) return true;
    if (entry.counter.isBusy) return false;
    const { vote, chosen } = entry.counter.register;
    const isLate = this.#environment.now >= entry.urgentAt + IN_DOUBT_TIMEOUT_TICKS;
    return !entry.isConfirmed || (isLate && compareVotes(vote, chosen) > 0);
  }

  /** Records that a peer's message or a read round has confirmed the counter's state. */
  confirm(entry: Entry | null): void {
    if (entry !== null) entry.isConfirmed = true;
  }

  unconfirmAll(): void {
    for (const entry of this.#entries.values()) entry.isConfirmed = false;
  }

  busy(): Entry[] {
    return this.all().filter(({ counter }) => counter.isBusy);
  }

  /**
   * Evicts idle counters with the second-chance algorithm (Corbató, A Paging Experiment with the Multics System,
   * 1968). A counter with unwritten changes is flushed first, and evicted on a later pass.
   */
  evict(alarms: { cancel(entry: Entry): void }, groupCommit: { flushNow(entry: Entry): void }): void {
    let budget = Math.min(
      EVICTIONS_PER_TURN + 2 * Math.min(this.#loaded, INPUTS_PER_TURN),
      this.#entries.size - this.#capacity,
    );
    this.#loaded = 0;
    if (budget <= 0) return;
    for (const [name, entry] of this.#entries) {
      if (budget-- <= 0) return;
      this.#entries.delete(name);
      const stays = entry.isHot || entry.isFlushing || entry.queued > 0 || entry.counter.isPinned;
      entry.isHot = false;
      if (!stays) groupCommit.flushNow(entry);
      if (!stays && entry.unwritten === 'nothing') {
        alarms.cancel(entry);
        this.setInFlight(entry, false);
        this.#unstored.delete(entry);
      } else this.#entries.set(name, entry);
    }
  }
}
