/** An in-memory store for tests and the simulation. Its MemoryDisk outlives it. */
import type { Membership } from '../../src/cluster/membership.ts';
import type { CounterRecord } from '../../src/store/codec.ts';
import { StoreError } from '../../src/store/errors.ts';
import type {
  Change,
  Chosen,
  NamedRegister,
  NamedVote,
  Pending,
  Store,
  StoredCounter,
  StoreWrite,
} from '../../src/store/store.ts';
import { assertValidName } from '../../src/store/store.ts';

/** The data that survives a power failure. Records are immutable, so they are not copied. */
export class MemoryDisk {
  readonly identity: string;
  incarnation = 0;
  lastChange = 0;
  membership: Membership | null = null;
  readonly counters = new Map<string, CounterRecord>();
  readonly changes = new Map<number, string>();
  readonly allPending = new Map<string, Pending>();

  constructor(identity: string) {
    this.identity = identity;
  }
}

/**
 * Controls when a write ends. `finish` makes it durable, `fail` simulates a failed disk, and a crash calls
 * neither. Call them only after this function has returned.
 */
export type Complete = (finish: () => void, fail: (error: Error) => void) => void;

export interface MemoryStoreOptions {
  readonly complete?: Complete;
}

type Done = (error: Error | null) => void;

type State =
  | { readonly kind: 'idle' | 'writing' | 'killed' }
  | { readonly kind: 'failed' | 'closed'; readonly error: StoreError };

const IDLE: State = { kind: 'idle' };
const WRITING: State = { kind: 'writing' };
const NO_REGISTER = { promise: null, vote: null, chosen: null };

export class MemoryStore implements Store {
  readonly identity: string;
  readonly incarnation: number;
  readonly membership: Membership | null;
  readonly #disk: MemoryDisk;
  readonly #complete: Complete;
  readonly #closing: (() => void)[] = [];
  #state: State = IDLE;

  constructor(disk: MemoryDisk, { complete = queueMicrotask }: MemoryStoreOptions = {}) {
    disk.incarnation += 1;
    this.identity = disk.identity;
    this.incarnation = disk.incarnation;
    this.membership = disk.membership;
    this.#disk = disk;
    this.#complete = complete;
  }

  lastChange(): number {
    return this.#disk.lastChange;
  }

  holdsCounters(): boolean {
    return this.#disk.counters.size > 0 || this.#disk.allPending.size > 0;
  }

  load(counter: string): StoredCounter | null {
    const record = this.#disk.counters.get(counter);
    const pending = this.#disk.allPending.get(counter) ?? null;
    if (record !== undefined) return { register: record.register, change: record.change, pending };
    return pending === null ? null : { register: NO_REGISTER, change: 0, pending };
  }

  chosen(counter: string): Chosen {
    return this.#disk.counters.get(counter)?.register.chosen ?? null;
  }

  changes(since: number, limit: number): Change[] {
    const found: Change[] = [];
    for (const [number, counter] of this.#disk.changes) {
      if (number > since) found.push({ number, counter });
    }
    return found.sort((a, b) => a.number - b.number).slice(0, limit);
  }

  names(after: string | null, limit: number): string[] {
    return this.#page([...this.#disk.counters.keys()], after, limit);
  }

  registers(after: string | null, limit: number, prefix = ''): NamedRegister[] {
    const { counters } = this.#disk;
    const names = this.names(after, limit);
    const end = names.findIndex((name) => !name.startsWith(prefix));
    return names.slice(0, end < 0 ? limit : end).flatMap((counter) => {
      const record = counters.get(counter);
      return record === undefined ? [] : [{ counter, register: record.register }];
    });
  }

  votes(after: string | null, limit: number): NamedVote[] {
    return this.registers(after, limit).map(({ counter, register: { vote } }) => ({
      counter,
      vote: vote === null ? null : { ballot: vote.ballot, slot: vote.slot },
    }));
  }

  size(): number {
    return this.#disk.counters.size;
  }

  allPending(after: string | null, limit: number): string[] {
    return this.#page([...this.#disk.allPending.keys()], after, limit);
  }

  #page(names: string[], after: string | null, limit: number): string[] {
    names.sort(compareBytes);
    return names.filter((name) => after === null || compareBytes(name, after) > 0).slice(0, limit);
  }

  write(write: StoreWrite, done: Done): void {
    const state = this.#state;
    switch (state.kind) {
      case 'idle':
        this.#begin(write, done);
        break;
      case 'writing':
        throw new Error('a write is in flight: wait for its `done` callback');
      case 'killed':
        break;
      default:
        queueMicrotask(() => done(state.error));
    }
  }

  /** Simulates a killed process: `done` is never called again, but `finish` can still make a write durable. */
  kill(): void {
    this.#state = { kind: 'killed' };
  }

  async close(): Promise<void> {
    if (this.#state.kind === 'writing') await new Promise<void>((resolve) => this.#closing.push(resolve));
    if (this.#state.kind !== 'killed') {
      this.#state = { kind: 'closed', error: new StoreError('the store is closed') };
    }
  }

  #begin(write: StoreWrite, done: Done): void {
    if (write.isBulk) assertBulk(this.#disk, write);
    try {
      for (const { counter } of write.counters) assertValidName(counter);
      for (const { counter } of write.allPending) assertValidName(counter);
    } catch (error) {
      queueMicrotask(() => this.#fail(error, done));
      this.#state = WRITING;
      return;
    }
    this.#complete(
      () => this.#finish(write, done),
      (error) => this.#fail(error, done),
    );
    this.#state = WRITING;
  }

  #finish(write: StoreWrite, done: Done): void {
    // A new process has opened the disk, so this write is lost.
    if (this.#disk.incarnation !== this.incarnation) return;
    if (this.#state.kind !== 'killed') this.#assertWriting();
    persist(this.#disk, write);
    if (this.#state.kind !== 'killed') this.#settle(IDLE, () => done(null));
  }

  #fail(cause: unknown, done: Done): void {
    if (this.#state.kind === 'killed') return;
    this.#assertWriting();
    const error = new StoreError('a write failed, so the store accepts no more writes', { cause });
    this.#settle({ kind: 'failed', error }, () => done(error));
  }

  #assertWriting(): void {
    if (this.#state.kind === 'writing') return;
    throw new Error('a write was completed twice, or before the call that began it returned');
  }

  #settle(state: State, notify: () => void): void {
    this.#state = state;
    notify();
    for (const resolve of this.#closing.splice(0)) resolve();
  }
}

/** The real store relies on this, and would lose a vote otherwise. */
function assertBulk(disk: MemoryDisk, { counters, allPending, membership }: StoreWrite): void {
  const held = counters.find(({ counter, change }) => disk.counters.has(counter) || change > 0);
  if (held !== undefined) throw new Error(`a bulk write has ${held.counter}, which is not new`);
  if (allPending.length > 0 || membership !== null) throw new Error('a bulk write has more than registers');
}

function persist(disk: MemoryDisk, { counters, allPending, membership }: StoreWrite): void {
  for (const { counter, register, change, previousChange } of counters) {
    disk.counters.set(counter, { register, change });
    disk.lastChange = Math.max(disk.lastChange, change);
    if (change === previousChange) continue;
    disk.changes.delete(previousChange);
    if (change > 0) disk.changes.set(change, counter);
  }
  for (const { counter, pending } of allPending) {
    if (pending === null) disk.allPending.delete(counter);
    else disk.allPending.set(counter, pending);
  }
  if (membership !== null) disk.membership = membership;
}

/** Orders names by their UTF-8 bytes, whereas JavaScript compares UTF-16 code units. */
function compareBytes(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}
