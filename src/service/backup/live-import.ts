/**
 * Imports counters into a cluster that may remember them: it brings back erased customers, and notes which requests an import undoes
 * (docs/internals/state-machine.md, "Undone entries" and "Bringing back a customer").
 */

import {
  MAX_CLOCK_SKEW_MS,
  MAX_CONCURRENT_LISTS,
  MAX_HOLD_TTL_MS,
  MAX_OVERRIDES,
  MAX_RETENTION_MS,
} from '../../base/limits.ts';
import { NO_EXPIRY } from '../../counter/accounts/credits.ts';
import { NEVER_ERASED } from '../../counter/entries/activity.ts';
import { DIGEST_LENGTH } from '../../counter/entries/digest.ts';
import type { UndoneSpan } from '../../counter/entries/entry.ts';
import { UNDONE_ID } from '../../counter/entries/undone.ts';
import { type Assignment, NO_ASSIGNMENT } from '../../counter/limits/policy.ts';
import type { Decide } from '../../counter/ops/assign.ts';
import { hasData } from '../../counter/ops/restore.ts';
import { decodeAssignment, encodeAssignment } from '../../counter/policy/assignment.ts';
import { keepsHistory, valueAt } from '../../counter/value.ts';
import type { Result } from '../api/execute.ts';
import { plainKey, withKey } from '../api/keys.ts';
import type { Api } from '../api/service.ts';
import { labeled } from './convert.ts';
import { type CounterRecord, restoredValue } from './records.ts';
import {
  apply,
  compared,
  exists,
  type IfExists,
  LACKS_TIME,
  type Restored,
  read,
  replaced,
  restoreCounter,
  restoreEntry,
  type Unsettled,
} from './restore.ts';

/** When a backup was taken, by its header and by its entries. Both are Unix times in milliseconds. */
export interface BackupTimes {
  readonly takenAt: number;
  /** It has the effects of all requests up to its latest entry, and of no later one that left an entry. */
  readonly lastEntryAt: number;
}

interface CounterImport {
  readonly ifExists: IfExists;
  /** Without them, the import can't tell which requests it undoes. */
  readonly times?: BackupTimes | undefined;
}

/** Each needs a listing, so they run in small groups that leave most of a node's listings to its clients. */
export async function inGroups<T, R>(items: readonly T[], run: (item: T) => Promise<R>): Promise<R[]> {
  const [results, size] = [[] as R[], MAX_CONCURRENT_LISTS / 4];
  for (let at = 0; at < items.length; at += size)
    results.push(...(await Promise.all(items.slice(at, at + size).map(run))));
  return results;
}

/** Restores the counters of one request. */
export async function restoreCounters(
  api: Api,
  records: readonly CounterRecord[],
  options: CounterImport,
): Promise<Restored[]> {
  // A cluster that is being restored has no entries of its own.
  const known =
    options.ifExists === 'keep' ? [] : records.filter(({ name }) => api.service.mayHaveEntries(name));
  const marks = new Map(await inGroups(known, async ({ name }) => [name, await marksOf(api, name)] as const));
  return Promise.all(
    records.map((record) => {
      const found = marks.get(record.name);
      if (found === undefined) return restoreCounter(api, record, options.ifExists);
      return 'outcome' in found ? { name: record.name, ...found } : restoreOver(api, record, found, options);
    }),
  );
}

/** Restores a counter of which the cluster may have entries, and notes whose effects that undoes. */
async function restoreOver(
  api: Api,
  record: CounterRecord,
  { erasedAt, undone }: Marks,
  { ifExists, times }: CounterImport,
): Promise<Restored> {
  const { name } = record;
  const lastEntryAt = times?.lastEntryAt ?? Infinity;
  const isCustomer =
    api.service.policyOf(name) !== null ||
    record.assignment !== undefined ||
    keepsHistory(restoredValue(record));
  // If the backup had seen the erase, it would have its entry. The second test is for a backup from another cluster.
  const isErased = times && erasedAt > lastEntryAt && erasedAt > times.takenAt - MAX_CLOCK_SKEW_MS;
  if (times && ifExists === 'compare') {
    const latest = undone.at(-1);
    if (isErased && isCustomer && erasedAt > (latest?.before ?? 0))
      return bringBack(api, record, erasedAt, times);
    if (latest !== undefined && latest.backup > 0 && latest.backup === times.takenAt)
      return { name, outcome: 'skipped', erasedAt: latest.before };
  }
  const { time, hadHistory, ...result } = await replaced(api, record, ifExists);
  if (time === undefined || (times === undefined && erasedAt === 0)) return result;
  const span = { after: Math.min(lastEntryAt, time), before: time, backup: 0 };
  const failure = await markUndone(api, name, span, hadHistory || isCustomer || erasedAt > 0);
  return { ...result, ...(isErased && { erasedAt }), ...failure };
}

/** Adds the backup's state to what the customer has done since the erase. Until the span is stored, the key makes it safe to retry. */
async function bringBack(
  api: Api,
  given: CounterRecord,
  erasedAt: number,
  times: BackupTimes,
): Promise<Restored> {
  const { name, assignment = NO_ASSIGNMENT } = given;
  const { service } = api;
  if (!service.clockStatus().isSynchronized) return { name, ...LACKS_TIME };
  const record = labeled(given, service.policies?.match(name) ?? null);
  const value = valueAt({ ...restoredValue(record), holds: null }, service.now);
  if (!hasData(value) && assignment === NO_ASSIGNMENT) return { name, outcome: 'expired' };
  if (keepsHistory(value)) service.billing.restored(name);
  const current = await read(api, name);
  if ('outcome' in current) return { name, ...current };
  const policy = service.policyOf(name);
  const recharge = policy && {
    interim: policy.resolve(current.assignment, current.time).bounds.terms?.billing?.plan ?? null,
    plan: policy.resolve(mergedAssignment(assignment, current.assignment), current.time).bounds,
  };
  // No client's key collides with it, because its first character is not a byte.
  const key = plainKey(`\u0101${erasedAt}`, MAX_RETENTION_MS);
  const digest = times.takenAt.toString(36).padStart(DIGEST_LENGTH, '0');
  const decide: Decide = (newer) => ({
    type: 'changed',
    assignment: mergedAssignment(assignment, newer.assignment),
  });
  const reply = await apply(
    api,
    name,
    withKey({ type: 'merge', value, assignment, decide, recharge }, key, digest),
  );
  if ('outcome' in reply && reply.outcome !== 'skipped') return { name, ...reply };
  if ('outcome' in reply || reply.result.type !== 'counted') return compared(record, current);
  const span = { after: times.lastEntryAt, before: erasedAt, backup: times.takenAt };
  const outcome = reply.isReplay ? 'skipped' : exists(current) ? 'merged' : 'created';
  return { name, outcome, erasedAt, ...(await markUndone(api, name, span, true)) };
}

/** The newer subscription and overrides win. A subscription keeps the cycle that it doesn't name, as it would have without the erase. */
function mergedAssignment(older: Assignment, newer: Assignment): Assignment {
  const [before, after] = [decodeAssignment(older), decodeAssignment(newer)];
  if (newer === NO_ASSIGNMENT || after === null) return newer || older;
  if (before === null) return newer;
  const { zone, anchor } = before.subscription;
  const subscription =
    Object.keys(after.subscription).length === 0
      ? before.subscription
      : {
          ...(zone !== undefined && { zone }),
          ...(anchor !== undefined && { anchor }),
          ...after.subscription,
        };
  const earlier = before.overrides.filter(({ id }) => after.overrides.every((one) => one.id !== id));
  const overrides = [...after.overrides, ...earlier].slice(0, MAX_OVERRIDES);
  return encodeAssignment({ subscription, overrides: overrides.sort((a, b) => (a.id < b.id ? -1 : 1)) });
}

/** An erase at the time 0 is none. */
interface Marks {
  readonly erasedAt: number;
  readonly undone: readonly UndoneSpan[];
}

async function marksOf({ execute }: Api, counter: string): Promise<Marks | Unsettled> {
  const request = { type: 'entries', counter, namespace: 'erase', after: '', limit: 2 } as const;
  const found = await new Promise<Result<'entries'>>((done) => execute(request, done));
  if (found.type !== 'entries') return { outcome: 'unavailable', reason: found.reason };
  return {
    erasedAt: found.entries.find((one) => one.type === 'activity')?.time ?? NEVER_ERASED,
    undone: found.entries.find((one) => one.type === 'undone')?.spans ?? [],
  };
}

/** Longer than any key or hold is remembered. A hold's expiry is rounded up. */
const UNDONE_RETENTION_MS = 2 * MAX_HOLD_TTL_MS + MAX_RETENTION_MS;

/** Null on success. The counter has changed by then, so a failure can't say that nothing has. Only grants need a sweep. */
async function markUndone(
  api: Api,
  name: string,
  span: UndoneSpan,
  mayHaveGrants: boolean,
): Promise<Unsettled | null> {
  const expiresAt = mayHaveGrants ? NO_EXPIRY : span.before + UNDONE_RETENTION_MS;
  const { outcome, reason } = await restoreEntry(
    api,
    { name, id: UNDONE_ID, expiresAt, undone: [span] },
    false,
  );
  return outcome === 'unavailable' || outcome === 'unknown'
    ? { outcome: 'unknown', ...(reason && { reason }) }
    : null;
}
