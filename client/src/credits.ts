/** Prepaid credits. A grant's ID makes its requests safe to retry, so they need no idempotency key. */
import { grantPathOf } from './arguments.ts';
import { QuorateError } from './errors.ts';
import { serializable } from './json.ts';
import { integerIn, isReplayed, type Reply } from './reply.ts';
import type { Target } from './write.ts';

export interface GrantOptions {
  /** A Date, an RFC 3339 string, or `'period-end'` for the end of the open billing period. By default, the credits never expire. */
  readonly expires?: Date | string | undefined;
}

/** A grant and its counter, as of one response. */
export interface Grant {
  /** The name of the counter. */
  readonly name: string;
  readonly id: string;
  /** What was granted; 0 if the revocation came first. */
  readonly amount: bigint;
  /** Null if the credits never expire. */
  readonly expires: Date | null;
  /** What the revocation took back; null if there was none. */
  readonly revoked: bigint | null;
  /** All of the counter's unexpired credits. */
  readonly left: bigint;
  /** Whether an earlier attempt had already made this change. */
  readonly replayed: boolean;
}

export interface Credits {
  readonly name: string;
  /** All unexpired credits, including any that live holds may end up using. */
  readonly left: bigint;
  /** The same by expiry, in the order in which they are used. `expires` is null for those that never expire. */
  readonly credits: readonly { readonly left: bigint; readonly expires: Date | null }[];
}

export function grantTarget(name: string, id: string, method: Target['method'], query = ''): Target {
  const path = `${grantPathOf(name, id)}${query}`;
  return { name, method, path, headers: {}, key: id, mayRepeat: true, isUrgent: true };
}

const DUPLICATES = new WeakSet<Grant>();

/** Whether another call had certainly made this change. `replayed` is also true after the call's own retry. */
export function isDuplicate(grant: Grant): boolean {
  return DUPLICATES.has(grant);
}

export function grantOf(reply: Reply): Grant {
  const { name, id, amount, expires, revoked, left } = reply.json;
  const grant = serializable({
    name: String(name),
    id: String(id),
    amount: integerIn(amount, reply),
    expires: expiryOf(expires),
    revoked: revoked === null ? null : integerIn(revoked, reply),
    left: integerIn(left, reply),
    replayed: isReplayed(reply),
  });
  if (grant.replayed && !reply.mayReplayOwnAttempt) DUPLICATES.add(grant);
  return grant;
}

export function creditsOf(reply: Reply): Credits {
  const { name, left, credits } = reply.json;
  if (!Array.isArray(credits))
    throw new QuorateError('bad-response', `expected credits, but ${reply.reason}`);
  return serializable({
    name: String(name),
    left: integerIn(left, reply),
    credits: credits.map((one: Reply['json']) =>
      serializable({ left: integerIn(one.left, reply), expires: expiryOf(one.expires) }),
    ),
  });
}

function expiryOf(field: unknown): Date | null {
  return typeof field === 'string' ? new Date(field) : null;
}
