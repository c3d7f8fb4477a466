/**
 * Answers operations from a linearizable read if they change nothing (docs/internals/state-machine.md, "Operations").
 *
 * Even a rejected operation is recorded in the chosen state, which costs a flush, and a record on every node. A read writes
 * nothing, so a client that is over its limit and keeps asking costs little.
 */

import { present } from '../../base/assert.ts';
import type { Vote } from '../../consensus/paxos/ballot.ts';
import type { ReadReply, ReadRequest } from '../../consensus/paxos/reader.ts';
import type { OriginContext, OriginEnvironment } from '../../consensus/register/delivery.ts';
import { OWN_READ } from '../../consensus/register/machine.ts';
import type { Authored } from '../entries/change.ts';
import { isProtected } from '../limits/guard.ts';
import { NO_ASSIGNMENT } from '../limits/policy.ts';
import {
  applyOperation,
  createsNothing,
  isErase,
  isPureRejection,
  isReadOnly,
  kindOf,
  mayBeRejected,
  type Operation,
  setsExpiry,
} from '../operation.ts';
import {
  type CounterState,
  type CounterTypes,
  closedValue,
  dependsOnTime,
  valueIn,
  zero,
} from '../state/state.ts';
import { hasTimes, isFromFuture, latestTime } from '../value.ts';
import { type OperationReply, replyTo } from './operation-reply.ts';
import type { QueuedOperation } from './requests.ts';
import { resolvedFor } from './resolve.ts';

/** Whether the first `count` of `queue` change nothing according to `chosen`, this node's latest vote. Only a read can confirm that. */
export function probablyChangeNothing(
  queue: readonly QueuedOperation[],
  count: number,
  chosen: Vote<CounterState> | null,
  environment: OriginEnvironment,
): boolean {
  for (let at = 0; at < count; at += 1) {
    const { operation, stage } = present(queue[at], 'a queued operation');
    // Don't decode the state for an unconditional write.
    const isWrite =
      chosen !== null &&
      operation.policy === undefined &&
      !isReadOnly(operation) &&
      !mayBeRejected(operation);
    if (stage === 'read' || isWrite) return false;
    if (!changesNothing(chosen?.state ?? zero, operation, environment.time, environment)) return false;
  }
  return true;
}

/** The read that can stand in for `requests`. */
export function readFor(requests: readonly QueuedOperation[]): ReadRequest {
  const deadline = Math.max(...requests.map((request) => request.deadline));
  // A rejection needs only a majority, like the write that it stands for.
  const isEager = !requests.some(({ operation }) => isReadOnly(operation));
  return { request: OWN_READ, all: false, isEager, deadline };
}

/** Replies to all of `requests` if `read` shows that none of them changes anything. Otherwise returns false, and replies to none. */
export function answerFromRead(
  { environment, effects }: OriginContext<OperationReply>,
  requests: readonly QueuedOperation[],
  read: ReadReply<CounterTypes> & { readonly type: 'read' },
): boolean {
  const { vote } = read;
  const state = vote?.state ?? zero;
  const needsTime = dependsOnTime(state) || requests.some(({ operation }) => setsExpiry(operation));
  const isRead = requests.every(({ operation }) => changesNothing(state, operation, read.time, environment));
  if (!isRead || (needsTime && !read.isSynchronized)) return false;
  // The state may have been written after the round began.
  const time = latestTime(state, read.time);
  for (const { request, operation: requested } of requests) {
    const operation = resolvedFor(state, requested, read.time);
    const result = applyOperation(valueIn(state), operation, time);
    const reply = { type: 'applied', result, slot: vote, time, number: null, operation } as const;
    effects.reply(request, replyTo(operation, reply, requested.guard !== undefined && isProtected(state)));
  }
  return true;
}

/** Whether an operation can be evaluated against `state`, which was read at `time`, instead of being proposed. */
function changesNothing(
  state: CounterState,
  requested: Operation,
  time: number,
  { closed }: OriginEnvironment,
): boolean {
  if (closedValue(state, closed, time) !== null) return false;
  if (state.assignment !== NO_ASSIGNMENT && kindOf(requested).assigns !== null) return false;
  const operation = resolvedFor(state, requested, time);
  // The counter may still have activity and spent grants.
  if ((operation as Authored).author !== undefined && isErase(operation)) return false;
  if (!state.exists && !hasTimes(state)) return createsNothing(operation, time);
  if (isFromFuture(state, time) || isExpiring(state, latestTime(state, time))) return false;
  return isReadOnly(operation) || isPureRejection(state, operation, latestTime(state, time));
}

/** Whether the counter has expired but `state` doesn't say so yet. That has to be committed before any client sees it. */
function isExpiring({ ttl }: CounterState, time: number): boolean {
  return ttl !== null && time >= ttl.ends;
}
