/** Envoy's rate limit service (docs/envoy.md). Each descriptor becomes one addition or one read. */
import { status } from '@grpc/grpc-js';
import { decide } from '../api/decision.ts';
import type { Decided, Execute, Read, Unavailable, Unknown } from '../api/execute.ts';
import { logUnknownPlan, planUnknown, policyRejection } from '../api/policies.ts';
import type { NodeService } from '../api/service.ts';
import type { Client } from '../auth/access.ts';
import { admit, boundsAt, UNBOUNDED } from '../counter/bounds.ts';
import { type Add, plainAdd } from '../counter/ops/add.ts';
import { NO_ASSIGNMENT, type Policy, underPlan } from '../counter/policy.ts';
import { NOTHING, valueAt } from '../counter/value.ts';
import { MAX_DESCRIPTORS_PER_CALL } from '../limits.ts';
import type { Log } from '../observe/log.ts';
import { quote } from '../observe/quote.ts';
import { counterName, type Descriptor, namePart, overrideBounds } from './descriptors.ts';
import {
  bareVerdict,
  Code,
  isOverLimit,
  overLimit,
  type RateLimitResponse,
  responseOf,
  type Verdict,
  withinLimit,
} from './statuses.ts';

export type { RateLimitResponse };

/** As proto-loader decodes rate-limit.proto with `defaults: true, longs: BigInt`. */
export interface RateLimitRequest {
  readonly domain: Buffer;
  readonly descriptors: readonly Descriptor[];
  readonly hitsAddend: number;
}

export interface RateLimitContext {
  readonly service: NodeService;
  /** The authenticated caller. */
  readonly client: Client;
  /** The caller's `client.limit(api)`. */
  readonly execute: Execute;
  /** Any call may log, so this must be throttled by `policy`. */
  readonly log: Log;
}

export interface CallError {
  readonly code: status;
  readonly details: string;
}

/** What one descriptor asks for. With an amount of 0, it reads the counter, and `add` only supplies the bounds. */
interface Hit {
  readonly counter: string;
  readonly policy: Policy | undefined;
  readonly add: Add;
}

const ADMITTED = bareVerdict(Code.OK);
const NO_PLAN = bareVerdict(Code.OVER_LIMIT);
const UNCHECKED = bareVerdict(Code.UNKNOWN);

/** Calls `done` exactly once, possibly before it returns. An invalid or forbidden descriptor fails the call before any is charged. */
export function shouldRateLimit(
  request: RateLimitRequest,
  context: RateLimitContext,
  done: (error: CallError | null, response?: RateLimitResponse) => void,
): void {
  const hits = hitsOf(request, context);
  if ('code' in hits) return void done(hits);
  const verdicts = hits.map(() => UNCHECKED);
  let failure: CallError | null = null;
  let waiting = hits.length;
  hits.forEach((hit, index) => {
    perform(hit, context, (verdict) => {
      if ('code' in verdict) failure ??= verdict;
      else verdicts[index] = verdict;
      waiting -= 1;
      if (waiting > 0) return;
      // An error may let the request through, so it must not hide a rejection.
      if (failure === null || verdicts.some(isOverLimit)) done(null, responseOf(verdicts));
      else done(failure);
    });
  });
}

function hitsOf(
  { domain, descriptors, hitsAddend }: RateLimitRequest,
  context: RateLimitContext,
): Hit[] | CallError {
  if (domain.length === 0) return invalid('the domain must not be empty');
  if (descriptors.length === 0 || descriptors.length > MAX_DESCRIPTORS_PER_CALL)
    return invalid(
      `a request must have 1 to ${MAX_DESCRIPTORS_PER_CALL} descriptors; got ${descriptors.length}`,
    );
  const { service } = context;
  const prefix = namePart(domain);
  const hits: Hit[] = [];
  for (const descriptor of descriptors) {
    const { entries, limit, isNegativeHits } = descriptor;
    const counter = counterName(prefix, entries);
    const policy = service.policyOf(counter) ?? undefined;
    const isReplaced = policy !== undefined && policy.mode !== 'shadow';
    const bounds = limit === null || isReplaced ? UNBOUNDED : overrideBounds(limit, service.now);
    if (bounds === null)
      return invalid(`the limit of ${quote(counter)} needs a unit from SECOND to YEAR; got ${limit?.unit}`);
    const amount = descriptor.hitsAddend?.value ?? BigInt(hitsAddend || 1);
    const charge = { ...plainAdd(amount), limits: bounds.limits, expiry: bounds.expiry };
    const add = isNegativeHits ? { ...charge, amount: -amount, min: 0n, saturates: true } : charge;
    const details = whyForbidden(counter, add, context);
    if (details !== null) return { code: status.PERMISSION_DENIED, details };
    hits.push({ counter, policy, add });
  }
  return hits;
}

function invalid(details: string): CallError {
  return { code: status.INVALID_ARGUMENT, details };
}

function isRefund({ saturates }: Add): boolean {
  return saturates;
}

function isCheck(add: Add): boolean {
  return add.amount === 0n && !isRefund(add);
}

/** A descriptor without a limit needs permission too, or adding a policy for it would make its calls fail. */
function whyForbidden(counter: string, add: Add, { client, service }: RateLimitContext): string | null {
  if (client.may('add', counter)) return policyRejection(counter, add, service, client)?.reason ?? null;
  if (isCheck(add) && client.may('read', counter)) return null;
  return `the token ${quote(client.name)} may not ${isCheck(add) ? 'read' : 'add to'} ${quote(counter)}`;
}

function perform(hit: Hit, context: RateLimitContext, done: (verdict: Verdict | CallError) => void): void {
  const { counter, policy, add } = hit;
  if (policy === undefined && add.limits.length === 0) done(ADMITTED);
  // Adding 0 would succeed even if nothing remains.
  else if (isCheck(add))
    context.execute({ type: 'linearizable read', counter, all: false }, (result) =>
      done(result.type === 'read' ? checked(hit, result, context) : errorOf(result)),
    );
  else
    context.execute({ type: 'operations', counter, operations: [add] }, (result) =>
      done(
        result.type === 'applied' ? verdictOf(hit, result.replies[0] as Decided, context) : errorOf(result),
      ),
    );
}

function errorOf(result: Unavailable | Unknown): CallError {
  const isForbidden = result.type === 'unavailable' && result.policyError === 'forbidden';
  const details = result.reason ?? 'no majority responded in time, so the hits may or may not be counted';
  return { code: isForbidden ? status.PERMISSION_DENIED : status.UNAVAILABLE, details };
}

function verdictOf(
  { counter, policy, add }: Hit,
  reply: Pick<Decided, 'result' | 'time' | 'resolved'>,
  { service, log }: RateLimitContext,
): Verdict | CallError {
  const { result, time, resolved: bounds = add } = reply;
  const decision = decide(add, reply, service.clusterVersion);
  switch (decision.type) {
    case 'admitted':
      return withinLimit(bounds, result.value, time);
    case 'shadow':
      return ADMITTED;
    case 'no plan':
      return isRefund(add) ? ADMITTED : NO_PLAN;
    case 'over limit':
      if (isRefund(add)) return ADMITTED;
      // A soft limit has charged the amount already, so the limits that it exceeded have nothing left.
      return overLimit(bounds, result.value, time, result.type === 'counted' ? 1n : add.amount, decision);
    case 'failed': {
      const { code, reason } = decision;
      log('warn', 'descriptor not counted', { counter, policy: policy?.name, code, reason });
      // Only this node's clock is to blame for a period that has ended, so another node can succeed.
      const isLocal = code === 'period-ended';
      return {
        code: isLocal ? status.UNAVAILABLE : status.FAILED_PRECONDITION,
        details: `${quote(counter)}: ${reason}`,
      };
    }
  }
}

const SOFT_ADVICE =
  'If costs are reported afterward, use a policy with `mode: soft`. An enforced limit drops each cost that does not fit, so it may never be reached.';

/** Decides an amount of 0 by whether an amount of 1 would fit. */
function checked(
  { counter, policy, add }: Hit,
  { vote, time }: Read,
  context: RateLimitContext,
): Verdict | CallError {
  const { service, log } = context;
  const plan = policy?.resolve(vote?.state.assignment ?? NO_ASSIGNMENT, time);
  const own: Add = { ...add, amount: 1n };
  const bounds = boundsAt<Add>(plan ? underPlan({ ...own, policy }, plan) : own, time);
  if (bounds.mode === 'shadow') return ADMITTED;
  if (bounds.mode === 'no plan') return NO_PLAN;
  if (bounds.mode === 'plan unknown') {
    logUnknownPlan(log, counter, plan);
    return errorOf(planUnknown(counter));
  }
  if (bounds.mode !== 'soft')
    log('warn', 'enforced limit checked', { counter, policy: policy?.name, advice: SOFT_ADVICE });
  const value = valueAt(vote?.state ?? NOTHING, time, service.clusterVersion);
  const enforced = { ...bounds, mode: undefined };
  const result = admit(value, 1n, enforced, time, service.clusterVersion);
  if (result.type === 'admitted') return withinLimit(bounds, value, time);
  return verdictOf({ counter, policy, add: enforced }, { result, time }, context);
}
