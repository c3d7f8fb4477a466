import { Counter } from '../counter/counter.ts';
import { compareNames, placeBehind } from '../counter/name-order.ts';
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

/** The counters in memory. They are loaded on demand, and evicted when idle and rarely used. */
export class Cache {
  readonly #store: Store;
  readonly #environment: Environment & Minority;
  readonly #isBehindCursor: (counter: string) => boolean;
  readonly #capacity: number;
  /** The registers that `adopt` is writing, in the order of names. */
  #adopting: readonly (CounterWrite & StoredCounter)[] = [];
  /** Those of them that were loaded meanwhile. */
  #loadedMeanwhile: Entry[] = [];
  /** In the order in which `evict` looked at them, the longest ago first. */
  readonly #entries = new Map<string, Entry>();
  /** Those that had no chosen vote in the store when they were loaded. Listing drops the ones that have one now. */
  readonly #unstored = new Set<Entry>();

  #inFlight = 0;
  /** Counters loaded since the last call of `evict`. */
  #loaded = 0;

  /** `isBehindCursor`: whether this node has carried over all counters up to this one. */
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

  /** How many counters in memory have work in flight. */
  get inFlight(): number {
    return this.#inFlight;
  }

  setInFlight(entry: Entry, isInFlight: boolean): void {
    if (entry.isInFlight === isInFlight) return;
    entry.isInFlight = isInFlight;
    this.#inFlight += isInFlight ? 1 : -1;
  }

  /** How many counters in memory this node leads. */
  get led(): number {
    let count = 0;
    for (const { counter } of this.#entries.values())
      if (counter.leader === this.#environment.self) count += 1;
    return count;
  }

  peek(name: string): Entry | null {
    return this.#entries.get(name) ?? null;
  }

  /** The counter if it is in memory, otherwise null. Marks it as used. */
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
   * Returns a test for names after `after` and up to `until`. True: the counter is neither in memory nor in the store.
   * False: it may be. The test is valid until the next load, write or `adopt`. One look at the next `limit` names costs
   * less than a look for each counter.
   */
  unknownBetween(after: string | null, until: string | null, limit: number): (name: string) => boolean {
    const isWithin = (name: string) => isBetween(name, after, until);
    const stored = [this.#store.names(after, limit), this.#store.allPending(after, limit)];
    const mayBeMore = stored.some((names) => names.length >= limit && names.every(isWithin));
    // A trace has to show that each counter was read before it is written.
    if (mayBeMore || this.#environment.isTraced) return () => false;
    const known = [...stored.flat(), ...this.#entries.keys()].filter(isWithin).sort(compareNames);
    return (name) => known.length === 0 || known[placeBehind(known, name, compareNames) - 1] !== name;
  }

  register(name: string): CounterRegister {
    return this.peek(name)?.counter.register ?? this.load(name).register;
  }

  /** At most `limit` counters that start with `prefix` and follow `after`, in byte order, from memory or the store. */
  page(after: string | null, limit: number, prefix: string): NamedRegister[] {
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

  /** A majority without this node can choose a counter's first state, so a client can know it before the store does. */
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

  /** Whether this node holds all that was chosen of the counter in earlier epochs. */
  isTransferred(name: string): boolean {
    const entry = this.peek(name);
    if (entry !== null) return entry.counter.isTransferred;
    const { epoch } = this.#environment;
    const { promise } = this.load(name).register;
    return epoch === 1 || this.#isBehindCursor(name) || (promise !== null && epochOf(promise) === epoch);
  }

  /** Whether a register of the counter is being written that another node has sent. */
  isAdopting(name: string): boolean {
    return this.#adopted(name) !== undefined;
  }

  #adopted(name: string): StoredCounter | undefined {
    if (this.#adopting.length === 0) return undefined;
    const found = this.#adopting[placeBehind(this.#adopting, name, compareToName) - 1];
    return found?.counter === name ? found : undefined;
  }

  /**
   * Stores registers that another node has sent, of counters that are not in memory, in the order of names. Call it
   * again only after `done`.
   */
  adopt(adopted: readonly Adopted[], groupCommit: GroupCommit, done: () => void): void {
    if (this.#adopting.length > 0) throw new Error('a page is being adopted');
    const [unknown, known]: [CounterWrite[], CounterWrite[]] = [[], []];
    this.#adopting = adopted.map(({ counter, register, former }) => {
      const { change: previousChange, pending } = former;
      // Peers have heard of the earlier chosen vote. The counters that a new node is given are no news to them.
      const isChange = previousChange > 0 && compareVotes(register.chosen, former.register.chosen) > 0;
      const change = isChange ? groupCommit.nextChange() : previousChange;
      const write = { counter, register, change, previousChange, pending };
      (former === EMPTY ? unknown : known).push(write);
      return write;
    });
    groupCommit.adopt(unknown, known, () => {
      // This node answers read rounds from `durable`, which still has the vote from before the page.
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
   * Whether the chosen vote may be old although nothing is under way. All nodes that knew a newer one may
   * have stopped before it was durable. So it is in doubt if this node has not heard of the counter since it
   * was loaded. It also is if a vote above it has not become chosen for long.
   */
  isInDoubt(name: string): boolean {
    const entry = this.peek(name);
    if (entry === null) return true;
    if (entry.counter.isBusy) return false;
    const { vote, chosen } = entry.counter.register;
    const isLate = this.#environment.now >= entry.urgentAt + IN_DOUBT_TIMEOUT_TICKS;
    return !entry.isConfirmed || (isLate && compareVotes(vote, chosen) > 0);
  }

  /** Notes that a message or a read round told of the counter. */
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
   * Evicts idle counters. One that was used since the last look has a second chance (Corbató, A Paging
   * Experiment with the Multics System, 1968). An unwritten one is flushed first, and goes next time.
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
