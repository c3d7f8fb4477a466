/** Envoy's rate limit service (docs/connect/envoy.md). Each descriptor becomes one addition or one read, and those that are billed go last. */
import { hash } from 'node:crypto';
import { status } from '@grpc/grpc-js';
import type { Clock } from '../../base/clock.ts';
import { MAX_ALL_OR_NOTHING, MAX_DESCRIPTORS_PER_CALL } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import { quote } from '../../base/observe/quote.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { UNBOUNDED } from '../../counter/limits/bounds.ts';
import type { Policy } from '../../counter/limits/policy.ts';
import { type Add, plainAdd } from '../../counter/ops/add.ts';
import { namePart, ruleFor } from '../../counter/policy/patterns.ts';
import {
  check,
  checkTogether,
  type Decision,
  failureIfUnsure,
  type Gateway,
  type GatewayCheck,
  isQuery,
  preview,
} from '../../service/api/decision.ts';
import { requestIdError, requestKey } from '../../service/api/keys.ts';
import { shadowName } from '../../service/api/names.ts';
import { policyRejection } from '../../service/api/policies.ts';
import type { Client } from '../../service/auth/access.ts';
import type { PolicyMetrics } from '../../service/statistics/policy-metrics.ts';
import { type GrpcFailure, overloadFailure } from './call.ts';
import { counterName, type Descriptor, overrideBounds } from './descriptors.ts';
import {
  bareVerdict,
  Code,
  type DescriptorVerdict,
  isOverLimit,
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

export interface RateLimitContext extends Gateway {
  /** The authenticated caller. */
  readonly client: Client;
  readonly onUnmatched: OnUnmatched;
  /** The call's REQUEST_ID_HEADER, if it has one. */
  readonly requestId?: string | undefined;
}

/** The metadata that makes a retry count once. `x-request-id` is ignored, because an end user may have chosen it. */
export const REQUEST_ID_HEADER = 'quorate-request-id';

/** Called for each descriptor that has neither a policy nor a limit of its own. */
type OnUnmatched = (source: Source) => void;

/** The descriptor that a hit came from. `domain` is the result of `namePart`. */
interface Source extends Pick<Descriptor, 'entries'> {
  readonly domain: string;
}

/** What one descriptor asks for. With an amount of 0, it reads the counter, and `add` only supplies the bounds. */
interface Hit extends GatewayCheck {
  readonly policy: Policy | null;
  readonly source: Source;
}

/** The sum of the billed `hits` of one counter. */
interface Charge extends Hit {
  readonly hits: readonly Hit[];
}

const TOO_MANY_CHARGES = `a request may charge at most ${MAX_ALL_OR_NOTHING} counters with history, because they are charged all or nothing`;

const ADMITTED = bareVerdict(Code.OK);
const REJECTED = bareVerdict(Code.OVER_LIMIT);
const UNCHECKED = bareVerdict(Code.UNKNOWN);

/** Calls `done` exactly once, possibly before it returns. An invalid or forbidden descriptor fails the call before any is charged. */
export function shouldRateLimit(
  request: RateLimitRequest,
  context: RateLimitContext,
  done: (error: GrpcFailure | null, response?: RateLimitResponse) => void,
): void {
  const hits = hitsOf(request, context);
  if ('code' in hits) return void done(hits);
  const charges = billedCharges(hits);
  if (charges.length > MAX_ALL_OR_NOTHING) return void done(invalid(TOO_MANY_CHARGES));
  const others = hits.filter((hit) => !isBilled(hit));
  const verdicts = new Map<Hit, DescriptorVerdict>();
  let failure: GrpcFailure | null = null;
  let waiting = hits.length;
  const record = (hit: Hit, verdict: DescriptorVerdict | GrpcFailure) => {
    if ('code' in verdict) failure ??= verdict;
    else verdicts.set(hit, verdict);
    waiting -= 1;
    if (waiting > 0) return;
    const all = hits.map((one) => verdicts.get(one) ?? UNCHECKED);
    // An error may let the request through, so it must not hide a rejection.
    if (failure === null || all.some(isOverLimit)) done(null, responseOf(all));
    else done(failure);
  };
  const bill = () => {
    const rejected = others.filter((hit) => isOverLimit(verdicts.get(hit) ?? UNCHECKED));
    // A soft call may be reporting a cost, which only an enforced limit can show that it isn't.
    const isDue = charges.every(isSoft) ? rejected.every(isSoft) : rejected.length === 0 && failure === null;
    const settle = (charge: Charge, decision: Decision) => {
      const verdict = verdictOf(charge, decision, context);
      for (const hit of charge.hits) record(hit, verdict);
    };
    if (isDue) checkTogether(context, charges, settle);
    else for (const charge of charges) preview(context, charge, (decision) => settle(charge, decision));
  };
  let unanswered = others.length;
  if (unanswered === 0) bill();
  for (const hit of others)
    perform(hit, context, (verdict) => {
      record(hit, verdict);
      unanswered -= 1;
      if (unanswered === 0 && charges.length > 0) bill();
    });
}

/** Whether the hit would appear on an invoice. A read and a refund never overcharge. */
function isBilled({ policy, add }: Hit): boolean {
  return policy !== null && policy.billingUnit !== null && add.amount > 0n;
}

function isSoft({ policy }: Hit): boolean {
  return policy?.mode === 'soft';
}

/** One charge for each counter. Unless all are soft, none is, or an enforced plan would pay for a call that a soft one rejects. */
function billedCharges(hits: readonly Hit[]): Charge[] {
  const billed = hits.filter(isBilled);
  if (billed.length === 0) return [];
  const isEnforced = !billed.every(isSoft);
  return [...Map.groupBy(billed, ({ counter }) => counter).values()].map((same) => {
    const first = same[0] as Hit;
    const amount = same.reduce((sum, { add }) => sum + add.amount, 0n);
    return { ...first, add: { ...first.add, amount, isEnforced }, hits: same };
  });
}

function hitsOf(
  { domain, descriptors, hitsAddend }: RateLimitRequest,
  context: RateLimitContext,
): Hit[] | GrpcFailure {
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
    const counter = counterName(prefix, entries, service.policies);
    const policy = service.policyOf(counter);
    const bounds = limit === null || policy !== null ? UNBOUNDED : overrideBounds(limit, service.now);
    if (bounds === null)
      return invalid(`the limit of ${quote(counter)} needs a unit from SECOND to YEAR; got ${limit?.unit}`);
    const amount = descriptor.hitsAddend?.value ?? BigInt(hitsAddend || 1);
    const charge = { ...plainAdd(amount), limits: bounds.limits, expiry: bounds.expiry };
    const add = isNegativeHits ? refundOf(charge, policy) : charge;
    const details = whyForbidden(counter, add, context);
    if (details !== null) return { code: status.PERMISSION_DENIED, details };
    hits.push({ counter, policy, add, source: { domain: prefix, entries } });
  }
  return context.requestId === undefined ? hits : withKeys(hits, context.requestId);
}

/** The keys cover the whole call, because a gateway may use one ID for a check and for the report of its cost. */
function withKeys(hits: readonly Hit[], id: string): Hit[] | GrpcFailure {
  const error = requestIdError(REQUEST_ID_HEADER, id);
  if (error !== null) return invalid(error);
  const call = hash(
    'sha256',
    JSON.stringify([id, hits.map(({ counter, add }) => [counter, `${add.amount}`])]),
  );
  return hits.map((hit, at) => ({ ...hit, key: requestKey(`${call}/${at}`) }));
}

function invalid(details: string): GrpcFailure {
  return { code: status.INVALID_ARGUMENT, details };
}

/** A billed refund doesn't stop at 0, or a reset of the value would keep it off the invoice. */
function refundOf(charge: Add, policy: Policy | null): Add {
  const isSigned = policy !== null && policy.billingUnit !== null;
  return { ...charge, amount: -charge.amount, min: isSigned ? null : 0n, saturates: true };
}

function isRefund({ saturates }: Add): boolean {
  return saturates;
}

/** A descriptor without a limit needs permission too, or adding a policy for it would make its calls fail. */
function whyForbidden(counter: string, add: Add, { client, service }: RateLimitContext): string | null {
  if (client.may('add', counter)) return policyRejection(counter, add, service, client)?.reason ?? null;
  if (isQuery(add) && client.may('read', counter)) return null;
  return client.denial(isQuery(add) ? 'read' : 'add', counter);
}

function perform(
  hit: Hit,
  context: RateLimitContext,
  done: (verdict: DescriptorVerdict | GrpcFailure) => void,
): void {
  const decide = (decision: Decision) => done(verdictOf(hit, decision, context));
  if (hit.policy !== null || hit.add.limits.length > 0) return void check(context, hit, decide);
  const failure = failureIfUnsure(context, hit.counter);
  if (failure === null) unlimited(hit, context, () => done(ADMITTED));
  else decide(failure);
}

/** A descriptor without a limit leaves its counter alone, but a shadow policy still judges it. */
function unlimited({ counter, add, source }: Hit, context: RateLimitContext, done: () => void): void {
  const { service, client, onUnmatched } = context;
  const shadow = service.shadowOf(counter);
  if (shadow === null) onUnmatched(source);
  if (shadow === null || isQuery(add)) return void done();
  const mayWrite =
    service.peek(shadowName(counter))?.value.exists || client.mayCreateShadow(counter, service.clock);
  service.shadow.judgeOnly(counter, add, mayWrite, client, done);
}

/** The distinct rules that a node suggests per minute. */
export const MAX_LOGGED_UNMATCHED = 32;
const UNMATCHED_ADVICE =
  'These descriptors are admitted without a limit. To limit them, paste this name or prefix into a policy, with its escapes.';

/**
 * Counts unmatched descriptors, and logs the rule that they lack. The rule has no values, because end users choose those, and
 * one may be a secret. The metric has no labels, because a caller can make up any number of domains and keys.
 */
export function unmatchedReporter(metrics: PolicyMetrics, log: Log, clock: Clock): OnUnmatched {
  const throttledLog = throttled(log, { by: ['name', 'prefix'], maxKinds: MAX_LOGGED_UNMATCHED, clock });
  return ({ domain, entries }) => {
    metrics.unmatchedDescriptors += 1;
    const keys = entries.map(({ key }) => namePart(key));
    throttledLog('warn', 'descriptor has no policy', { ...ruleFor(domain, keys), advice: UNMATCHED_ADVICE });
  };
}

const SOFT_ADVICE =
  'If costs are reported afterward, use a policy with `mode: soft`. An enforced limit stops the checks once a cost does not fit, but does not count that cost.';
const TIMED_OUT = 'the commit was not confirmed in time, so the hits may or may not be counted';

function verdictOf(
  { counter, policy, add }: Hit,
  decision: Decision,
  { service, logs }: Gateway,
): DescriptorVerdict | GrpcFailure {
  if (decision.type !== 'judged') {
    const { failure } = decision;
    const details = failure.reason ?? TIMED_OUT;
    if (failure.type === 'unavailable' && failure.isOverloaded) return overloadFailure(service, details);
    if (decision.type === 'unchecked') return { code: status.UNAVAILABLE, details };
    if (!isRefund(add)) return REJECTED;
    const policyError = failure.type === 'unavailable' ? failure.policyError : undefined;
    if (policyError === 'plan-unknown') return { code: status.UNAVAILABLE, details };
    return policyError === 'forbidden' ? { code: status.PERMISSION_DENIED, details } : ADMITTED;
  }
  const { verdict, source, bounds, value } = decision;
  if (isQuery(add) && bounds.mode === undefined)
    logs.byPolicy('warn', 'enforced limit checked', { counter, policy: policy?.name, advice: SOFT_ADVICE });
  const state = { bounds, value, time: source.time };
  if (verdict.type === 'admitted') return withinLimit(state);
  if (isRefund(add)) return ADMITTED;
  if (verdict.type !== 'over limit') return REJECTED;
  // A soft limit has charged the amount already, so the limits that it exceeded have nothing left.
  const isCharged = 'result' in source && source.result.type === 'counted';
  const needed = isCharged || isQuery(add) ? 1n : add.amount;
  return overLimit(state, needed, verdict);
}
