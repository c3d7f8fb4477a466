/** Reads the remaining quota from the response to a write, so that callers need no second request. */
import { isInteger, serializable } from './json.ts';

/** How much of one limit is left. The RateLimit headers cap `max` and `remaining` at 10^15 - 1. */
export interface LimitAllowance {
  /** The limit's name in the `RateLimit` header, such as `1m`, `month` or `rate`. */
  readonly policy: string;
  readonly max: bigint;
  /** The amount that is neither used nor held. */
  readonly remaining: bigint;
  /** Seconds until the window resets or the bucket gains a token; null if it is unused. */
  readonly resetAfter: number | null;
}

/** The quota that was left right after a write. */
export interface Allowance {
  /** How much more fits within `max` and all limits; null if the write had neither. */
  readonly remaining: bigint | null;
  /** One item for each of `limits` and `rate`, and for `max` if it has a `window`. */
  readonly limits: readonly LimitAllowance[];
}

/**
 * Parses the RateLimit headers (draft-ietf-httpapi-ratelimit-headers-12), which list the same limits in the same order.
 *
 * @param max The write's `max`, if it had one. Without a `window`, the headers don't include it.
 */
export function allowanceOf(
  {
    headers,
    json,
  }: { readonly headers: Pick<Headers, 'get'>; readonly json: Readonly<Record<string, unknown>> },
  max: unknown,
): Allowance {
  const limits = limitsIn(headers.get('RateLimit') ?? '', headers.get('RateLimit-Policy') ?? '');
  const amounts: bigint[] = [];
  // Only the node knows a plan's `max`.
  if (typeof json.plan === 'string' && isInteger(json.remaining))
    amounts.push(BigInt(String(json.remaining)));
  if (max !== undefined) {
    // A negative hold frees nothing until it is committed.
    const held = atLeastZero(BigInt(String(json.held ?? 0)));
    amounts.push(atLeastZero(BigInt(String(max)) - BigInt(String(json.value)) - held));
  }
  return allowanceWithin(limits, amounts);
}

/** What was left before the last `later` units of a write that had no bounds of its own. */
export function allowanceOfShare(reply: Parameters<typeof allowanceOf>[0], later: bigint): Allowance {
  const after = allowanceOf(reply, undefined);
  if (later === 0n || after.remaining === null) return after;
  const { overLimit, limits: usages } = reply.json;
  const limits = after.limits.map((limit, at) => {
    const { used = 0, held = 0 } = (Array.isArray(usages) && usages[at]) || {};
    // Soft mode charges beyond a limit, but `remaining` stops at 0.
    const isExceeded = overLimit === true && limit.remaining === 0n;
    const room = isExceeded ? limit.max - BigInt(used) - BigInt(held) : limit.remaining;
    return serializable({ ...limit, remaining: withinRange(room + later) });
  });
  return allowanceWithin(limits, [withinRange(after.remaining + later)]);
}

function allowanceWithin(limits: readonly LimitAllowance[], others: readonly bigint[]): Allowance {
  let remaining: bigint | null = null;
  for (const limit of limits) remaining = lower(remaining, limit.remaining);
  for (const amount of others) remaining = lower(remaining, amount);
  return { remaining, limits };
}

function lower(one: bigint | null, other: bigint): bigint {
  return one === null || other < one ? other : one;
}

/** The most that a RateLimit header can say, which also stands for an unlimited overage. */
const MAX_UNITS = 999_999_999_999_999n;

function withinRange(amount: bigint): bigint {
  return amount > MAX_UNITS ? MAX_UNITS : atLeastZero(amount);
}

/** Each item of a list, with the parameters that it may have in any order. */
const STATE = /"([^"]+)"(?=(?:[^,]*?;r=([0-9]+))?)(?=(?:[^,]*?;t=([0-9]+))?)[^,]*/g;
const QUOTA = /;q=[0-9]+/g;

/** Counters on one plan usually have the same RateLimit-Policy. */
let latest = { policies: '', quotas: [] as bigint[] };

function quotasIn(policies: string): readonly bigint[] {
  if (policies === latest.policies) return latest.quotas;
  latest = { policies, quotas: (policies.match(QUOTA) ?? []).map((quota) => BigInt(quota.slice(3))) };
  return latest.quotas;
}

/** `matchAll` would copy its pattern on every call. */
function limitsIn(states: string, policies: string): LimitAllowance[] {
  const limits: LimitAllowance[] = [];
  const quotas = quotasIn(policies);
  for (let state = STATE.exec(states); state !== null; state = STATE.exec(states)) {
    const [, policy = '', remaining = 0, seconds] = state;
    const max = quotas[limits.length] ?? 0n;
    const resetAfter = seconds === undefined ? null : Number(seconds);
    limits.push(serializable({ policy, max, remaining: BigInt(remaining), resetAfter }));
  }
  return limits;
}

function atLeastZero(amount: bigint): bigint {
  return amount > 0n ? amount : 0n;
}
