/** `quorate backups`, and how all commands choose among the clusters in an archive. */

import table from 'text-table';
import { ago, bytes, count, plural } from '../../../dashboard/format.ts';
import { quote } from '../../base/observe/quote.ts';
import { timeIn } from '../../counter/policy/syntax.ts';
import { type Archive, type Chain, lastOf } from '../../service/backup/archive/archive.ts';
import { type ClusterBackups, clustersIn } from '../../service/backup/archive/catalog.ts';
import { QUICK_BYTES, type Verdict } from '../../service/backup/archive/chain.ts';
import { openToRestore } from '../../service/backup/archive/open.ts';
import { EXIT_CODES } from './exit.ts';
import { formatTime, ProgressLine } from './output.ts';

/** The flags that select a moment of an archive. */
export interface Moment {
  readonly at?: string;
  readonly cluster?: string;
}

/** `--at` as Unix time in milliseconds, or Infinity without it. It may be written as `quorate activity` prints a time. */
export function parseMoment({ at }: Moment): number {
  if (at === undefined) return Infinity;
  const time = timeIn(at);
  if (!Number.isNaN(time)) return time;
  throw new Error(
    `--at must be a time with an offset, such as 2027-02-01T09:30:00Z, or a date; got ${quote(at)}`,
  );
}

/** Rejects if the archive has no backups of the cluster `id` or, without an ID, of any cluster. */
async function findClusters(archive: Archive, id: string | undefined): Promise<ClusterBackups[]> {
  const all = await clustersIn(archive);
  const found = all.filter((cluster) => id === undefined || cluster.hasId(id));
  if (found.length > 0) return found;
  throw new Error(
    all.length === 0
      ? 'it has no backups. Pass the location exactly as the nodes have it in --backup. If this is a data directory, make a file of it first with: quorate export --data DIRECTORY --output FILE'
      : `it has no backups of the cluster ${quote(id ?? '')}, only of ${all.map((one) => one.id).join(', ')}`,
  );
}

/**
 * The archive's only cluster, or the one with this ID. It never chooses between several, not even by the time: after a total loss, the
 * latest backups may be those of a cluster that was created empty, and a time before the live cluster's first file would select another's.
 */
export async function chooseCluster(
  archive: Archive,
  id: string | undefined,
  at: number,
  now: number,
): Promise<ClusterBackups> {
  const all = await findClusters(archive, id);
  refuseFuture(at, now, all);
  const [only] = all as [ClusterBackups];
  if (all.every(({ earliest }) => at < earliest))
    throw new Error(`it has no backup that old. The earliest is from ${formatTime(only.earliest)}`);
  if (all.length === 1) return only;
  const choices = [];
  for (const cluster of all)
    choices.push(['', `--cluster ${cluster.id}`, ...(await choiceOf(cluster, at, now))]);
  throw new Error(`it has backups of ${all.length} clusters. Choose one of them:\n${table(choices)}`);
}

/** A time in the future would select the latest backup, which has the very mistake that `--at` is meant to undo. */
function refuseFuture(at: number, now: number, clusters: readonly ClusterBackups[]): void {
  // This machine's clock may be behind those of the nodes.
  const isReached = ({ chains }: ClusterBackups) => chains.some((chain) => at <= lastOf(chain).time);
  if (at === Infinity || at <= now || clusters.some(isReached)) return;
  throw new Error(
    `--at ${formatTime(at)} is in the future, because it is ${formatTime(now)} now. "Z" means UTC, so give a local time its offset ` +
      'instead, as in 2027-02-01T18:30:00+09:00. For the latest backup, omit --at',
  );
}

/** What `--cluster` would select. */
async function choiceOf(cluster: ClusterBackups, at: number, now: number): Promise<string[]> {
  if (at < cluster.earliest) return [`nothing before ${formatTime(cluster.earliest)}`, ''];
  const latest = await cluster.momentAt(at);
  const [{ time }, header] = [lastOf(latest), await cluster.headerOf(latest)];
  const size = header === null ? 'damaged' : `about ${plural(header.size, 'record')}`;
  return [`${formatTime(time)}, ${ago(time, now)} ago`, size];
}

export interface BackupsOptions extends Pick<Moment, 'cluster'> {
  readonly verify?: true;
  readonly json?: true;
}

/** Lists what can be restored. Resolves with the exit code, which says whether any chain is damaged. */
export async function listBackups(location: string, options: BackupsOptions): Promise<number> {
  const archive = await openToRestore(location);
  const progress = new ProgressLine();
  const clusters = [];
  try {
    const found = await findClusters(archive, options.cluster).catch((cause: Error) => {
      throw cause.message.startsWith('s3://') ? cause : new Error(location, { cause });
    });
    const all = found.flatMap(({ chains }) => chains);
    const thorough = options.verify ? all : quickToVerify(all);
    const total = sizeOf(thorough);
    let read = 0;
    const onFile = ({ size }: { readonly size: number }) => {
      read = Math.min(read + size, total);
      progress.show(`verified ${bytes(read)} of ${bytes(total)}`, read / Math.max(1, total));
    };
    for (const cluster of found)
      clusters.push(
        await reportOf(cluster, (chain) => cluster.assess(chain, thorough.includes(chain), onFile)),
      );
  } finally {
    progress.end();
    archive.close();
  }
  const isIntact = clusters.every(({ chains }) => chains.every(({ damage }) => damage === null));
  const conclusion = !isIntact
    ? 'Some files are damaged or missing. The table shows only the times that are still usable.'
    : options.verify
      ? 'All files are intact.'
      : 'A quick check found no damage. To read all files and check their checksums, add --verify.';
  console.log(
    options.json
      ? JSON.stringify({ verified: options.verify === true, clusters })
      : [...clusters.map(formatCluster), conclusion].join('\n\n'),
  );
  return isIntact ? 0 : EXIT_CODES.damaged;
}

/** Each file takes a request, and a bucket responds to this many in a few seconds. */
const QUICK_FILES = 200;

/** The latest chains, which a restore would use, as far as they take only seconds to read. */
function quickToVerify(chains: readonly Chain[]): Chain[] {
  const chosen: Chain[] = [];
  for (const chain of chains.toSorted((a, b) => lastOf(b).time - lastOf(a).time)) {
    const both = [...chosen, chain];
    if (sizeOf(both) <= QUICK_BYTES && both.flatMap(({ files }) => files).length <= QUICK_FILES)
      chosen.push(chain);
  }
  return chosen;
}

function sizeOf(chains: readonly Chain[]): number {
  return chains.flatMap(({ files }) => files).reduce((sum, { size }) => sum + size, 0);
}

/** A cluster in the output of `--json`. `from` and `to` are the first and the last usable time, or null if none is. */
async function reportOf(cluster: ClusterBackups, judge: (chain: Chain) => Verdict | Promise<Verdict>) {
  const chains = [];
  for (const chain of cluster.chains.toSorted((a, b) => a.start - b.start)) {
    const { intact, damage } = await judge(chain);
    const last = chain.files[intact - 1];
    chains.push({
      node: (await cluster.headerOf(chain))?.source ?? null,
      store: chain.store,
      from: last === undefined ? null : formatTime(chain.start),
      to: last === undefined ? null : formatTime(last.time),
      files: chain.files.length,
      hidden: chain.files.filter((file) => file.hidden !== undefined).length,
      bytes: sizeOf([chain]),
      damage,
    });
  }
  const times = chains.flatMap(({ from, to }) => [from ?? [], to ?? []].flat()).sort();
  const records = (await cluster.headerOf(await cluster.momentAt(Infinity)))?.size ?? null;
  return { id: cluster.id, from: times[0] ?? null, to: times.at(-1) ?? null, records, chains };
}

const HIDDEN_NOTE =
  '* Has files that were deleted or overwritten, which are read from their old versions. Those stay in the bucket until\n' +
  '  a lifecycle rule with NoncurrentVersionExpiration removes them. See docs/operate/backup.md#lifecycle-rule';

function formatCluster({ id, from, to, records, chains }: Awaited<ReturnType<typeof reportOf>>): string {
  const size = records === null ? '' : ` It has about ${plural(records, 'record')}.`;
  const rows = chains.map((chain) => [
    chain.node ?? chain.store,
    chain.from ?? '–',
    chain.to ?? '–',
    count(chain.files),
    bytes(chain.bytes) + (chain.hidden > 0 ? ' *' : ''),
  ]);
  return [
    to === null
      ? `Cluster ${id} has no usable backup.`
      : `Cluster ${id} has backups from ${from} to ${to}, which was ${ago(Date.parse(to))} ago.${size}`,
    '',
    table([['NODE', 'FROM', 'TO', 'FILES', 'SIZE'], ...rows]),
    ...(chains.some(({ hidden }) => hidden > 0) ? [HIDDEN_NOTE] : []),
    ...chains.flatMap(({ damage }) => (damage === null ? [] : `Damaged: ${damage}`)),
  ].join('\n');
}
