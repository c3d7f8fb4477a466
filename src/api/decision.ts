/** What the result of an addition means for a gateway's end user. `/gateway` and the rate limit service share it. */
import { addWithin, admit, boundsAt } from '../counter/limits/bounds.ts';
import { NO_ASSIGNMENT, type Policy, underPlan } from '../counter/limits/policy.ts';
import { NOTHING, valueAt } from '../counter/value.ts';
import type { ClusterVersion } from '../counter/version.ts';
import type { ErrorCode } from '../error-codes.ts';
import { MAX_SDK_WAIT_MS } from '../limits.ts';
import type { Decided, Read } from './execute.ts';
import { admissionFailure, type Charge, explainRejection } from './quotas.ts';

export type Decision =
  | { readonly type: 'admitted' | 'no plan' }
  | ({ readonly type: 'over limit' } & Pick<
      ReturnType<typeof explainRejection>,
      'headers' | 'quotas' | 'retryAt'
    >)
  /** The addition was rejected for a reason that is not the end user's. */
  | { readonly type: 'failed'; readonly code: ErrorCode; readonly reason: string };

/**
 * The header that keeps the SDKs of OpenAI and Anthropic from retrying a rejection, unless a short wait helps. `waitMs` is
 * Infinity if no wait does.
 */
export function retryAdvice(waitMs: number): Readonly<Record<string, string>> {
  return waitMs > MAX_SDK_WAIT_MS ? { 'X-Should-Retry': 'false' } : {};
}

export function decide(
  charge: Charge,
  { result, time, resolved }: Pick<Decided, 'result' | 'time' | 'resolved'>,
  version: ClusterVersion,
): Decision {
  if (result.type === 'no plan') return { type: 'no plan' };
  if (result.type !== 'counted') {
    const failure = admissionFailure(result);
    if (failure !== null) return { type: 'failed', code: failure[0], reason: failure[1] };
    return { type: 'over limit', ...explainRejection({ ...charge, ...resolved }, result, time) };
  }
  if (resolved?.mode !== 'soft' || !result.notices?.isOverLimit) return { type: 'admitted' };
  // This request was charged, so the wait is that of the next one.
  const enforced = { ...charge, ...resolved, mode: undefined };
  const next = admit(result.value, charge.amount, enforced, time, version);
  if (next.type === 'admitted') return { type: 'over limit', headers: {}, quotas: [], retryAt: null };
  return { type: 'over limit', ...explainRejection(enforced, next, time) };
}

/**
 * The decision for an amount of 0, which asks whether anything remains. Adding 0 can't tell, because it always fits.
 * Returns null if this node doesn't know the counter's plan.
 */
export function decideCheck(
  charge: Charge,
  policy: Policy | null,
  { vote, time }: Read,
  version: ClusterVersion,
) {
  const one = { ...charge, amount: 1n };
  const assignment = vote?.state.assignment ?? NO_ASSIGNMENT;
  const resolved =
    policy === null ? undefined : underPlan({ ...one, policy }, policy.resolve(assignment, time));
  const bounds: Charge = boundsAt(resolved ?? one, time);
  if (bounds.mode === 'plan unknown') return null;
  const value = valueAt(vote?.state ?? NOTHING, time, version);
  const result = addWithin(
    value,
    1n,
    bounds.mode === 'soft' ? { ...bounds, mode: undefined } : bounds,
    time,
    version,
  );
  return { decision: decide(bounds, { result, time, resolved }, version), bounds, value };
}
