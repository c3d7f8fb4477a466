/**
 * The contracts that the files in ops/ implement. A kind is the only source of facts about its operations, and no member
 * has a default, so the compiler demands each of them from a new kind.
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { Entry } from '../consensus/index.ts';
import type { Change } from './entries/change.ts';
import type { Content, Key } from './entries/entry.ts';
import type { Bounds } from './limits/bounds.ts';
import type { Assignment, PolicyRule } from './limits/policy.ts';
import type { OperationResult } from './result.ts';
import type { Expiry, Value } from './value.ts';

/** What all kinds of operations have. `O` is the operation's plain data type, tagged by `type`. */
export interface AnyKind<O extends { readonly type: string }> {
  /** Identifies the kind on the wire. It must be unique. */
  readonly code: number;
  /** The permission that a client needs. A `read` operation must never change the value. */
  readonly right: 'read' | 'add' | 'assign' | 'admin';
  /** Whether the operation can change the value or an entry. If not, metrics count it as a read. */
  isWrite(operation: O): boolean;
  /** The operation itself if it has bounds, which the dashboard shows, and otherwise null. */
  bounds(operation: O): (O & Bounds & { readonly amount: bigint }) | null;
  /** Whether an operation without bounds needs its counter's plan, which its origin then adds as `currentPlan`. */
  readonly takesPlan: boolean;
  /** Whether a counter with a policy admits the operation. If it has bounds, it then gets those of the plan. */
  underPolicy(operation: O): PolicyRule;
  /**
   * What a retry with the same key must repeat: the operation without its bounds and expiry, which may change between
   * attempts, as when a customer's plan does. Stored digests depend on it, so it must never change within a major version.
   */
  identity(operation: O): O;
  /** Writes every field except `type`. Idempotency keys detect reuse by a hash of these bytes. */
  encode(to: ByteWriter, operation: O): void;
  /** Throws a MalformedError on invalid bytes. */
  decode(from: ByteReader): O;
}

/** A kind of operation that depends only on the counter's value. Any of them can carry an idempotency key. */
export interface Kind<O extends { readonly type: string }> extends AnyKind<O> {
  /**
   * Must be deterministic, because the proposer runs it to compute the next state, and the origin runs it again to compute
   * the client's result. `value` has already been expired as of `now`. The two may run different minor releases, so a
   * change of behavior needs a new peer protocol.
   */
  apply(value: Value, operation: O, now: number): OperationResult;
  /** Whether the operation can set a TTL or start a rate limit window. If so, it needs a synchronized clock. */
  setsExpiry(operation: O): boolean;
  /**
   * What the operation does when it runs into its bounds or conditions, or null if it has none. One that probably will is
   * first evaluated against a read, which writes nothing. Null is always safe.
   */
  whenBlocked(operation: O): 'rejects' | 'saturates' | null;
  /** Whether the operation succeeds without saturating, as far as that takes less work than `apply`. False is always safe. */
  isAdmitted(value: Value, operation: O, now: number): boolean;
  /** What a script commits in place of the operation if it succeeds. With null, scripts reject the operation. */
  inScript(operation: O): ScriptEffect | null;
  /** The operation with its policy's `expiry`, if it has an expiry apart from bounds. Otherwise the operation itself. */
  withPolicyExpiry(operation: O, expiry: Expiry): O;
  /** Whether a success deletes the counter. A node with a full disk then admits the operation even with a new key. */
  readonly freesSpace: boolean;
  /** Null unless the operation was computed from a guess of the value, so that its origin retries it after a rejection. */
  readonly optimistic: Optimistic<O> | null;
  /** The counter's assignment after a success. Null if the kind never changes it. */
  readonly assigns: { after(operation: O, current: Assignment): Assignment } | null;
  /** What a success on `before` adds to the activity, if the operation has an author. Null if the kind never adds anything. */
  readonly activity: { changeOf(operation: O, before: Value): Change | null } | null;
}

/**
 * An operation has such an effect only if it doesn't depend on meters, and changes nothing when it is rejected.
 * spec/counter/scripts.slow.test.ts compares the declared effect of every kind with its `apply`.
 */
export interface ScriptEffect {
  /** `added` keeps the meters, `replaced` clears them, and `deleted` may also end holds. Amounts come from the result. */
  readonly total: 'kept' | 'added' | 'replaced' | 'deleted';
  readonly expiry: Expiry | null;
}

/** Null for the expiries of the HTTP API, which depend on meters or take effect even in a rejection. */
export function scriptEffect(total: ScriptEffect['total'], expiry: Expiry | null): ScriptEffect | null {
  return expiry?.type === 'lifetime' || expiry?.type === 'idle' ? null : { total, expiry };
}

/** See docs/internals/state-machine.md, "Scripts". */
export interface Optimistic<O> {
  /** Whether the guess differs from `value`. */
  isOutdated(value: Value, operation: O): boolean;
  /** Whether the proposer must then reserve the counter's next vote for the retry. */
  reserves(operation: O): boolean;
}

/** A kind of operation that reads and writes an entry itself. It always has a key, only the proposer runs it, and scripts can't. */
export interface EntryKind<O extends { readonly type: string }> extends AnyKind<O> {
  /** Whether `apply` can write an entry where there is none. A token's allowance and a full disk restrict that. */
  readonly mayCreateEntry: boolean;
  /** Lets the operation create its entry even if the node is full, unless its key has `mustExist`. */
  readonly ignoresMaxKeys: boolean;
  /** Whether a success releases a hold. Neither an allowance nor a full disk may prevent that. */
  readonly endsHold: boolean;
  /** Whether it keeps up or ends work that was already admitted, and so gets URGENT_HEADROOM in an overload. */
  readonly isUrgent: boolean;
  /** Its label in the metrics of holds, or null if they don't count it. */
  readonly holdMetric: 'place' | 'commit' | 'void' | 'extend' | 'resize' | null;
  /** `value` has already been expired as of `input.now`. */
  apply(value: Value, operation: O, input: EntryInput): EntryOutcome;
}

export interface EntryInput {
  readonly now: number;
  /** `now`, or the horizon if that is later. No entry that has expired outlasted it. */
  readonly keyTime: number;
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
  /** What it adds to the activity, if the operation has an author. */
  readonly change?: Change | null | undefined;
  /** In place of `write`: each of these entries expires at `expiryOf` it, if it exists and that is earlier. */
  readonly shortens?: { readonly ids: readonly string[]; expiryOf(entry: Entry): number };
}
