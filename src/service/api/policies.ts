import { MAX_OPERATION_DIGITS } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import { quote } from '../../base/observe/quote.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { isProtected } from '../../counter/limits/guard.ts';
import type { Plan, Policy } from '../../counter/limits/policy.ts';
import {
  type AnyOperation,
  type BatchedOperation,
  boundsIn,
  dependsOnPlan,
  hasActivity,
  isEntryOperation,
  isErase,
  kindOf,
  policyRuleOf,
  rightFor,
} from '../../counter/operation.ts';
import { plainAdd } from '../../counter/ops/add.ts';
import { isTooLarge } from '../../counter/value.ts';
import { auditWrites, tokenOf } from './audit.ts';
import type { CheckResult } from './checks.ts';
import type {
  AllOrNothingRequest,
  AppliedReply,
  Decided,
  LinearizableRead,
  PartResult,
  Principal,
  Result,
  Unavailable,
  WriteRequest,
} from './execute.ts';
import { deniedCounter, withGuards } from './guards.ts';
import { unavailable } from './reasons.ts';
import type { NodeService, PolicyEvents } from './service.ts';

type PolicySource = Pick<NodeService, 'policyOf'>;

const JUST_LOADED = unavailable("the counter's policy was loaded while this request was waiting; retry");
const LOWERING = 'lower or reset the usage of';
const PLAN_ADVICE = "Add the plan to this node's policy file, or assign another one with `quorate plan set`.";

/** What makes `Governor.complete` look at a write: a policy or a change of plan, or only a guard. Null if nothing does. */
export type Oversight = 'policy' | 'guard' | null;

interface Overseen {
  readonly asked: WriteRequest;
  readonly principal: Principal | undefined;
  /** That of its counter. Null for an all-or-nothing request. */
  readonly policy: Policy | null;
  request: WriteRequest;
  oversight: Oversight;
}

type GovernorHost = Pick<NodeService, 'clock' | 'policyOf' | 'policyMetrics' | 'peek'>;

/** Applies a node's policies to writes, and the `assign` permission to the counters that need it. */
export class Governor {
  readonly #node: GovernorHost;
  readonly #log: Log;
  readonly #throttledLog: Log;

  constructor(node: GovernorHost, log: Log) {
    this.#node = node;
    this.#log = log;
    this.#throttledLog = throttled(log, { by: ['policy'], clock: node.clock });
  }

  /** Gives a write its policies, guards and author. One that needs none passes as it is. */
  admit(write: Overseen): CheckResult {
    const { asked, policy, principal } = write;
    const rewritten = governed(asked, policy, this.#node);
    const guarded = withGuards(rewritten ?? asked, policy, principal) ?? rewritten;
    if (guarded === null) return 'passed';
    const rejection =
      rewritten && rejectionOf(asked.type === 'all or nothing' ? rewritten : asked, policy, principal);
    if (rejection !== null) return rejection;
    const needsAuthor = guarded.type === 'operations' && guarded.operations.some(hasActivity);
    write.request = needsAuthor ? withAuthors(guarded, principal) : guarded;
    write.oversight = rewritten === null ? 'guard' : 'policy';
    return 'passed';
  }

  /** Adds a write to the audit trail if it belongs there, and returns its result for the client. */
  complete({ request, principal, oversight }: Overseen, result: Result): Result {
    const denied = deniedCounter(request, result);
    if (denied !== null) return forbidden(principal as Principal, LOWERING, denied);
    if (
      request.type === 'operations' &&
      (oversight === 'policy' || wasProtected(request.counter, result, this.#node))
    )
      auditWrites(this.#log, request, result, principal);
    return unknownPlanIn(request, result, this.#node.policyMetrics, this.#throttledLog) ?? result;
  }
}

/** Names the token in each operation that can belong in the activity. Its route may have added a note. */
function withAuthors(
  write: WriteRequest & { readonly type: 'operations' },
  principal?: Principal,
): WriteRequest {
  const operations = write.operations.map((one) =>
    hasActivity(one)
      ? { ...one, author: { token: tokenOf(principal), note: one.author?.note ?? null } }
      : one,
  );
  return { ...write, operations };
}

/** A read of a counter's limits, usage, plan or credits. No write under a policy gets a 202, so a majority knows them all. */
export function accountRead(counter: string, node: PolicySource): LinearizableRead {
  return { type: 'linearizable read', counter, all: false, isEager: node.policyOf(counter) !== null };
}

/** A write that has timed out was sent on the assumption that this node's state is current. */
function wasProtected(counter: string, result: Result, node: Pick<NodeService, 'peek'>): boolean {
  if (result.type === 'applied') return result.replies.some((reply) => reply.isProtected);
  const local = result.type === 'unknown' ? node.peek(counter) : null;
  return local !== null && isProtected({ ...local.value, ...local });
}

/** `request` as its counters' policies rewrite it. */
export function underPolicies(request: WriteRequest, node: PolicySource): WriteRequest {
  const policy = request.type === 'all or nothing' ? null : node.policyOf(request.counter);
  return governed(request, policy, node) ?? request;
}

/** Null if `request` involves neither a policy nor an assignment. `policy` is that of its counter, if it has only one. */
function governed(request: WriteRequest, policy: Policy | null, node: PolicySource): WriteRequest | null {
  if (request.type === 'all or nothing') return withGovernedParts(request, node);
  if (policy === null)
    return request.type === 'operations' && request.operations.some(isAssign) ? request : null;
  const operations = request.type === 'sum' ? [plainAdd(request.amount)] : request.operations;
  return { type: 'operations', counter: request.counter, operations: allUnderPolicy(operations, policy) };
}

function withGovernedParts(request: AllOrNothingRequest, node: PolicySource): WriteRequest | null {
  const policies = request.parts.map(({ name }) => node.policyOf(name) ?? undefined);
  if (policies.every((one) => one === undefined)) return null;
  return { ...request, parts: request.parts.map((part, at) => ({ ...part, policy: policies[at] })) };
}

type Operations = readonly BatchedOperation[];

/** Redis's increments share their operations, and most of them have the same policy. */
const latest = { operations: [] as Operations, policy: null as Policy | null, governed: [] as Operations };

function allUnderPolicy(operations: Operations, policy: Policy): Operations {
  if (operations === latest.operations && policy === latest.policy) return latest.governed;
  const governed = new Array<BatchedOperation>(operations.length);
  for (let at = 0; at < operations.length; at += 1)
    governed[at] = underPolicy(operations[at] as BatchedOperation, policy);
  latest.operations = operations;
  latest.policy = policy;
  latest.governed = governed;
  return governed;
}

function isAssign(operation: AnyOperation): boolean {
  return rightFor(operation) === 'assign';
}

function underPolicy(operation: BatchedOperation, policy: Policy): BatchedOperation {
  if (boundsIn(operation) !== null) return { ...operation, policy };
  const expiring = isEntryOperation(operation)
    ? operation
    : kindOf(operation).withPolicyExpiry(operation, policy.expiry);
  return dependsOnPlan(operation) ? { ...expiring, policy } : expiring;
}

/** The parts of an all-or-nothing request must have their policies. */
function rejectionOf(
  request: WriteRequest,
  policy: Policy | null,
  principal?: Principal,
): Unavailable | null {
  if (request.type === 'sum') {
    const what = `amounts of more than ${MAX_OPERATION_DIGITS} digits`;
    return isTooLarge(request.amount) ? policyConflict(request.counter, what) : null;
  }
  let rejection: Unavailable | null = null;
  if (request.type === 'all or nothing') {
    for (const { name, amount, expiry, policy: own = null } of request.parts)
      rejection ??= rejectionUnder(name, { ...plainAdd(amount), expiry }, own, principal);
    return rejection;
  }
  for (const operation of request.operations) {
    // A limit would admit or reject merged increments as a whole.
    if ((request.merged ?? 1) > 1 && boundsIn(operation) !== null) return JUST_LOADED;
    rejection ??= rejectionUnder(request.counter, operation, policy, principal);
  }
  return rejection;
}

/** Why the policy of `counter` doesn't admit `operation` from `principal`, or null if it does or there is none. */
export function policyRejection(
  counter: string,
  operation: AnyOperation,
  node: PolicySource,
  principal?: Principal,
): Unavailable | null {
  return rejectionUnder(counter, operation, node.policyOf(counter), principal);
}

function rejectionUnder(
  counter: string,
  operation: AnyOperation,
  policy: Policy | null,
  principal?: Principal,
): Unavailable | null {
  const rule = policyRuleOf(operation);
  if (rule === 'allowed' || (policy === null && !isAssign(operation))) return null;
  if (rule === 'conflict') return policyConflict(counter, 'window, TTL changes and scripts that write');
  if (principal === undefined || principal.may('assign', counter)) return null;
  const what = isErase(operation) ? 'erase' : isAssign(operation) ? 'change the plan of' : LOWERING;
  return forbidden(principal, what, counter);
}

function forbidden(principal: Principal, what: string, counter: string): Unavailable {
  const reason = `the token ${quote(principal.name)} needs the assign permission to ${what} ${quote(counter)}`;
  return { type: 'unavailable', reason, policyError: 'forbidden' };
}

/** `what` is a noun phrase. */
export function policyConflict(counter: string, what: string): Unavailable {
  const reason = `${quote(counter)} has a policy, which rules out ${what}; this request changed nothing`;
  return { type: 'unavailable', reason, policyError: 'policy-conflict' };
}

export function planUnknown(counter: string): Unavailable {
  const reason = `the plan assigned to ${quote(counter)} is not in this node's policy file, or no longer combines with its subscription`;
  return { type: 'unavailable', reason, policyError: 'plan-unknown' };
}

/** Counts and logs an unknown plan, and returns the error for it unless the request is a transaction with other results. */
function unknownPlanIn(
  request: WriteRequest,
  result: Result,
  metrics: PolicyEvents,
  log: Log,
): Unavailable | null {
  if (result.type !== 'applied' && result.type !== 'none') return null;
  const replies: readonly (AppliedReply | PartResult)[] =
    result.type === 'none' ? [result.cause] : result.replies;
  const first = replies.find(hasUnknownPlan);
  if (first === undefined) return null;
  const counter = request.type === 'all or nothing' ? (first as PartResult).part.name : request.counter;
  metrics.unknownPlans += replies.filter(hasUnknownPlan).length;
  logUnknownPlan(log, counter, first.resolved?.plan);
  // The error invites a retry with the same key.
  if (result.type === 'none' && result.isFinal) return null;
  return replies.every(hasUnknownPlan) ? planUnknown(counter) : null;
}

export function logUnknownPlan(log: Log, counter: string, plan: Plan | undefined): void {
  log('error', 'plan unknown', { counter, policy: plan?.policy, plan: plan?.name, advice: PLAN_ADVICE });
}

function hasUnknownPlan(reply: AppliedReply | PartResult): reply is Decided {
  return (reply as Partial<Decided>).result?.type === 'plan unknown';
}
