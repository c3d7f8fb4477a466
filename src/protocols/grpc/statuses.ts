/** Builds a RateLimitResponse: one status for each descriptor, and one set of headers for all of them. */

import { held } from '../../counter/holds/hold-groups.ts';
import type { Bounds } from '../../counter/limits/bounds.ts';
import { spanOf } from '../../counter/policy/syntax.ts';
import type { Value } from '../../counter/value.ts';
import { retryAdvice } from '../../service/api/decision.ts';
import {
  type PlannedBounds,
  type Quota,
  quotasOf,
  rateLimitHeaders,
  remainingIn,
  secondsOf,
} from '../../service/api/quotas.ts';
import { unitOf } from './descriptors.ts';

export const Code = { UNKNOWN: 0, OK: 1, OVER_LIMIT: 2 } as const;

export interface RateLimitResponse {
  readonly overallCode: number;
  readonly statuses: readonly DescriptorStatus[];
  readonly responseHeadersToAdd: readonly { readonly key: string; readonly value: string }[];
}

interface DescriptorStatus {
  readonly code: number;
  readonly currentLimit?: { readonly name: string; readonly requestsPerUnit: number; readonly unit: number };
  readonly limitRemaining?: number;
  readonly durationUntilReset?: { readonly seconds: number } | null;
}

/** What became of one descriptor. Times are Unix times in milliseconds. */
export interface DescriptorVerdict {
  readonly status: DescriptorStatus;
  readonly quotas: readonly Quota[];
  readonly time: number;
  /** Null unless the descriptor is over its limit, and waiting helps. */
  readonly retryAt: number | null;
}

/** A counter's effective bounds, and its value at `time`. */
export interface LimitState {
  readonly bounds: PlannedBounds;
  readonly value: Value;
  readonly time: number;
}

/** A verdict that reports no limit. */
export function bareVerdict(code: number): DescriptorVerdict {
  return { status: { code }, quotas: [], time: 0, retryAt: null };
}

/** Reports the limit with the least remaining. */
export function withinLimit({ bounds, value, time }: LimitState): DescriptorVerdict {
  const quotas = quotasOf(bounds, value, time);
  const quota = tightest(withMax(quotas, bounds, value));
  return { status: statusOf(Code.OK, bounds, quota, time), quotas, time, retryAt: null };
}

/** Reports the limit that keeps `amount` waiting the longest. */
export function overLimit(
  { bounds, value, time }: LimitState,
  amount: bigint,
  { quotas, retryAt }: Pick<DescriptorVerdict, 'quotas' | 'retryAt'>,
): DescriptorVerdict {
  const all = withMax(quotas, bounds, value);
  const full = all.filter((one) => amount > remainingIn(one));
  const quota =
    full.find((one) => amount > one.max || one.growsAt === null) ??
    full.find((one) => one.growsAt === retryAt) ??
    // A bucket's next token may not be enough, so its `growsAt` can be earlier.
    full.find(isBucket) ??
    tightest(all);
  const endsWithAssignment = retryAt === bounds.plan?.until;
  const waiting =
    quota && retryAt !== null && (isBucket(quota) || endsWithAssignment)
      ? { ...quota, growsAt: retryAt }
      : quota;
  return { status: statusOf(Code.OVER_LIMIT, bounds, waiting, time), quotas, time, retryAt };
}

function isBucket({ policy }: Quota): boolean {
  return policy === 'rate';
}

/** A plan's `max` never resets, so it has no item in the headers, but a status can report it. */
function withMax(
  quotas: readonly Quota[],
  { max, terms }: Bounds,
  { total, holds }: Value,
): readonly Quota[] {
  if (max === null) return quotas;
  const usage = { used: total, held: held(holds, 'up'), resetsAt: null, growsAt: null };
  return [
    ...quotas,
    { policy: 'max', max, length: Infinity, ...usage, ...(terms?.isBlocked && { room: 0n }) },
  ];
}

function tightest(quotas: readonly Quota[]): Quota | undefined {
  return quotas.length === 0 ? undefined : quotas.reduce(tighter);
}

function tighter(a: Quota, b: Quota): Quota {
  const difference = remainingIn(a) - remainingIn(b);
  if (difference !== 0n) return difference < 0n ? a : b;
  return (b.growsAt ?? 0) > (a.growsAt ?? 0) ? b : a;
}

function statusOf(
  code: number,
  { limits }: Bounds,
  quota: Quota | undefined,
  time: number,
): DescriptorStatus {
  if (quota === undefined) return { code };
  const { policy: name, max, growsAt } = quota;
  const bucket = isBucket(quota) ? limits.find((one) => one.type === 'bucket') : undefined;
  return {
    code,
    currentLimit: {
      name,
      requestsPerUnit: uint32(bucket?.count ?? max),
      unit: unitOf(bucket ? spanOf(bucket.length) : name),
    },
    limitRemaining: uint32(remainingIn(quota)),
    // Envoy ignores fractions of a second, so round up.
    durationUntilReset: growsAt === null ? null : { seconds: secondsOf(growsAt - time) },
  };
}

function uint32(amount: bigint): number {
  return Math.min(Math.max(Number(amount), 0), 0xffff_ffff);
}

export function isOverLimit({ status }: DescriptorVerdict): boolean {
  return status.code === Code.OVER_LIMIT;
}

export function responseOf(verdicts: readonly DescriptorVerdict[]): RateLimitResponse {
  const rejections = verdicts.filter(isOverLimit);
  const isRejected = rejections.length > 0;
  // A rejection must not advertise the room that other descriptors have left.
  const headers = headersOf(isRejected ? rejections : verdicts);
  if (isRejected) {
    const wait = Math.max(...rejections.map(({ retryAt, time }) => (retryAt ?? Infinity) - time));
    if (wait < Infinity) headers.push({ key: 'Retry-After', value: `${secondsOf(wait)}` });
    for (const [key, value] of Object.entries(retryAdvice(wait))) headers.push({ key, value });
  }
  return {
    overallCode: isRejected ? Code.OVER_LIMIT : Code.OK,
    statuses: verdicts.map(({ status }) => status),
    responseHeadersToAdd: headers,
  };
}

/** Clients pair the items of the two headers by name, so only the tightest limit of each name is listed. */
function headersOf(verdicts: readonly DescriptorVerdict[]): { key: string; value: string }[] {
  const byName = new Map<string, Quota>();
  let now = 0;
  for (const { quotas, time } of verdicts) {
    now = Math.max(now, time);
    for (const quota of quotas) {
      const other = byName.get(quota.policy);
      byName.set(quota.policy, other === undefined ? quota : tighter(other, quota));
    }
  }
  return Object.entries(rateLimitHeaders([...byName.values()], now)).map(([key, value]) => ({ key, value }));
}
