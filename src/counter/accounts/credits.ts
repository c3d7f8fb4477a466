/**
 * What a counter's value knows about its prepaid credits: only totals, by expiry (docs/internals/protocol.md, "Credits"). Each
 * grant's details are in its entry. Times are Unix times in milliseconds.
 */

import { type ByteReader, type ByteWriter, MalformedError } from '../../bytes.ts';
import { MAX_CREDIT_EXPIRIES, MAX_STORED_EXPIRIES, MAX_TIME_MS } from '../../limits.ts';
import { between } from './ledger.ts';

export interface CreditGroup {
  /** Identifies the group. Its expiry can't, because a later grant may create it again after it was used up or erased. */
  readonly tag: number;
  readonly expires: number;
  /** At least 1. */
  readonly left: bigint;
}

/** At least one group, in order of expiry. A counter without credits has none of this. */
export type Credits = readonly CreditGroup[] | undefined;

/** The `expires` of credits that don't. */
export const NO_EXPIRY = MAX_TIME_MS - 1;

function creditsOf(groups: readonly CreditGroup[]): Credits {
  return groups.length === 0 ? undefined : groups;
}

/** The credits that have not expired at `time`. Returns `credits` itself if none have. */
export function creditsAt(credits: Credits, time: number): Credits {
  if (credits === undefined || time < (credits[0] as CreditGroup).expires) return credits;
  return creditsOf(credits.filter(({ expires }) => time < expires));
}

/** The total that has not expired at `time`. */
export function creditsLeft(credits: Credits, time: number): bigint {
  let total = 0n;
  if (credits !== undefined) for (const { expires, left } of credits) if (time < expires) total += left;
  return total;
}

/** One group with everything that has not expired at `now`, which is all that admission needs. */
export function summarizedCredits(credits: Credits, now: number): Credits {
  const left = creditsLeft(credits, now);
  return left === 0n ? undefined : [{ tag: 0, expires: NO_EXPIRY, left }];
}

/** Takes `amount` from the credits that expire first after `time`. They must have that much. */
export function spent(credits: Credits, amount: bigint, time: number): Credits {
  if (credits === undefined || amount === 0n) return credits;
  const groups: CreditGroup[] = [];
  let owed = amount;
  for (const group of credits) {
    const { tag, expires, left } = group;
    const part = time < expires ? between(0n, owed, left) : 0n;
    owed -= part;
    if (part < left) groups.push(part === 0n ? group : { tag, expires, left: left - part });
  }
  return creditsOf(groups);
}

/** Adds a grant to the group with its expiry, or as a new group. Null if too many expiries are still ahead at `now`. */
export function granted(credits: Credits, grant: CreditGroup, now: number): readonly CreditGroup[] | null {
  const groups = credits ?? [];
  const at = groups.findIndex(({ expires }) => expires === grant.expires);
  const found = groups[at];
  if (found !== undefined) return groups.with(at, { ...found, left: found.left + grant.left });
  if ((creditsAt(credits, now)?.length ?? 0) >= MAX_CREDIT_EXPIRIES) return null;
  const all = [...groups, grant].sort((a, b) => a.expires - b.expires);
  if (all.length <= MAX_STORED_EXPIRIES) return all;
  // The rest have expired, and are kept for holds. With the later expiry, each hold can still use what it could before.
  const [first, second] = all as [CreditGroup, CreditGroup];
  return [{ ...second, left: first.left + second.left }, ...all.slice(2)];
}

/** Takes at most `amount` from the group with this tag, if it still exists. */
export function revoked(credits: Credits, tag: number, amount: bigint): { credits: Credits; taken: bigint } {
  const group = credits?.find((one) => one.tag === tag);
  if (credits === undefined || group === undefined) return { credits, taken: 0n };
  if (group.left <= amount)
    return { credits: creditsOf(credits.filter((one) => one !== group)), taken: group.left };
  const rest = { ...group, left: group.left - amount };
  return { credits: credits.with(credits.indexOf(group), rest), taken: amount };
}

export function encodeCredits(to: ByteWriter, groups: readonly CreditGroup[]): void {
  to.natural(groups.length - 1);
  let previous = 0;
  for (const { tag, expires, left } of groups) {
    to.natural(tag);
    to.natural(expires === NO_EXPIRY ? 0 : expires - previous);
    to.integer(left);
    previous = expires;
  }
}

export function decodeCredits(from: ByteReader): readonly CreditGroup[] {
  const groups = new Array<CreditGroup>(1 + from.choice(MAX_STORED_EXPIRIES, 'expiries of credits'));
  let expires = 0;
  for (let at = 0; at < groups.length; at += 1) {
    const tag = from.natural('tag of credits');
    // After NO_EXPIRY, no choice is left.
    const gap = from.choice(NO_EXPIRY - expires, 'expiry of credits');
    expires = gap === 0 ? NO_EXPIRY : expires + gap;
    const left = from.integer('credits');
    if (left < 1n) throw new MalformedError('credits', 'at least 1', left);
    groups[at] = { tag, expires, left };
  }
  return groups;
}

/** A grant as its client sees it. */
export interface GrantReport {
  /** 0 if a revocation arrived before the grant did. */
  readonly amount: bigint;
  readonly expires: number;
  /** What its revocation took back, or null if it wasn't revoked. */
  readonly revoked: bigint | null;
}

export function encodeGrant(to: ByteWriter, { amount, expires, revoked }: GrantReport): void {
  to.integer(amount);
  to.natural(expires);
  to.optional(revoked, (one) => to.integer(one));
}

export function decodeGrant(from: ByteReader): GrantReport {
  const amount = from.integer('granted amount');
  if (amount < 0n) throw new MalformedError('granted amount', 'at least 0', amount);
  const expires = from.choice(MAX_TIME_MS, 'expiry of a grant');
  return { amount, expires, revoked: from.optional('revoked amount', () => from.integer('revoked amount')) };
}
