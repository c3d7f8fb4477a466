/** Restores the records of a backup. Each restore is an ordinary operation, so it is safe to retry at any node. */
import { isDeepStrictEqual } from 'node:util';
import type { AppliedReply, Result } from '../api/execute.ts';
import { NO_TIME } from '../api/reasons.ts';
import type { Api } from '../api/service.ts';
import { ANY_REQUEST } from '../counter/entries/digest.ts';
import { isClosed } from '../counter/limits/meters.ts';
import { type Assignment, NO_ASSIGNMENT } from '../counter/limits/policy.ts';
import type { BatchedOperation } from '../counter/operation.ts';
import { hasData } from '../counter/ops/restore.ts';
import { hasTimes, summaryOf, valueAt } from '../counter/value.ts';
import {
  type CounterRecord,
  type EntryRecord,
  type RestoreResult,
  recordOf,
  restoredContent,
  restoredValue,
} from './records.ts';

/** `reason` explains why the record must be retried. */
export type Restored = RestoreResult & { readonly reason?: string; readonly isDiskFull?: true };
type Unsettled = Pick<Restored, 'outcome' | 'reason' | 'isDiskFull'>;

const LACKS_TIME: Unsettled = { outcome: 'unavailable', reason: NO_TIME };

/** Without `overwrite`, a counter that exists, or has holds, history or credits, is left alone. */
export async function restoreCounter(api: Api, record: CounterRecord, overwrite: boolean): Promise<Restored> {
  const { name, assignment } = record;
  const stored = restoredValue(record);
  if (hasTimes(stored) && !api.service.clockStatus().isSynchronized) return { name, ...LACKS_TIME };
  // This also restarts the windows of a cluster whose clock was ahead, so that they lock nobody out for too long.
  const { now } = api.service;
  const value = valueAt(stored, now);
  const isExpired = !hasData(value) && assignment === undefined;
  // Without its closed meters, a node with other time zone data would grant their periods' quotas again.
  if (isExpired && !value.meters.some(isClosed)) return { name, outcome: 'expired' };
  // A result doesn't have the assignment. This read affects only what is reported.
  const previous = assignment === undefined ? NO_ASSIGNMENT : await readAssignment(api, name);
  if (typeof previous !== 'string') return { name, ...previous };
  const reply = await apply(api, name, {
    type: 'restore',
    value,
    overwrite: overwrite && !isExpired,
    ...(assignment && { assignment }),
  });
  if ('outcome' in reply) return { name, ...reply };
  if (isExpired) return { name, outcome: 'expired' };
  const { result, time } = reply;
  if (result.type === 'counted') {
    const isNew = result.before === null && previous === NO_ASSIGNMENT;
    if (overwrite) return { name, outcome: isNew ? 'created' : 'overwritten' };
    if (isNew || hasData(value)) return { name, outcome: 'created' };
  }
  const existing = recordOf(name, summaryOf(result.value, time, true), previous);
  // Not `value`: this node's clock may be ahead of the proposer's, and `valueAt` can't go back.
  const expected = recordOf(name, summaryOf(valueAt(stored, time), time, true), previous);
  if (!isDeepStrictEqual(existing, expected)) return { name, outcome: 'skipped', existing };
  if (previous === (assignment ?? NO_ASSIGNMENT)) return { name, outcome: 'skipped' };
  return { name, outcome: 'skipped', existing, onlyAssignmentDiffers: true };
}

/** Without `overwrite`, an entry that exists is left alone. */
export async function restoreEntry(api: Api, record: EntryRecord, overwrite: boolean): Promise<Restored> {
  const { name, id, expiresAt } = record;
  if (!api.service.clockStatus().isSynchronized) return { name, id, ...LACKS_TIME };
  if (expiresAt <= api.service.now) return { name, id, outcome: 'expired' };
  const key = { id, digest: ANY_REQUEST, retention: 0, sequence: null };
  const content = restoredContent(record);
  const reply = await apply(api, name, { type: 'restore-entry', content, expiresAt, overwrite, key });
  if ('outcome' in reply) return { name, id, ...reply };
  if (reply.result.type === 'counted') return { name, id, outcome: 'created' };
  return { name, id, outcome: overwrite ? 'overwritten' : 'skipped' };
}

async function readAssignment({ execute }: Api, counter: string): Promise<Assignment | Unsettled> {
  const request = { type: 'linearizable read', counter, all: false } as const;
  const read = await new Promise<Result<'linearizable read'>>((done) => execute(request, done));
  if (read.type === 'read') return read.state.assignment;
  return { outcome: 'unavailable', ...(read.reason && { reason: read.reason }) };
}

async function apply(
  { execute }: Api,
  counter: string,
  operation: BatchedOperation,
): Promise<Extract<AppliedReply, { readonly type: 'applied' }> | Unsettled> {
  const request = { type: 'operations', counter, operations: [operation] } as const;
  const result = await new Promise<Result<'operations'>>((done) => execute(request, done));
  if (result.type === 'unavailable')
    return { outcome: 'unavailable', reason: result.reason, ...(result.isDiskFull && { isDiskFull: true }) };
  const [reply] = result.type === 'applied' ? result.replies : [];
  if (reply?.type !== 'key error') return reply ?? { outcome: 'unknown' };
  return { outcome: 'unavailable', reason: 'the cluster stores as many keys and holds as --max-keys allows' };
}
