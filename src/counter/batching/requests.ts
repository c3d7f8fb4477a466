/** The operations that wait at their origin. */

import { TICK_MS } from '../../base/limits.ts';
import type { Governed } from '../limits/policy.ts';
import { deciderOf, type KeyedOperation, mayAssign, type Operation } from '../operation.ts';
import { KEYED_COMMAND_TIMEOUT_MS } from '../state/state.ts';
import type { Position } from './operation-reply.ts';

export interface QueuedOperation {
  readonly request: number;
  readonly operation: Operation & Governed;
  /** The ticks at which it was queued, and at which it times out. */
  readonly since: number;
  readonly deadline: number;
  /** False if the next request belongs to the same transaction, which a batch must not split. */
  readonly isLast: boolean;
  /** `reading` once a read round has begun for it, and `read` if that round showed that it needs a write after all. */
  stage: 'new' | 'reading' | 'read';
}

export interface KeyedRequest {
  readonly request: number;
  readonly operation: KeyedOperation & Governed;
  readonly since: number;
  readonly deadline: number;
  /** When it arrived or its attempt started, as Unix time in milliseconds. */
  readonly time: number;
  /** When it was queued, as Unix time in milliseconds. Ticks fall behind on a busy node, but clients' timeouts don't. */
  readonly queuedAt: number;
  /** The batch that it was last sent in, which may have applied it. */
  sent: Position | null;
  /** How many batches have left it without a verdict. */
  deferrals: number;
}

export type QueuedRequest = QueuedOperation | KeyedRequest;

/** Requests in the order in which they are sent, which is also that of their deadlines. */
export class RequestQueue<R extends QueuedRequest> {
  items: R[] = [];

  get isEmpty(): boolean {
    return this.items.length === 0;
  }

  /** The tick at which the first request times out, or null if there is none. */
  get deadline(): number | null {
    return this.items[0]?.deadline ?? null;
  }

  /** Removes and returns the first `count` requests. */
  take(count: number): R[] {
    const taken = this.items;
    this.items = count === taken.length ? [] : taken.splice(count);
    return taken;
  }

  /** Returns requests that were taken to the front. */
  putBack(requests: readonly R[]): void {
    if (requests.length > 0) this.items = [...requests, ...this.items];
  }

  /** Removes and returns the requests that `isSelected` picks. It sees their positions from before any were removed. */
  remove(isSelected: (request: R, at: number) => boolean): R[] {
    const [removed, kept]: [R[], R[]] = [[], []];
    for (const [at, request] of this.items.entries())
      (isSelected(request, at) ? removed : kept).push(request);
    this.items = kept;
    return removed;
  }
}

/** In ticks. Once proposers ignore an operation with a key, there is no point in waiting for it. */
export function keyedTimeoutOf(commitTimeout: number): number {
  return Math.min(commitTimeout, KEYED_COMMAND_TIMEOUT_MS / TICK_MS);
}

export function hasPolicy({ operation }: QueuedRequest): boolean {
  return operation.policy !== undefined || deciderOf(operation) !== undefined;
}

export function assigns({ operation }: QueuedRequest): boolean {
  return mayAssign(operation);
}

export function hasGuard({ operation }: QueuedRequest): boolean {
  return operation.guard !== undefined;
}
