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
  const amounts = limits.map(({ remaining }) => remaining);
  // Only the node knows a plan's `max`.
  if (typeof json.plan === 'string' && isInteger(json.remaining))
    amounts.push(BigInt(String(json.remaining)));
  if (max !== undefined) {
    // A negative hold frees nothing until it is committed.
    const held = atLeastZero(BigInt(String(json.held ?? 0)));
    amounts.push(atLeastZero(BigInt(String(max)) - BigInt(String(json.value)) - held));
  }
  let remaining: bigint | null = null;
  for (const amount of amounts) if (remaining === null || amount < remaining) remaining = amount;
  return { remaining, limits };
}

/** Each item of a list, with the parameters that it may have in any order. */
const STATE = /"([^"]+)"(?=(?:[^,]*;r=([0-9]+))?)(?=(?:[^,]*;t=([0-9]+))?)[^,]*/g;
const QUOTA = /;q=([0-9]+)/g;

/** `matchAll` would copy its pattern on every call. */
function limitsIn(states: string, policies: string): LimitAllowance[] {
  const limits: LimitAllowance[] = [];
  QUOTA.lastIndex = 0;
  for (let state = STATE.exec(states); state !== null; state = STATE.exec(states)) {
    const [, policy = '', remaining = 0, seconds] = state;
    const max = BigInt(QUOTA.exec(policies)?.[1] ?? 0);
    const resetAfter = seconds === undefined ? null : Number(seconds);
    limits.push(serializable({ policy, max, remaining: BigInt(remaining), resetAfter }));
  }
  return limits;
}

function atLeastZero(amount: bigint): bigint {
  return amount > 0n ? amount : 0n;
}
