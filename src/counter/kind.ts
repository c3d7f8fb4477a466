/** The contracts that the files in ops/ implement. */
import type { ByteReader, ByteWriter } from '../bytes.ts';
import type { Content, Key } from './entry.ts';
import type { OperationResult } from './result.ts';
import type { Value } from './value.ts';
import type { ClusterVersion } from './version.ts';

/** What all kinds of operations have. `O` is the operation's plain data type, tagged by `type`. */
export interface AnyKind<O extends { readonly type: string }> {
  /** Identifies the kind on the wire. It must be unique. */
  readonly code: number;
  /** The permission that a client needs. A `read` operation must never change the value. */
  readonly right: 'read' | 'add' | 'admin';
  /** Writes every field except `type`. Idempotency keys detect reuse by a hash of these bytes. */
  encode(to: ByteWriter, operation: O): void;
  /** Throws a MalformedError on invalid bytes. */
  decode(from: ByteReader): O;
}

/** A kind of operation that depends only on the counter's value. Any of them can carry an idempotency key. */
export interface Kind<O extends { readonly type: string }> extends AnyKind<O> {
  /**
   * Must be deterministic, because the proposer runs it to compute the next state, and the origin runs it again to compute
   * the client's result. `value` has already been expired as of `now`. The two may run different releases, so a change of
   * behavior must depend on `version`.
   */
  apply(value: Value, operation: O, now: number, version: ClusterVersion): OperationResult;
  /** Whether this operation leaves every value unchanged. By default, that is so if its `right` is `read`. */
  isReadOnly?(operation: O): boolean;
  /** Whether the operation can set a TTL or start a rate limit window. If so, it needs a synchronized clock. */
  setsExpiry(operation: O): boolean;
}

/** A kind of operation that reads and writes an entry itself. It always has a key, and only the proposer runs it. */
export interface EntryKind<O extends { readonly type: string }> extends AnyKind<O> {
  /** Lets the operation create its entry even if the node is full. */
  readonly ignoresMaxKeys?: true;
  /** `value` has already been expired as of `input.now`. */
  apply(value: Value, operation: O, input: EntryInput): EntryOutcome;
}

export interface EntryInput {
  readonly now: number;
  /** `now`, or the horizon if that is later. No entry that has expired outlasted it. */
  readonly keyTime: number;
  readonly version: ClusterVersion;
  readonly key: Key;
  /** What the key's entry contains, or null if there is none or it has expired. */
  readonly content: Content | null;
  /** The first of TAGS_PER_OPERATION tags that no other operation uses. */
  readonly tag: number;
}

export interface EntryOutcome {
  readonly result: OperationResult;
  /** The entry's new content. It is kept for the key's retention, and at least until `keepUntil`. */
  readonly write?: Content | undefined;
  readonly keepUntil?: number | undefined;
  /** Whether an earlier attempt had already done what the operation asks for, or been rejected for good. */
  readonly isReplay?: boolean;
}
