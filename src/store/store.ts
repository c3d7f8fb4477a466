/** The storage interface. LmdbStore implements it in production, and MemoryStore in the simulation. */

import type { Address } from '../cluster/configuration.ts';
import type { Membership } from '../cluster/membership.ts';
import type { CounterTypes } from '../counter/state.ts';
import type { Pending } from '../counter/sum-batcher.ts';
import { MAX_NAME_BYTES } from '../limits.ts';
import type { VoteId } from '../paxos/ballot.ts';
import { EMPTY_REGISTER, type Register } from '../paxos/message.ts';

export type { Pending, RecordedBatch } from '../counter/sum-batcher.ts';

export type CounterRegister = Register<CounterTypes>;
export type Chosen = CounterRegister['chosen'];

export interface StoredCounter {
  readonly register: CounterRegister;
  /** The position of the chosen vote in this node's change log, or 0 if there is no chosen vote. */
  readonly change: number;
  readonly pending: Pending | null;
}

/** A counter that the store has never held. */
export const EMPTY: StoredCounter = { register: EMPTY_REGISTER, change: 0, pending: null };

export interface NamedRegister {
  readonly counter: string;
  readonly register: CounterRegister;
}

/** The ballot and slot of a counter's vote, or null if it has none. */
export interface NamedVote {
  readonly counter: string;
  readonly vote: VoteId | null;
}

/** A register that was received in a state transfer, and replaces `former`. */
export interface Adopted extends NamedRegister {
  readonly former: StoredCounter;
}

/** An entry in the change log, which holds the latest update to each counter's chosen vote. */
export interface Change {
  readonly number: number;
  readonly counter: string;
}

export interface CounterWrite {
  readonly counter: string;
  readonly register: CounterRegister;
  /** The chosen vote's position in the change log. If it differs from `previousChange`, that entry is removed. */
  readonly change: number;
  readonly previousChange: number;
}

export interface PendingWrite {
  readonly counter: string;
  /** Null deletes the stored increments. */
  readonly pending: Pending | null;
}

/** One atomic write, with one fsync. */
export interface StoreWrite {
  readonly counters: readonly CounterWrite[];
  readonly allPending: readonly PendingWrite[];
  readonly membership: Membership | null;
  /**
   * A hint that enables a faster path: the write contains only registers of new counters, and no change log entries.
   */
  readonly isBulk?: true;
}

export interface Store {
  /** A random ID, generated when the store was created. */
  readonly identity: string;
  /** How many times the store has been opened, including this time. It is persisted before the store is used. */
  readonly incarnation: number;
  /** As it was when the store was opened. */
  readonly membership: Membership | null;
  /** The highest number in the change log, or 0 if the log is empty. */
  lastChange(): number;
  holdsCounters(): boolean;
  load(counter: string): StoredCounter | null;
  chosen(counter: string): Chosen;
  /** Returns up to `limit` changes with numbers above `since`, in order. */
  changes(since: number, limit: number): Change[];
  /** Returns up to `limit` names of counters that have a register and sort after `after`, in byte order. */
  names(after: string | null, limit: number): string[];
  /**
   * Like `names`, but with the registers, and much faster than loading each one. With `prefix`, it stops at the first
   * name that doesn't match, without decoding that record.
   */
  registers(after: string | null, limit: number, prefix?: string): NamedRegister[];
  /** Like `registers`, but returns only the vote IDs, in half the time. */
  votes(after: string | null, limit: number): NamedVote[];
  /** A lower bound on the number of registers. It may omit recent ones, but is at least half the true number. */
  size(): number;
  /** Returns up to `limit` names of counters that have pending increments and sort after `after`, in byte order. */
  allPending(after: string | null, limit: number): string[];
  /** Calls `done` exactly once, asynchronously: with null when the whole write is durable, or with the error. */
  write(write: StoreWrite, done: (error: Error | null) => void): void;
  /** Rejects if the disk hangs. The stuck write may still complete, and a normal process exit would wait for it. */
  close(): Promise<void>;
}

/** A store that also remembers whether the cluster has rejected its node. */
export interface NodeStore extends Store {
  /** As it was when the store was opened. Null if no peer has rejected this node. */
  readonly rejection: StoreRejection | null;
  /** Persists `rejection`. Null clears an earlier one. */
  setRejection(rejection: StoreRejection | null): Promise<void>;
}

/** Records that the peer `by` doesn't admit this store to its cluster. */
export interface StoreRejection {
  /** The cluster has seen newer data from this same store. Only an empty store can replace it. */
  readonly isOldCopy?: boolean | undefined;
  readonly by: Address;
  readonly reason: string;
}

/** A read from the store threw: a record or the disk is damaged. */
export class StoreReadError extends Error {
  override readonly name = 'StoreReadError';
}

/** Returns a view of `store` in which `overrides` replace some methods, and all other calls go through `around`. */
export function wrapStore(
  store: Store,
  overrides: Partial<Store>,
  around = (call: () => unknown) => call(),
): Store {
  return new Proxy(store, {
    get(target, key: keyof Store) {
      const member = target[key];
      if (typeof member !== 'function') return member;
      return overrides[key] ?? ((...args: unknown[]) => around(() => Reflect.apply(member, target, args)));
    },
  });
}

/** Makes failed reads throw a StoreReadError, so that the engine can distinguish them from bugs. */
export function withReadErrors(store: Store): Store {
  return wrapStore(store, { write: (write, done) => store.write(write, done) }, (read) => {
    try {
      return read();
    } catch (cause) {
      throw new StoreReadError('the store cannot be read', { cause });
    }
  });
}

/** Throws unless `name` is a valid key: 1 to MAX_NAME_BYTES bytes of UTF-8, without lone surrogates. */
export function assertValidName(name: string): string {
  const isShort = 3 * name.length <= MAX_NAME_BYTES || Buffer.byteLength(name) <= MAX_NAME_BYTES;
  if (name !== '' && isShort && name.isWellFormed()) return name;
  const found = JSON.stringify(name);
  throw new RangeError(`counter name: expected 1 to ${MAX_NAME_BYTES} bytes of UTF-8, found ${found}`);
}
