/** Prepaid credits, and a customer's activity. A grant's ID makes its requests safe to retry, so they need no idempotency key. */
import { grantPathOf, type Integer, type NoteOptions } from './arguments.ts';
import { serializable } from './json.ts';
import type { Override, Subscription } from './plans.ts';
import { integerIn, isReplayed, markIfDuplicate, type Reply } from './reply.ts';
import type { Target } from './write.ts';

export interface GrantOptions extends NoteOptions {
  /** A Date, an RFC 3339 string, or `'period-end'` for the end of the open billing period. By default, the credits never expire. */
  readonly expires?: Date | string | undefined;
}

export interface RevokeOptions extends NoteOptions {
  /** The total that is revoked of the grant, including earlier revocations, like a payment's refunded amount. By default, all of it. */
  readonly amount?: Integer | undefined;
}

/** A grant and its counter, as of one response. */
export interface Grant {
  /** The name of the counter. */
  readonly name: string;
  readonly id: string;
  /** What was granted; 0 if it has not arrived yet. */
  readonly amount: bigint;
  /** Null if the credits never expire. */
  readonly expires: Date | null;
  /** What revocations have taken back; null if there was none. */
  readonly revoked: bigint | null;
  /** All of the counter's unexpired credits. */
  readonly left: bigint;
  /** Whether an earlier attempt had already made this change. */
  readonly replayed: boolean;
  /** Set if the credits were granted, but the customer's current plan won't spend them. It explains why, and what to change. */
  readonly warning?: string;
}

export interface Credits {
  readonly name: string;
  /** All unexpired credits, including any that live holds may end up using. */
  readonly left: bigint;
  /** Newest first. Each is listed until 35 days after it expires. */
  readonly grants: readonly GrantBalance[];
}

/** What became of a grant. `amount` is the sum of the other four amounts. */
export interface GrantBalance
  extends Readonly<Record<'amount' | 'used' | 'expired' | 'revoked' | 'left', bigint>> {
  /** Null for the credits with one expiry in a backup of version 1. */
  readonly id: string | null;
  /** When it was granted; null along with `id`. */
  readonly time: Date | null;
  /** Null if it never expires. */
  readonly expires: Date | null;
}

/** A change to a customer's account. */
export type Change = {
  readonly time: Date;
  /** The name of the token that made it; null on a node without tokens. */
  readonly token: string | null;
  readonly note: string | null;
} & (
  | { readonly type: 'subscription'; readonly subscription: Partial<Subscription> }
  /** `override` is null if it was ended. */
  | { readonly type: 'override'; readonly id: string; readonly override: Override | null }
  /** `revoked` is from a revocation that came first. */
  | {
      readonly type: 'grant';
      readonly id: string;
      readonly amount: bigint;
      readonly expires: Date | null;
      readonly revoked: bigint;
    }
  /** `total` is the revocation's `amount`, or null for all, and `revoked` is what it took back. */
  | {
      readonly type: 'revocation';
      readonly id: string;
      readonly total: bigint | null;
      readonly revoked: bigint;
    }
  | { readonly type: 'reset'; readonly previous: bigint; readonly value: bigint }
  | { readonly type: 'erase' }
);

export function grantTarget(name: string, id: string, method: Target['method'], query = ''): Target {
  const path = `${grantPathOf(name, id)}${query}`;
  return { name, method, path, headers: {}, key: id, mayRepeat: true, isUrgent: true };
}

export function grantOf(reply: Reply): Grant {
  const { name, id, amount, expires, revoked, left, warning } = reply.json;
  const grant = serializable({
    name: String(name),
    id: String(id),
    amount: integerIn(amount, reply),
    expires: typeof expires === 'string' ? new Date(expires) : null,
    revoked: revoked === null ? null : integerIn(revoked, reply),
    left: integerIn(left, reply),
    replayed: isReplayed(reply),
    ...(typeof warning === 'string' && { warning }),
  });
  return markIfDuplicate(grant, reply);
}

const AMOUNTS = ['amount', 'used', 'expired', 'revoked', 'left', 'total', 'previous', 'value'];

/** An item of a list of grants or changes, with its amounts and times parsed. */
export function itemOf<T extends GrantBalance | Change>(json: Reply['json'], reply: Reply): T {
  const parse = (field: string, value: unknown) =>
    AMOUNTS.includes(field)
      ? integerIn(value, reply)
      : field === 'time' || field === 'expires'
        ? new Date(`${value}`)
        : value;
  return Object.fromEntries(
    Object.entries(json).map(([field, value]) => [field, value === null ? null : parse(field, value)]),
  ) as T;
}
