/** Envoy's rate limit service (docs/envoy.md). Each descriptor becomes one addition or one read. */
import { status } from '@grpc/grpc-js';
import { type Decision, decide, decideCheck } from '../api/decision.ts';
import type { Decided, Execute, Read, Unavailable, Unknown } from '../api/execute.ts';
import { shadowName } from '../api/names.ts';
import { logUnknownPlan, planUnknown, policyRejection } from '../api/policies.ts';
import type { NodeService } from '../api/service.ts';
import type { Client } from '../auth/access.ts';
import { UNBOUNDED } from '../counter/limits/bounds.ts';
import { NO_ASSIGNMENT, type Policy } from '../counter/limits/policy.ts';
import { type Add, plainAdd } from '../counter/ops/add.ts';
import { MAX_DESCRIPTORS_PER_CALL } from '../limits.ts';
import type { Log } from '../observe/log.ts';
import { quote } from '../observe/quote.ts';
import { counterName, type Descriptor, namePart, overrideBounds } from './descriptors.ts';
import {
  bareVerdict,
  Code,
  type DescriptorVerdict,
  isOverLimit,
  type LimitState,
  overLimit,
  type RateLimitResponse,
  responseOf,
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
  readonly policy: Policy | null;
  readonly add: Add;
}

const ADMITTED = bareVerdict(Code.OK);
const REJECTED = bareVerdict(Code.OVER_LIMIT);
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
    const policy = service.policyOf(counter);
    const bounds = limit === null || policy !== null ? UNBOUNDED : overrideBounds(limit, service.now);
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

function perform(
  hit: Hit,
  context: RateLimitContext,
  done: (verdict: DescriptorVerdict | CallError) => void,
): void {
  const { counter, policy, add } = hit;
  const { service, execute } = context;
  if (policy === null && add.limits.length === 0) return void unlimited(hit, context, () => done(ADMITTED));
  const isolation = service.isolation();
  // A read, or a write at a slow node, would wait for its timeout while another node could respond.
  if (isolation !== null) done({ code: status.UNAVAILABLE, details: isolation.reason });
  else if (isCheck(add))
    execute({ type: 'linearizable read', counter, all: false }, (result) =>
      done(result.type === 'read' ? checked(hit, result, context) : failed(hit, result, context)),
    );
  else
    execute({ type: 'operations', counter, operations: [add] }, (result) =>
      done(
        result.type === 'applied'
          ? charged(hit, result.replies[0] as Decided, context)
          : failed(hit, result, context),
      ),
    );
}

/** A descriptor without a limit leaves its counter alone, but a shadow policy still judges it. */
function unlimited({ counter, add }: Hit, { service, client }: RateLimitContext, done: () => void): void {
  if (service.shadowOf(counter) === null || isCheck(add)) return void done();
  const mayWrite = service.peek(shadowName(counter))?.value.exists || client.mayCreateShadow(counter);
  service.shadow.judgeOnly(counter, add, mayWrite, client, done);
}

function charged(hit: Hit, reply: Decided, context: RateLimitContext): DescriptorVerdict | CallError {
  const { result, time, resolved: bounds = hit.add } = reply;
  const decision = decide(hit.add, reply, context.service.clusterVersion);
  // A soft limit has charged the amount already, so the limits that it exceeded have nothing left.
  const needed = result.type === 'counted' ? 1n : hit.add.amount;
  return verdictOf(hit, decision, { bounds, value: result.value, time }, needed, context);
}

const SOFT_ADVICE =
  'If costs are reported afterward, use a policy with `mode: soft`. An enforced limit drops each cost that does not fit, so it may never be reached.';

function checked(hit: Hit, read: Read, context: RateLimitContext): DescriptorVerdict | CallError {
  const { counter, policy, add } = hit;
  const { service, log } = context;
  const { vote, time } = read;
  const check = decideCheck(add, policy, read, service.clusterVersion);
  if (check === null) {
    service.policyMetrics.unknownPlans += 1;
    logUnknownPlan(log, counter, policy?.resolve(vote?.state.assignment ?? NO_ASSIGNMENT, time));
    return failed(hit, planUnknown(counter), context);
  }
  const { decision, bounds, value } = check;
  if (bounds.mode === undefined)
    log('warn', 'enforced limit checked', { counter, policy: policy?.name, advice: SOFT_ADVICE });
  return verdictOf(hit, decision, { bounds, value, time }, 1n, context);
}

/** `needed` is the amount that a rejecting limit has no room for. */
function verdictOf(
  hit: Hit,
  decision: Decision,
  state: LimitState,
  needed: bigint,
  context: RateLimitContext,
): DescriptorVerdict | CallError {
  switch (decision.type) {
    case 'admitted':
      return withinLimit(state);
    case 'no plan':
      return isRefund(hit.add) ? ADMITTED : REJECTED;
    case 'over limit':
      return isRefund(hit.add) ? ADMITTED : overLimit(state, needed, decision);
    case 'failed':
      // This node computed the periods, so another one may do better.
      if (decision.code === 'period-ended') return { code: status.UNAVAILABLE, details: decision.reason };
      return uncountable(hit, decision.reason, context);
  }
}

function failed(
  hit: Hit,
  failure: Unavailable | Unknown,
  context: RateLimitContext,
): DescriptorVerdict | CallError {
  const { reason = 'the commit was not confirmed in time, so the hits may or may not be counted' } = failure;
  if (failure.type === 'unavailable' && failure.policyError === 'forbidden')
    return { code: status.PERMISSION_DENIED, details: reason };
  // A node that is catching up takes existing counters for new ones.
  if (failure.type === 'unavailable' && failure.isOverAllowance && context.service.readiness().ready)
    return uncountable(hit, reason, context);
  return { code: status.UNAVAILABLE, details: reason };
}

/** Rejects a descriptor that a healthy node can't count, as `/gateway` does. After an error, Envoy might fail open. */
function uncountable(
  { counter, policy, add }: Hit,
  reason: string,
  { log }: RateLimitContext,
): DescriptorVerdict {
  const advice = 'End users are rejected as if they were over the limit until the cause is fixed.';
  log('error', 'gateway request rejected', { counter, policy: policy?.name, reason, advice });
  return isRefund(add) ? ADMITTED : REJECTED;
}
