/** Uncovers the activity of a customer whom an import has brought back (docs/internals/state-machine.md, "Activity"). */

import { ACTIVITY_RETENTION_MS } from '../../base/limits.ts';
import { NO_EXPIRY } from '../../counter/accounts/credits.ts';
import { ERASED_ID, NEVER_ERASED, positionOf } from '../../counter/entries/activity.ts';
import { ERASURE } from '../../counter/entries/change.ts';
import { NAMESPACES } from '../../counter/entries/entry.ts';
import type { Result } from '../api/execute.ts';
import type { Api } from '../api/service.ts';
import type { EntryRecord } from './records.ts';
import { type Restored, restoreEntry } from './restore.ts';

/** Stands in for the latest erase of a counter that has none in the backup. */
export function neverErased(name: string): EntryRecord {
  const activity = { time: NEVER_ERASED, sequence: 0, token: null, note: null, change: JSON.parse(ERASURE) };
  return { name, id: ERASED_ID, expiresAt: NO_EXPIRY, activity };
}

/**
 * Replaces the counter's latest erase with the earlier one in `record`, so that listings stop there instead. The later erase
 * stays in the activity as an ordinary change, because who erased a customer is still worth knowing.
 *
 * The outcome is `skipped` if the counter has no later erase. It is safe to retry.
 */
export async function undoErase(api: Api, record: EntryRecord): Promise<Restored> {
  const { name, id } = record;
  const request = { type: 'entries', counter: name, namespace: 'erase', after: '', limit: 1 } as const;
  const found = await new Promise<Result<'entries'>>((done) => api.execute(request, done));
  if (found.type !== 'entries') return { name, id, outcome: 'unavailable', reason: found.reason };
  const latest = found.entries.find((one) => one.type === 'activity');
  if (latest === undefined || latest.time <= (record.activity?.time ?? Infinity))
    return { name, id, outcome: 'skipped' };
  const { type: _, change, ...rest } = latest;
  const ordinary = {
    name,
    id: NAMESPACES.activity + positionOf(latest),
    expiresAt: latest.time + ACTIVITY_RETENTION_MS,
    activity: { ...rest, change: JSON.parse(change) },
  };
  const kept = await restoreEntry(api, ordinary, false);
  if (kept.outcome === 'unavailable' || kept.outcome === 'unknown') return { ...kept, id };
  return restoreEntry(api, record, true);
}
