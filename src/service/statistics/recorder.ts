/** Records the requests of one protocol in its metrics. */

import type { Clock } from '../../base/clock.ts';
import {
  type BatchedOperation,
  boundsIn,
  entryKindOf,
  isOptimistic,
  isWriteOperation,
  rightFor,
} from '../../counter/operation.ts';
import type { AppliedReply, Decided, Request, Result } from '../api/execute.ts';
import { outcomeOf, outcomeOfReply, type WriteOutcome } from '../api/outcome.ts';
import { COUNTER_OVERLOADED, lacksKey } from '../api/reasons.ts';
import type { Activity } from './activity.ts';
import { causeOfFailure } from './failures.ts';
import type { ProtocolMetrics } from './metrics.ts';
import type { OnThreshold } from './policy-metrics.ts';

const SETTLED = Promise.resolve();

export class RequestRecorder {
  readonly #metrics: ProtocolMetrics;
  readonly #onThreshold: OnThreshold | undefined;
  readonly #clock: Clock;
  #reading: number | null = null;
  readonly #forgetReading = (): void => {
    this.#reading = null;
  };

  constructor(metrics: ProtocolMetrics, clock: Clock, onThreshold?: OnThreshold) {
    this.#metrics = metrics;
    this.#clock = clock;
    this.#onThreshold = onThreshold;
  }

  /** Requests begin and end by the hundred, so those of one callback share a reading of the clock. */
  #coarseNow(): number {
    if (this.#reading === null) {
      this.#reading = this.#clock.monotonic();
      void SETTLED.then(this.#forgetReading);
    }
    return this.#reading;
  }

  /** Counts a request for counters as in flight. Returns the `startedAt` for `end`. */
  begin(request: Request): number {
    if (request.type === 'local read') return 0;
    this.#metrics.waiting += commandsIn(request);
    return this.#coarseNow();
  }

  end(request: Request, result: Result, startedAt: number): void {
    const metrics = this.#metrics;
    if (request.type === 'local read') {
      metrics.reads.local[result.type === 'read' ? 'answered' : 'failed'] += 1;
      return;
    }
    const seconds = (this.#coarseNow() - startedAt) / 1_000;
    const count = commandsIn(request);
    metrics.waiting -= count;
    if (result === COUNTER_OVERLOADED) metrics.shed += count;
    const reads = readsIn(request);
    if (reads > 0) {
      const isAnswered = result.type === 'read' || result.type === 'applied' || result.type === 'entries';
      metrics.reads.linearizable[isAnswered ? 'answered' : 'failed'] += reads;
      metrics.readTimes.add(seconds, reads);
    }
    if (count > reads) this.#recordWrites(request, result, count - reads, seconds);
  }

  #recordWrites(request: Request, result: Result, count: number, seconds: number): void {
    const outcome = outcomeOf(result);
    if (outcome !== 'counted' && isExempt(request, result)) return;
    const metrics = this.#metrics;
    const { changes } = metrics;
    const { counted, refused } = changes;
    countWrites(metrics, request, result, outcome, count);
    metrics.changeTimes.add(seconds, count);
    const rejected = changes.refused - refused;
    const decided = changes.counted - counted + rejected;
    metrics.decided += decided;
    metrics.decidedSeconds += seconds * decided;
    recordActivity(metrics.activity, request, result, count, rejected);
    this.#recordDecisions(request, result);
  }

  /** Of a rejected all-or-nothing request, only the part that caused it counts. */
  #recordDecisions(request: Request, result: Result): void {
    if (result.type === 'applied' && 'counter' in request) {
      const operations = request.type === 'operations' ? request.operations : undefined;
      for (let at = 0; at < result.replies.length; at += 1) {
        const reply = result.replies[at] as AppliedReply;
        if (reply.type === 'applied') this.#recordDecision(request.counter, reply, operations?.[at]);
      }
    } else if (result.type === 'all')
      for (const one of result.results) this.#recordDecision(one.part.name, one);
    else if (result.type === 'none') this.#recordDecision(result.cause.part.name, result.cause);
  }

  #recordDecision(counter: string, reply: Decided, operation?: BatchedOperation): void {
    if (reply.isReplay) return;
    this.#metrics.policies.countDecision(counter, reply);
    this.#metrics.rejections.record(counter, reply, operation);
    const { notices } = reply.result;
    if (notices === undefined) return;
    for (const threshold of notices.thresholds) this.#onThreshold?.(counter, threshold, reply);
    if (notices.isLowBalance) this.#onThreshold?.(counter, 'lowBalance', reply);
  }
}

/** Whether the metrics leave out a write that was not counted. */
function isExempt(request: Request, result: Result): boolean {
  return (
    isOverAllowance(request, result) ||
    isConflict(request, result) ||
    isSkipped(request, result) ||
    isRuledOut(result)
  );
}

/** A write that a policy rules out is the client's mistake, and must not look like an outage. */
function isRuledOut(result: Result): boolean {
  return (
    result.type === 'unavailable' && result.policyError !== undefined && result.policyError !== 'plan-unknown'
  );
}

function commandsIn(request: Request): number {
  return request.type === 'operations' ? request.operations.length * (request.merged ?? 1) : 1;
}

/** How many of those commands are linearizable reads. A transaction can have both reads and writes. */
function readsIn(request: Request): number {
  if (request.type !== 'operations')
    return request.type === 'linearizable read' || request.type === 'entries' ? 1 : 0;
  let reads = 0;
  for (const operation of request.operations) if (!isWriteOperation(operation)) reads += 1;
  return reads * (request.merged ?? 1);
}

/** Whether the request only found out that its token's allowance of new keys applies to it. */
function isOverAllowance(request: Request, result: Result): boolean {
  if (request.type === 'all or nothing') return request.key.mustExist === true && lacksKey(result);
  return request.type === 'operations' && request.operations[0]?.key?.mustExist === true && lacksKey(result);
}

/** Whether scripts ran against an outdated value. They are counted when they have run again. */
function isConflict(request: Request, result: Result): boolean {
  if (request.type !== 'operations' || result.type !== 'applied') return false;
  return outcomeOf(result) === 'refused' && request.operations.some(isOptimistic);
}

/** Whether an administrative write was skipped, like the import of an existing counter. No customer was rejected. */
function isSkipped(request: Request, result: Result): boolean {
  if (request.type !== 'operations' || outcomeOf(result) !== 'refused') return false;
  return request.operations.every((operation) => rightFor(operation) === 'admin');
}

function countWrites(
  metrics: ProtocolMetrics,
  request: Request,
  result: Result,
  outcome: WriteOutcome,
  count: number,
): void {
  const { changes } = metrics;
  const cause = outcome === 'counted' ? null : causeOfFailure(result);
  if (cause !== null) metrics.recentFailures.add(cause, count);
  if (result.type !== 'applied' || request.type === 'sum') changes[outcome] += count;
  else if (request.type === 'operations') {
    const { operations, merged = 1 } = request;
    for (let at = 0; at < operations.length; at += 1)
      if (isWriteOperation(operations[at] as BatchedOperation))
        changes[outcomeOfReply(result.replies[at] as AppliedReply)] += merged;
  }

  if (outcome === 'recorded') return;
  if (request.type === 'all or nothing') metrics.allOrNothing[outcome] += 1;
  else if (request.type === 'operations' && request.operations[0]?.key !== undefined) {
    const label = entryKindOf(request.operations[0])?.holdMetric;
    if (label) metrics.holds[label][outcome] += 1;
  }
}

/** An all-or-nothing request is a write to each of its counters, but only the one that caused a rejection is blamed for it. */
function recordActivity(
  activity: Activity,
  request: Request,
  result: Result,
  count: number,
  rejected: number,
): void {
  if (request.type === 'sum') activity.record(request.counter, count, rejected, null);
  else if (request.type === 'operations') {
    const last = request.operations.at(-1) as BatchedOperation;
    activity.record(request.counter, count, rejected, boundsIn(last));
  } else if (request.type === 'all or nothing') {
    const cause = result.type === 'none' || result.type === 'ended' ? result.cause.part.name : null;
    for (const part of request.parts) activity.record(part.name, 1, part.name === cause ? 1 : 0, part);
  }
}
