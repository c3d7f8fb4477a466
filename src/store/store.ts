/** The storage interface. LmdbStore implements it in production, and MemoryStore in the simulation. */

import type { Address } from '../cluster/configuration.ts';
import type { Membership } from '../cluster/membership.ts';
import type { CounterShape } from '../counter/machine.ts';
import type { Pending } from '../counter/sum-batcher.ts';
import { MAX_NAME_BYTES } from '../limits.ts';
import type { VoteId } from '../paxos/ballot.ts';
import { EMPTY_REGISTER, type Register } from '../paxos/message.ts';

export type { Pending, RecordedBatch } from '../counter/sum-batcher.ts';

export type CounterRegister = Register<CounterShape>;
export type Chosen = CounterRegister['chosen'];

export interface StoredCounter {
  readonly register: CounterRegister;
  /** The number of the chosen vote's last change at this node; 0 if there is no chosen vote. */
  readonly change: number;
  readonly pending: Pending | null;
}

/** A counter that the store has never held. */
export const EMPTY: StoredCounter = { register: EMPTY_REGISTER, change: 0, pending: null };

export interface NamedRegister {
  readonly counter: string;
  readonly register: CounterRegister;
}

/** Ballot and slot of a counter's vote. Null if its register has none. */
export interface NamedVote {
  readonly counter: string;
  readonly vote: VoteId | null;
}

/** A register with the vote that another node has sent, in place of `former`. */
export interface Adopted extends NamedRegister {
  readonly former: StoredCounter;
}

/** The last change of a counter's chosen vote at this node. */
export interface Change {
  readonly number: number;
  readonly counter: string;
}

export interface CounterWrite {
  readonly counter: string;
  readonly register: CounterRegister;
  /** The number of the chosen vote's last change. The store forgets `previousChange` if that differs. */
  readonly change: number;
  readonly previousChange: number;
}

export interface PendingWrite {
  readonly counter: string;
  /** Null removes the stored ones. */
  readonly pending: Pending | null;
}

/** One atomic write with one flush. */
export interface StoreWrite {
  readonly counters: readonly CounterWrite[];
  readonly allPending: readonly PendingWrite[];
  readonly membership: Membership | null;
  /** It has only registers, without changes, of counters that the store has never held. Many such are written faster. */
  readonly isBulk?: true;
}

export interface Store {
  /** Random, drawn when the store was created. */
  readonly identity: string;
  /** How many times this store has been opened, including now. It is durable before anything else happens. */
  readonly incarnation: number;
  /** The value when the store was opened. */
  readonly membership: Membership | null;
  /** The highest number of a change; 0 if there is none. */
  lastChange(): number;
  holdsCounters(): boolean;
  load(counter: string): StoredCounter | null;
  chosen(counter: string): Chosen;
  /** Returns at most `limit` changes with numbers above `since`, in order. */
  changes(since: number, limit: number): Change[];
  /** Returns at most `limit` names of counters with a register, in byte order, after `after`. */
  names(after: string | null, limit: number): string[];
  /**
   * Like `names`, with the registers. It is far faster than loading each one. With `prefix`, it stops at the first name
   * that doesn't start with it, without decoding that record.
   */
  registers(after: string | null, limit: number, prefix?: string): NamedRegister[];
  /** Like `registers`, with only the votes and without their states. It takes half the time. */
  votes(after: string | null, limit: number): NamedVote[];
  /** How many counters have a register, at least: new ones may be missing, but never more than half of all. */
  size(): number;
  /** Returns at most `limit` names of counters with pending increments, in byte order, after `after`. */
  allPending(after: string | null, limit: number): string[];
  /** Calls `done` later, once: with null when the whole write is durable, otherwise with the error. */
  write(write: StoreWrite, done: (error: Error | null) => void): void;
  /** Rejects if the disk hangs. Writes may still happen, and an ordinary end of the process awaits them. */
  close(): Promise<void>;
}

/** The store of a node, which also remembers whether the cluster refused it. */
export interface NodeStore extends Store {
  /** The value when the store was opened; null if no peer refused it. */
  readonly rejection: StoreRejection | null;
  /** Makes `refusal` durable. Null forgets an earlier one. */
  setRejection(rejection: StoreRejection | null): Promise<void>;
}

/** The peer `by` does not admit this store to its cluster. */
export interface StoreRejection {
  /** The cluster knows later data of this very store. Only a new store can join in its place. */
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

/** Throws unless `name` can be a key: 1 to MAX_NAME_BYTES bytes in UTF-8, without lone surrogates. */
export function assertValidName(name: string): string {
  const isShort = 3 * name.length <= MAX_NAME_BYTES || Buffer.byteLength(name) <= MAX_NAME_BYTES;
  if (name !== '' && isShort && name.isWellFormed()) return name;
  const found = JSON.stringify(name);
  throw new RangeError(`name of a counter: expected 1 to ${MAX_NAME_BYTES} bytes of UTF-8, found ${found}`);
}
