/** What the result of an addition means for a gateway's end user. `/gateway` and the rate limit service share it. */
import { admit } from '../counter/bounds.ts';
import type { ClusterVersion } from '../counter/version.ts';
import type { ErrorCode } from '../error-codes.ts';
import type { Decided } from './execute.ts';
import { admissionFailure, type Charge, explainRejection } from './quotas.ts';

export type Decision =
  /** `shadow` admits too, but must not show its limits: clients that honor the RateLimit headers would enforce them. */
  | { readonly type: 'admitted' | 'shadow' | 'no plan' }
  | ({ readonly type: 'over limit' } & Pick<
      ReturnType<typeof explainRejection>,
      'headers' | 'quotas' | 'retryAt'
    >)
  /** The addition was rejected for a reason that is not the end user's. */
  | { readonly type: 'failed'; readonly code: ErrorCode; readonly reason: string };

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
  if (resolved?.mode === 'shadow') return { type: 'shadow' };
  if (resolved?.mode !== 'soft' || !result.notices?.isOverLimit) return { type: 'admitted' };
  // This request was charged, so the wait is that of the next one.
  const enforced = { ...charge, ...resolved, mode: undefined };
  const next = admit(result.value, charge.amount, enforced, time, version);
  if (next.type === 'admitted') return { type: 'over limit', headers: {}, quotas: [], retryAt: null };
  return { type: 'over limit', ...explainRejection(enforced, next, time) };
}
