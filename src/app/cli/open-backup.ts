/** Opens the backup that a command names: a file, a pipe, or a moment in an archive. */
import { randomUUID } from 'node:crypto';
import { type FileHandle, open, stat, unlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { ago, plural } from '../../../dashboard/format.ts';
import type { Clock } from '../../base/clock.ts';
import { explain } from '../../base/observe/explain.ts';
import { quote } from '../../base/observe/quote.ts';
import { unlessGiven } from '../../base/runtime/node-command.ts';
import { PRIVATE_MODE } from '../../base/runtime/private-file.ts';
import { governYoungGeneration } from '../../base/runtime/young-generation.ts';
import { checkPrefix } from '../../counter/policy/prefixes.ts';
import { lastOf } from '../../service/backup/archive/archive.ts';
import { mergedChain } from '../../service/backup/archive/chain.ts';
import { openToRestore } from '../../service/backup/archive/open.ts';
import type { OnInvalid } from '../../service/backup/convert.ts';
import { BackupParser, InvalidBackup } from '../../service/backup/file.ts';
import type { BackupTimes } from '../../service/backup/live-import.ts';
import type { ClusterCopy } from '../../service/backup/merge.ts';
import { type BackupRecord, isEntry, timeOfEntry } from '../../service/backup/records.ts';
import { bucketIn } from '../../service/settings.ts';
import { chooseCluster, type Moment, parseMoment } from './archives.ts';
import { formatCounters, formatRecords, formatTime, ProgressLine } from './output.ts';

/** The flags that select a moment of an archive, and some of a backup's counters. */
export interface BackupSelection extends Moment {
  readonly counter?: readonly string[];
  readonly prefix?: readonly string[];
  readonly clock?: Clock;
}

export type Summary = BackupParser['summary'];

export interface OpenBackup {
  /** For messages. */
  readonly path: string;
  /** Its counts are those of the selected records. */
  readonly summary: Summary;
  readonly times: BackupTimes;
  /** Set if it is from an archive: the `--at` that selects it again. */
  readonly moment?: string;
  /** Set if it is from an archive: the `--cluster` that selects it again. */
  readonly cluster?: string;
  /** Reads the selected records again from the start. */
  pages(onInvalid?: OnInvalid): AsyncIterableIterator<readonly BackupRecord[]>;
}

export type OpenCopy = OpenBackup & ClusterCopy;

/** Called for each selected record while the backup is verified. */
type OnRecord = (record: BackupRecord) => void;
type Chunks = AsyncIterable<Buffer>;

const CHUNK_BYTES = 65_536;
const YOUNG_GENERATION_BYTES = 16_777_216;

/**
 * Reads the whole backup once, and keeps it open in `files`. `-` is stdin. Rejects if the backup is damaged, or if the
 * selection has no counter.
 */
export async function openVerified(
  path: string,
  files: AsyncDisposableStack,
  selection: BackupSelection = {},
  onRecord: OnRecord = () => {},
): Promise<OpenCopy> {
  const isArchive = await isLocation(path);
  const name = path === '-' ? 'stdin' : path;
  const filter = new Filter(selection, onRecord);
  try {
    const opened = await (isArchive ? openMoment : openFile)(path, files, filter, selection);
    filter.expectCounters(opened.summary, opened.moment);
    const pages = (onInvalid?: OnInvalid) => filter.pages(opened.chunks(), onInvalid);
    const rows = (onInvalid?: OnInvalid) => new BackupParser(onInvalid).rows(opened.chunks());
    return { path: name, ...opened, times: filter.timesOf(opened.summary), pages, rows };
  } catch (error) {
    const reason = explain(error);
    // The errors of a bucket already start with its name.
    const text = reason.startsWith('s3://') ? reason : `${name}: ${reason}`;
    throw new Error(
      `${text}${text.includes('\n') ? '\n' : text.endsWith('.') ? ' ' : '. '}Nothing was changed.`,
    );
  }
}

/** Whether `path` is a bucket or a directory, rather than a file. */
export async function isLocation(path: string): Promise<boolean> {
  return bucketIn(path) !== null || (await stat(path).catch(() => null))?.isDirectory() === true;
}

export function warnOfGaps({ path, summary }: OpenBackup): void {
  if (summary.damaged > 0)
    console.error(`Warning: ${path} is from a damaged node, and lacks what could not be read.`);
  else if (summary.partial)
    console.error(
      `Warning: ${path} is incomplete, because its node had not yet copied all counters from the others.`,
    );
  if (summary.unreachable.length > 0)
    console.error(
      `Warning: ${summary.unreachable.join(', ')} could not be reached for the backup in ${path}, so it lacks any increments that were pending there (status 202).`,
    );
  if (summary.incomplete > 0)
    console.error(
      `Warning: ${path} may lack the keys, holds or old usage periods of ${formatCounters(summary.incomplete)}. Compare it with your latest backup.`,
    );
}

/** How to select the same state in another run, by when the location may have later backups, and those of another cluster. */
export function sameSelection({ cluster, moment }: OpenBackup): string {
  return moment === undefined ? '' : `, with --cluster ${cluster} --at ${moment}`;
}

/** When the backup was taken, in RFC 3339. Null if it doesn't say. */
export function timeOf({ moment, summary }: OpenBackup): string | null {
  return moment ?? (Number.isNaN(Date.parse(summary.createdAt)) ? null : summary.createdAt);
}

/** Says how old the backup is, because everything since is missing from it. */
export function printAge(backup: OpenBackup): void {
  const time = timeOf(backup);
  if (time === null) return;
  const when = `${formatTime(Date.parse(time))}, ${ago(Date.parse(time))} ago`;
  console.error(
    backup.summary.consistency === 'local'
      ? `It was exported at ${when}, from one node's data, which may be older.`
      : `It is the state as of ${when}.`,
  );
  if (backup.summary.consistency === 'linearizable' && backup.summary.takenBy === undefined)
    console.error(
      'An earlier version of Quorate wrote it, so it may lack writes from shortly before that time.',
    );
}

/** Applies `--counter` and `--prefix`. A counter is always selected together with its entries. */
class Filter {
  readonly #names: ReadonlySet<string>;
  readonly #prefixes: readonly string[];
  readonly #missing: Set<string>;
  readonly #unusedPrefixes: Set<string>;
  readonly #onRecord: OnRecord;
  readonly #clock: Clock | undefined;
  #lastEntryAt = 0;

  constructor({ counter = [], prefix = [], clock }: BackupSelection, onRecord: OnRecord) {
    this.#names = new Set(counter);
    this.#missing = new Set(counter);
    this.#prefixes = prefix;
    this.#unusedPrefixes = new Set(prefix);
    this.#onRecord = onRecord;
    this.#clock = clock;
  }

  get #selectsAll(): boolean {
    return this.#names.size + this.#prefixes.length === 0;
  }

  readonly has = (name: string): boolean =>
    this.#selectsAll || this.#names.has(name) || this.#prefixes.some((prefix) => name.startsWith(prefix));

  async *pages(chunks: Chunks, onInvalid?: OnInvalid): AsyncGenerator<BackupRecord[]> {
    const parser = new BackupParser(
      onInvalid && ((name, reason) => this.has(name) && onInvalid(name, reason)),
    );
    for await (const page of parser.pages(chunks)) yield page.filter(({ name }) => this.has(name));
  }

  async verify(chunks: Chunks): Promise<Summary> {
    const [parser, progress] = [new BackupParser(), new ProgressLine(this.#clock)];
    const selected = { counters: 0, entries: 0 };
    const { summary } = parser;
    try {
      for await (const page of parser.pages(chunks)) {
        for (const record of page) if (this.has(record.name)) this.#select(record, selected);
        const share = (summary.counters + summary.entries) / Math.max(1, summary.size);
        progress.show(`verified ${formatRecords(summary)}`, Math.min(1, share));
      }
    } finally {
      progress.end();
    }
    return { ...summary, ...selected };
  }

  #select(record: BackupRecord, selected: Pick<Summary, 'counters' | 'entries'>): void {
    for (const one of this.#unusedPrefixes) if (record.name.startsWith(one)) this.#unusedPrefixes.delete(one);
    selected[isEntry(record) ? 'entries' : 'counters'] += 1;
    if (isEntry(record)) this.#lastEntryAt = Math.max(this.#lastEntryAt, timeOfEntry(record));
    else if (this.#missing.size > 0) this.#missing.delete(record.name);
    this.#onRecord(record);
  }

  /** Call this after `verify`. A backup that lacks entries may have the effects of any request before it was written. */
  timesOf({ createdAt, incomplete, damaged, partial }: Summary): BackupTimes {
    const takenAt = Math.max(0, Date.parse(createdAt) || 0);
    return {
      takenAt,
      lastEntryAt: Math.max(this.#lastEntryAt, incomplete + damaged > 0 || partial ? takenAt : 0),
    };
  }

  /** Call this after `verify`. A mistyped name, or a moment after an erase, must not pass for a successful import. */
  expectCounters({ counters }: Summary, moment: string | undefined): void {
    const backup = moment === undefined ? 'the backup' : `the backup of ${moment}`;
    for (const prefix of this.#unusedPrefixes) checkPrefix(prefix);
    if (counters === 0 && !this.#selectsAll) {
      const advice =
        moment === undefined ? '' : '. If it was deleted by then, pass an earlier time with --at';
      throw new Error(`${backup} has no such counter${advice}`);
    }
    for (const name of this.#missing) console.error(`Warning: ${backup} has no counter ${quote(name)}.`);
  }
}

type Opened = Pick<OpenBackup, 'summary' | 'moment' | 'cluster'> & { readonly chunks: () => Chunks };

/** Merges a chain on the fly, each time that it is read, so it needs no space for a copy. */
async function openMoment(
  location: string,
  files: AsyncDisposableStack,
  filter: Filter,
  selection: Moment,
): Promise<Opened> {
  const at = parseMoment(selection);
  limitGarbage();
  const archive = files.adopt(await openToRestore(location), (one) => one.close());
  const cluster = await chooseCluster(archive, selection.cluster, at, Date.now());
  const chain = await cluster.momentAt(at);
  const hidden = chain.files.filter((file) => file.hidden !== undefined).length;
  if (hidden > 0)
    console.error(
      `Reading ${plural(hidden, 'file')} from old versions in the bucket, because of later deletes or overwrites.`,
    );
  const chunks = () => mergedChain(archive, chain, filter.has);
  const moment = formatTime(lastOf(chain).time);
  try {
    return { chunks, moment, cluster: cluster.id, summary: await filter.verify(chunks()) };
  } catch (error) {
    if (!(error instanceof InvalidBackup)) throw error;
    // The merged backup can fail before the damaged file has shown its checksum.
    const { damage, intact } = await cluster.verify(chain);
    if (intact >= chain.files.length) throw error;
    const usable = await cluster.lastUsable(at);
    const advice =
      usable === null
        ? 'No earlier time is usable either'
        : `The last usable time is ${formatTime(usable)}. To use it, add: --at ${formatTime(usable)}`;
    throw new Error(`the backup of ${moment} is not usable, because ${damage}.\n${advice}`);
  }
}

/**
 * A merge reads hundreds of files in turn, so their buffers live long enough to reach the old generation, which V8 lets grow
 * fourfold between collections. By default, the garbage then takes several times as much memory as the merge itself.
 */
function limitGarbage(): void {
  for (const flag of unlessGiven(['--heap-growing-percent=30'])) setFlagsFromString(flag);
  governYoungGeneration(YOUNG_GENERATION_BYTES);
}

/** A pipe cannot be read again, so it is copied to a temporary file on the way. */
async function openFile(
  path: string,
  files: AsyncDisposableStack,
  filter: Filter,
  { at }: Moment,
): Promise<Opened> {
  // Opening /dev/stdin fails if it is a socket.
  const file = path === '-' || path === '/dev/stdin' ? null : files.use(await open(path));
  if (at !== undefined)
    throw new Error('a file has only one moment. Omit --at, or name the location that --backup was given');
  if (file !== null && (await file.stat()).isFile())
    return { chunks: () => chunksOf(file), summary: await filter.verify(chunksOf(file)) };
  const temporary = join(tmpdir(), `quorate-import-${randomUUID()}`);
  const copy = files.use(
    await open(temporary, 'wx+', PRIVATE_MODE).catch((cause: unknown) => {
      throw new Error('reading a pipe needs a temporary file; set TMPDIR to a writable directory', { cause });
    }),
  );
  // Unlinking it now frees the space no matter how the process exits.
  await unlink(temporary);
  async function* copied() {
    for await (const chunk of file?.createReadStream({ autoClose: false }) ?? process.stdin) {
      await copy.appendFile(chunk);
      yield chunk;
    }
  }
  return { chunks: () => chunksOf(copy), summary: await filter.verify(copied()) };
}

/** Not a stream, because one that isn't read to its end keeps the file from closing. */
async function* chunksOf(file: FileHandle): AsyncGenerator<Buffer> {
  for (let position = 0; ;) {
    const { buffer, bytesRead } = await file.read({ buffer: Buffer.allocUnsafe(CHUNK_BYTES), position });
    if (bytesRead === 0) return;
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}
