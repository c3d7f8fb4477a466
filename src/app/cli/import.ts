/** `quorate import`: verifies a backup, then restores its horizon, its counters and its entries, in that order. */

import { SYSTEM_CLOCK } from '../../base/clock.ts';
import { COUNTERS_PER_IMPORT } from '../../base/limits.ts';
import { explain } from '../../base/observe/explain.ts';
import { quote } from '../../base/observe/quote.ts';
import { loadPolicies } from '../../counter/policy/reload.ts';
import { checkSubscription, type OnInvalid } from '../../service/backup/convert.ts';
import { type BackupRecord, type EntryRecord, isEntry } from '../../service/backup/records.ts';
import { CommandFailure, EXIT_CODES } from './exit.ts';
import { isErase } from './import/erasures.ts';
import { ImportRequests } from './import/requests.ts';
import { RestoredCounters } from './import/restored-counters.ts';
import { Restorer, type RestorerOptions } from './import/restorer.ts';
import { EXAMPLES_SHOWN, Tally } from './import/tally.ts';
import {
  type BackupSelection,
  type OpenBackup,
  openVerified,
  printAge,
  sameSelection,
  warnOfGaps,
} from './open-backup.ts';
import { formatRecords, formatTime, ProgressLine } from './output.ts';
import { requestNode } from './request.ts';
import type { Target } from './targets.ts';

export interface ImportOptions extends BackupSelection, RestorerOptions {
  readonly check?: true;
  /** With `check`: the policy file to check the subscriptions against. */
  readonly policies?: string;
  readonly json?: true;
}

/** Target size of the records in one request. nginx rejects bodies above 1 MB by default. */
const REQUEST_BYTES = 524_288;

/**
 * Resolves with the exit code. Rejects with a CommandFailure of kind `unknown` if part of the backup may have been imported. Any
 * other error means that nothing was changed.
 */
export async function importCounters(file: string, options: ImportOptions): Promise<number> {
  await using files = new AsyncDisposableStack();
  const erased: EntryRecord[] = [];
  const backup = await openVerified(file, files, options, (record) => {
    if (isEntry(record) && isErase(record) && erased.length < EXAMPLES_SHOWN) erased.push(record);
  });
  if (backup.moment !== undefined) {
    console.error(`Reading ${formatRecords(backup.summary)} from ${backup.path}.`);
    printAge(backup);
  }
  warnOfGaps(backup);
  if (options.counter ?? options.prefix) for (const record of erased) warnOfErase(record);
  if (options.check) return await check(backup, options);
  const report = await sendBackup(backup, options);
  if (options.json) console.log(JSON.stringify(report));
  return report.conflicts === 0 ? 0 : EXIT_CODES.conflict;
}

/** Somebody who selects an erased customer usually wants them back, which this backup can't do. */
function warnOfErase({ name, activity }: EntryRecord): void {
  const time = activity?.time ?? 0;
  console.error(
    `Warning: ${quote(name)} was erased at ${formatTime(time)}, before this backup. To bring back what they had, use an earlier one: --at ${formatTime(time - 1)}`,
  );
}

async function check({ pages, summary }: OpenBackup, options: ImportOptions): Promise<number> {
  const policies = options.policies === undefined ? null : (await loadPolicies(options.policies)).policies;
  let invalid = 0;
  const onInvalid: OnInvalid = (name, reason) => {
    invalid += 1;
    warnOfInvalid(name, reason);
  };
  for await (const page of pages(onInvalid)) {
    for (const record of page) {
      const policy = policies?.match(record.name);
      if (policy && !isEntry(record)) checkSubscription(record, policy, onInvalid);
    }
    if (page.some(isEntry)) break;
  }
  console.error(
    `The ${summary.damaged > 0 || summary.partial ? 'file' : 'backup'} is intact and has ${formatRecords(summary)}.`,
  );
  if (options.json)
    console.log(JSON.stringify({ counters: summary.counters, entries: summary.entries, invalid }));
  return 0;
}

const warnOfInvalid: OnInvalid = (name, reason) =>
  console.error(`Warning: the subscription of ${quote(name)} is no longer valid: ${reason}.`);

/** Sends all records to the cluster, and prints a summary. Resolves with the output of `--json`. */
export async function sendBackup(backup: OpenBackup, options: ImportOptions) {
  const { pages: read, summary, times } = backup;
  const [requests, tally] = [new ImportRequests(options, times), new Tally(options.overwrite ?? false)];
  const restore = new Restorer(options, requests, tally, new RestoredCounters(summary.counters, read()));
  const progress = new ProgressLine(options.clock);
  const total = summary.counters + summary.entries;
  let done = 0;
  try {
    await requests.raiseHorizon(summary.horizon);
    for await (const records of requestsOf(read(warnOfInvalid))) {
      progress.show(`${done} of ${total} records`, done / total);
      await restore.send(records);
      done += records.length;
    }
    await restore.finish();
  } catch (error) {
    await restore.abandon();
    if (!requests.mayHaveWritten) throw error;
    // A restore has advice of its own.
    const same = options.backup === undefined ? sameSelection(backup) : '';
    const advice = `Part of the backup may have been imported. It is safe to run the command again, on any node${same}`;
    const risk = await riskOf(requests.abandoned, options);
    throw new CommandFailure(
      `${explain(error)}. ${advice}${risk === null ? '.' : `, but ${risk}`}`,
      'unknown',
    );
  } finally {
    progress.end();
  }
  console.error(tally.summary(summary, requests.hasLostResults));
  const risk = await riskOf(requests.abandoned, options);
  if (risk !== null && options.overwrite)
    throw new CommandFailure(`the backup is imported, but ${risk}`, 'unknown');
  if (risk !== null) console.error(`Warning: the backup is imported, but ${risk}`);
  return tally.report(summary);
}

/** A node that was hung or cut off can apply its request when it recovers, after clients have resumed. A dead one can't. */
async function riskOf(
  nodes: Iterable<Target>,
  { overwrite, clock = SYSTEM_CLOCK }: ImportOptions,
): Promise<string | null> {
  const running: Target[] = [];
  for (const node of nodes) {
    const isDead = await requestNode(node, '/livez', { clock }).then(
      () => false,
      ({ code }) => code === 'ECONNREFUSED',
    );
    if (!isDead) running.push(node);
  }
  if (running.length === 0) return null;
  const effect = overwrite ? 'overwrite newer writes' : 'bring back deleted counters';
  return `${running.join(', ')} may still apply a part of it, which would ${effect}. Restart it before you let clients write.`;
}

/** A request has either counters or entries, because the outcome of a counter determines how its holds are restored. */
async function* requestsOf(pages: AsyncIterable<readonly BackupRecord[]>): AsyncGenerator<BackupRecord[]> {
  let request: BackupRecord[] = [];
  let bytes = 0;
  for await (const page of pages)
    for (const record of page) {
      const isFull = request.length >= COUNTERS_PER_IMPORT || bytes >= REQUEST_BYTES;
      if (isFull || isEntry(record) !== isEntry(request[0] ?? record)) {
        yield request;
        [request, bytes] = [[], 0];
      }
      request.push(record);
      bytes += Buffer.byteLength(JSON.stringify(record));
    }
  if (request.length > 0) yield request;
}
