/** An in-memory store for tests and the simulation. Its MemoryDisk outlives it. */

import type { Membership } from '../../../src/consensus/cluster/membership.ts';
import { compareVotes, higherVote, type VoteId, voteId } from '../../../src/consensus/paxos/ballot.ts';
import type { Register } from '../../../src/consensus/paxos/message.ts';
import { EMPTY_REGISTER } from '../../../src/consensus/paxos/message.ts';
import type { StateMachine } from '../../../src/consensus/register/machine.ts';
import { compareNames } from '../../../src/consensus/register/name-order.ts';
import type { EntryRow } from '../../../src/consensus/register/recent-entries.ts';
import type { Types } from '../../../src/consensus/register/state.ts';
import { dueAt } from '../../../src/consensus/register/vote.ts';
import { StoreError } from '../../../src/consensus/store/errors.ts';
import type {
  CounterRegister,
  EntryPage,
  NamedRegister,
  Pending,
  RegisterPage,
  SharedState,
  Snapshot,
  Store,
  StoredCounter,
  StoreWrite,
} from '../../../src/consensus/store/store.ts';
import {
  assertValidName,
  INITIAL_SHARED_STATE,
  isAbove,
  MAX_ENTRY_KEY_BYTES,
  recordsAfter,
  type StoreKeys,
} from '../../../src/consensus/store/store.ts';

/** The data that survives a power failure. Records are immutable, so they are not copied. */
export class MemoryDisk<T extends Types = Types> {
  /** The state machine whose states it holds. */
  readonly machine: StateMachine<T>;
  readonly identity: string;
  incarnation = 0;
  position = 0;
  shared: SharedState = INITIAL_SHARED_STATE;
  membership: Membership | null = null;
  readonly counters = new Map<string, Register<T>>();
  readonly allPending = new Map<string, Pending>();
  /** By `entryKey`. */
  readonly entries = new Map<string, EntryRow>();
  highestStamp: VoteId | null = null;
  highestVote: VoteId | null = null;

  constructor(machine: StateMachine<T>, identity: string) {
    this.machine = machine;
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

export class MemoryStore implements Store {
  readonly identity: string;
  readonly incarnation: number;
  readonly membership: Membership | null;
  /** Setting this makes the store cold. */
  readPages: Store['prefetch'] | null = null;
  readonly #disk: MemoryDisk;
  readonly #complete: Complete;
  readonly #closing: (() => void)[] = [];
  #state: State = IDLE;
  /** The name after which `due` continues. */
  #lastDue: string | null = null;
  #lastDueEntry: string | null = null;

  constructor(disk: MemoryDisk, { complete = queueMicrotask }: MemoryStoreOptions = {}) {
    disk.incarnation += 1;
    this.identity = disk.identity;
    this.incarnation = disk.incarnation;
    this.membership = disk.membership;
    this.#disk = disk;
    this.#complete = complete;
  }

  shared(): SharedState {
    return this.#disk.shared;
  }

  position(): number {
    return this.#disk.position;
  }

  hasCounters(): boolean {
    return this.#disk.counters.size > 0 || this.#disk.entries.size > 0 || this.#disk.allPending.size > 0;
  }

  load(counter: string): StoredCounter | null {
    const register = this.#disk.counters.get(counter) ?? EMPTY_REGISTER;
    const pending = this.#disk.allPending.get(counter) ?? null;
    return register === EMPTY_REGISTER && pending === null ? null : { register, pending };
  }

  register(counter: string): CounterRegister {
    return this.load(counter)?.register ?? EMPTY_REGISTER;
  }

  isCold(): boolean {
    return this.readPages !== null;
  }

  isRecent(): boolean {
    return false;
  }

  isRecentEntry(_key: string): boolean {
    return false;
  }

  prefetch(keys: StoreKeys, done: () => void): void {
    if (this.readPages === null) queueMicrotask(done);
    else this.readPages(keys, done);
  }

  warm(): void {}

  changedAmong(counters: readonly string[], id: VoteId | null): number[] {
    return counters.flatMap((counter, at) => (isAbove(this.register(counter), id) ? [at] : []));
  }

  above(id: VoteId | null, after: string | null, limit: number): RegisterPage {
    const examined = this.registers(after, limit + 1);
    const until = examined.length > limit ? (examined[limit - 1] as NamedRegister).counter : null;
    return { registers: examined.slice(0, limit).filter(({ register }) => isAbove(register, id)), until };
  }

  due(time: number, limit: number): NamedRegister[] {
    const candidates: string[] = [];
    for (const [counter, register] of this.#disk.counters) {
      if ((dueAt(this.#disk.machine, register) ?? Infinity) <= time) candidates.push(counter);
    }
    const next = this.#page(candidates, this.#lastDue, limit);
    const names = next.length > 0 ? next : this.#page(candidates, null, limit);
    this.#lastDue = names.at(-1) ?? null;
    return this.#named(names);
  }

  names(after: string | null, limit: number): string[] {
    return this.#page([...this.#disk.counters.keys()], after, limit);
  }

  registers(after: string | null, limit: number, prefix = ''): NamedRegister[] {
    const names = this.names(after, limit);
    const end = names.findIndex((name) => !name.startsWith(prefix));
    return this.#named(end < 0 ? names : names.slice(0, end));
  }

  #named(names: readonly string[]): NamedRegister[] {
    return names.map((counter) => ({
      counter,
      register: this.#disk.counters.get(counter) as CounterRegister,
    }));
  }

  size(): number {
    return this.#disk.counters.size;
  }

  allPending(after: string | null, limit: number): string[] {
    return this.#page([...this.#disk.allPending.keys()], after, limit);
  }

  entry(key: string): EntryRow | null {
    return this.#disk.entries.get(key) ?? null;
  }

  entriesAbove(id: VoteId | null, after: string | null, limit: number): EntryPage {
    const examined = this.#page([...this.#disk.entries.keys()], after, limit + 1);
    const rows = examined.slice(0, limit).map((key) => this.entry(key) as EntryRow);
    const until = examined.length > limit ? (examined[limit - 1] as string) : null;
    return { rows: rows.filter(({ stamp }) => compareVotes(stamp, id) > 0), until };
  }

  dueEntries(time: number, limit: number): EntryRow[] {
    const candidates = [...this.#disk.entries].flatMap(([key, { expiresAt }]) =>
      expiresAt <= time ? key : [],
    );
    const next = this.#page(candidates, this.#lastDueEntry, limit);
    const keys = next.length > 0 ? next : this.#page(candidates, null, limit);
    this.#lastDueEntry = keys.at(-1) ?? null;
    return keys.map((key) => this.entry(key) as EntryRow);
  }

  unfinished(): ReadonlyMap<string, EntryRow> {
    const { entries, machine } = this.#disk;
    return new Map(entries.entries().filter(([, { content }]) => machine.isUnfinished(content)));
  }

  entryCount(): number {
    const { entries, machine } = this.#disk;
    return entries.values().reduce((count, { id }) => count + Number(machine.countsAsKey(id)), 0);
  }

  highestStamp(): VoteId | null {
    return this.#disk.highestStamp;
  }

  highestVote(): VoteId | null {
    return higherVote(this.#disk.highestVote, this.#disk.highestStamp);
  }

  snapshot(): Snapshot {
    return snapshotOf(this.#disk);
  }

  #page(names: string[], after: string | null, limit: number): string[] {
    names.sort(compareNames);
    return names.filter((name) => after === null || compareNames(name, after) > 0).slice(0, limit);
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
    try {
      for (const { counter } of write.counters) assertValidName(counter);
      for (const { counter } of write.allPending) assertValidName(counter);
      for (const { key } of write.entries ?? []) assertValidName(key, MAX_ENTRY_KEY_BYTES);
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

export function snapshotOf({ machine, shared, counters, allPending, entries }: MemoryDisk): Snapshot {
  const names = [...new Set([...counters.keys(), ...allPending.keys()])].sort(compareNames);
  const stored = names.map(
    (name) =>
      [
        name,
        { register: counters.get(name) ?? EMPTY_REGISTER, pending: allPending.get(name) ?? null },
      ] as const,
  );
  const rows = [...entries].sort(([a], [b]) => compareNames(a, b)).map(([, row]) => row);
  const frozen = { counters: new Map(counters), entries: new Map(entries) };
  return {
    shared,
    size: counters.size + entries.size,
    counters: (after) => (after ? stored.filter(([name]) => compareNames(name, after) > 0) : stored),
    entries: () => rows,
    register: (counter) => frozen.counters.get(counter) ?? null,
    entry: (key) => frozen.entries.get(key) ?? null,
    unfinished: rows.filter(({ content }) => machine.isUnfinished(content)),
    close() {},
  };
}

function persist(disk: MemoryDisk, write: StoreWrite): void {
  const { allPending, entries = [], shared, membership } = write;
  const counters = recordsAfter(write, (counter) => disk.counters.get(counter) ?? EMPTY_REGISTER);
  if (counters.length > 0 || allPending.length > 0 || entries.length > 0) disk.position += 1;
  for (const { key, row, replaces } of entries) {
    if (replaces !== (disk.entries.get(key)?.expiresAt ?? null))
      throw new Error(`a write of the entry ${key} names the wrong expiry as the one that it replaces`);
    if (row === null) disk.entries.delete(key);
    else disk.entries.set(key, row);
    disk.highestStamp = higherVote(disk.highestStamp, row?.stamp ?? null);
  }
  for (const { counter, register } of counters) {
    const highest = higherVote<VoteId>(register.vote, register.chosen);
    disk.highestVote = higherVote(disk.highestVote, highest && voteId(highest));
    if (register === EMPTY_REGISTER) disk.counters.delete(counter);
    else disk.counters.set(counter, register);
  }
  for (const { counter, pending } of allPending) {
    if (pending === null) disk.allPending.delete(counter);
    else disk.allPending.set(counter, pending);
  }
  if (shared !== null) disk.shared = shared;
  if (membership !== null) disk.membership = membership;
}
