/** Which rows a write may create. Both a token's allowances and a full disk restrict that. */

import type { Key } from '../../counter/entries/entry.ts';
import { NO_ASSIGNMENT } from '../../counter/limits/policy.ts';
import { type BatchedOperation, createsNothing, entryKindOf, resolved } from '../../counter/operation.ts';
import type { Request, WriteRequest } from './execute.ts';

export function isWrite(request: Request): request is WriteRequest {
  return request.type === 'sum' || request.type === 'operations' || request.type === 'all or nothing';
}

export function countersOf(request: WriteRequest): readonly string[] {
  return request.type === 'all or nothing' ? request.parts.map(({ name }) => name) : [request.counter];
}

/** Whether `request` keeps a record for a counter that has none. An idempotency key stores even a rejection. */
export function mayStoreRecord(request: WriteRequest, now: number): boolean {
  if (request.type !== 'operations') return true;
  return request.operations.some((operation) =>
    operation.key === undefined
      ? !createsNothing(resolved(operation, NO_ASSIGNMENT, now), now)
      : mayStoreEntry(operation),
  );
}

/** `operation` has a key. Unless it manages its entry itself, its response is stored. */
function mayStoreEntry(operation: BatchedOperation): boolean {
  return entryKindOf(operation)?.mayCreateEntry ?? true;
}

/** Identifies each entry that `request` may create. */
export function entriesOf(request: WriteRequest): readonly string[] {
  if (request.type === 'sum') return [];
  if (request.type === 'all or nothing') return request.parts.map(({ name }) => request.key.id + name);
  return request.operations.flatMap((operation) =>
    operation.key !== undefined && mayStoreEntry(operation) ? [operation.key.id + request.counter] : [],
  );
}

export function endsHold(request: WriteRequest): boolean {
  const first = request.type === 'operations' ? request.operations[0] : undefined;
  return first !== undefined && entryKindOf(first)?.endsHold === true;
}

export function withExistingKey(request: WriteRequest, flags: Pick<Key, 'mustBeRetry'> = {}): WriteRequest {
  if (request.type === 'sum') return request;
  if (request.type === 'all or nothing')
    return { ...request, key: { ...request.key, ...flags, mustExist: true } };
  const operations = request.operations.map((operation) =>
    operation.key === undefined
      ? operation
      : { ...operation, key: { ...operation.key, ...flags, mustExist: true } },
  );
  return { ...request, operations };
}
