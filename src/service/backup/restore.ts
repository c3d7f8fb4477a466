/** Restores the records of a backup. Each restore is an ordinary operation, so it is safe to retry at any node. */

import { isDeepStrictEqual } from 'node:util';
import { ANY_REQUEST } from '../../counter/entries/digest.ts';
import { isClosed } from '../../counter/limits/meters.ts';
import { type Assignment, NO_ASSIGNMENT } from '../../counter/limits/policy.ts';
import type { BatchedOperation } from '../../counter/operation.ts';
import { hasData } from '../../counter/ops/restore.ts';
import { unsealed } from '../../counter/state/sealed.ts';
import { valueIn } from '../../counter/state/state.ts';
import { hasTimes, keepsHistory, latestTime, type Value, valueAt } from '../../counter/value.ts';
import type { AppliedReply, Result } from '../api/execute.ts';
import { NO_TIME } from '../api/reasons.ts';
import type { Api } from '../api/service.ts';
import { labeled, labeledHold, lacksTerms } from './convert.ts';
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
export type Unsettled = Pick<Restored, 'outcome' | 'reason' | 'isDiskFull'>;

const NO_ROOM =
  'the cluster stores as many keys and holds as --max-keys allows; restart the nodes with a higher --max-keys';

export const LACKS_TIME: Unsettled = { outcome: 'unavailable', reason: NO_TIME };

/**
 * What to do about a counter that the cluster already has: leave it alone and `compare` it with the record, `overwrite` it, or `keep`
 * it without reading it, because only an earlier attempt can have created it.
 */
export type IfExists = 'compare' | 'overwrite' | 'keep';

/** Restores a counter of which the cluster has no entries. */
export async function restoreCounter(api: Api, record: CounterRecord, ifExists: IfExists): Promise<Restored> {
  const { time: _time, hadHistory: _had, ...result } = await replaced(api, record, ifExists);
  return result;
}

/** If the record has become the counter's state, the result has the time of that, and says whether the old state had history. */
export async function replaced(
  api: Api,
  given: CounterRecord,
  ifExists: IfExists,
): Promise<Restored & { readonly time?: number; readonly hadHistory?: boolean }> {
  const { name, assignment } = given;
  const record = labeled(given, api.service.policies?.match(name) ?? null);
  const stored = restoredValue(record);
  if (hasTimes(stored) && !api.service.clockStatus().isSynchronized) return { name, ...LACKS_TIME };
  // This also restarts the windows of a cluster whose clock was ahead, so that they lock nobody out for too long.
  const value = valueAt(stored, api.service.now);
  if (keepsHistory(value)) api.service.billing.restored(name);
  const isExpired = !hasData(value) && assignment === undefined;
  // Without its closed meters, a node with other time zone data would grant their periods' quotas again.
  if (isExpired && !value.meters.some(isClosed)) return { name, outcome: 'expired' };
  // The operation sees only the value, so it can't tell whether there is an assignment.
  const before = ifExists === 'keep' || isExpired ? null : await read(api, name);
  if (before !== null && 'outcome' in before) return { name, ...before };
  const existed = before !== null && exists(before);
  if (existed && ifExists === 'compare') return compared(record, before);
  const overwrite = ifExists === 'overwrite' && !isExpired;
  const reply = await apply(api, name, {
    type: 'restore',
    value,
    overwrite,
    ...(assignment && { assignment }),
  });
  if ('outcome' in reply) return { name, ...reply };
  if (isExpired) return { name, outcome: 'expired' };
  if (reply.result.type === 'counted') {
    const hadHistory = existed && keepsHistory(before.value);
    return { name, outcome: existed ? 'overwritten' : 'created', time: reply.time, hadHistory };
  }
  if (ifExists === 'keep') return { name, outcome: 'skipped' };
  const after = await read(api, name);
  return 'outcome' in after ? { name, ...after } : compared(record, after);
}

/** A counter exists if it has a value, holds, history, credits or an assignment. */
export function exists({ value, assignment }: Existing): boolean {
  return hasData(value) || assignment !== NO_ASSIGNMENT;
}

/** A counter as of `time`, a Unix time in milliseconds. */
interface Existing {
  readonly value: Value;
  readonly assignment: Assignment;
  readonly time: number;
}

export function compared(record: CounterRecord, { value, assignment, time }: Existing): Restored {
  const { name } = record;
  const existing = recordOf(name, value, assignment);
  const expected = recordOf(name, valueAt(restoredValue(record), time), record.assignment ?? NO_ASSIGNMENT);
  return { name, outcome: 'skipped', ...(!isDeepStrictEqual(existing, expected) && { existing }) };
}

/** Without `overwrite`, an entry that exists is left alone. */
export async function restoreEntry(api: Api, record: EntryRecord, overwrite: boolean): Promise<Restored> {
  const { name, id, expiresAt } = record;
  if (!api.service.clockStatus().isSynchronized) return { name, id, ...LACKS_TIME };
  if (expiresAt <= api.service.now) return { name, id, outcome: 'expired' };
  const key = { id, digest: ANY_REQUEST, retention: 0, sequence: null };
  const counter = lacksTerms(record) ? await read(api, name) : null;
  if (counter !== null && 'outcome' in counter) return { name, id, ...counter };
  const policy = api.service.policies?.match(name) ?? null;
  const content = restoredContent(
    counter === null ? record : labeledHold(record, policy, counter.assignment),
  );
  const reply = await apply(api, name, { type: 'restore-entry', content, expiresAt, overwrite, key });
  if ('outcome' in reply) return { name, id, ...reply };
  if (reply.result.type === 'counted') return { name, id, outcome: 'created' };
  return { name, id, outcome: overwrite ? 'overwritten' : 'skipped' };
}

export async function read({ execute }: Api, counter: string): Promise<Existing | Unsettled> {
  const request = { type: 'linearizable read', counter, all: false, withHistory: true } as const;
  const result = await new Promise<Result<'linearizable read'>>((done) => execute(request, done));
  if (result.type !== 'read')
    return { outcome: 'unavailable', ...(result.reason && { reason: result.reason }) };
  const { state } = result;
  const time = latestTime(state, result.time);
  return { value: valueAt(valueIn(unsealed(state)), time), assignment: state.assignment, time };
}

export async function apply(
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
  if (reply.error === 'reused') return { outcome: 'skipped' };
  return { outcome: 'unavailable', reason: NO_ROOM };
}
