/**
 * An archive is where continuous backups are kept: a directory, or a prefix in a bucket (docs/reference/backup-format.md, "The archive").
 *
 * Each node writes only to the folder that is named after its store. That folder has one folder for each chain, which is a
 * full file followed by incremental ones. A file is named after the time of its snapshot, and a chain after its full file:
 *
 *     STORE-ID/20270104T120000.000Z/20270104T120000.000Z.ndjson.gz
 *     STORE-ID/20270104T120000.000Z/20270104T120100.000Z.ndjson.gz
 */
import { createHash } from 'node:crypto';
import type { Readable } from 'node:stream';
import type { Clock } from '../../../base/clock.ts';
import type { Log } from '../../../base/observe/log.ts';

/** What a folder contains, in no particular order. Names have no slash, and sizes are in bytes. */
export interface FolderContents {
  readonly folders: readonly string[];
  readonly files: readonly ListedFile[];
}

export type ListedFile = { readonly name: string } & Omit<ArchivedFile, 'path' | 'time'>;

/** For how many milliseconds a request to a bucket is retried. */
export interface Patience {
  /** Until the store has responded once, because its address may simply be wrong. */
  readonly first: number;
  readonly upload: number;
  readonly other: number;
}

export interface BucketOptions {
  readonly patience: Patience;
  /** Files never change, so a later version of one is damage, and its first version undoes that. */
  readonly readsFirstVersions: boolean;
  readonly log: Log;
  readonly clock: Clock;
}

/**
 * Files never change, and appear whole or not at all. Paths are relative to the location. A method rejects once the storage
 * has been silent for too long, and its error never contains a credential.
 */
export interface Archive {
  /** Rejects if the location is wrong. Only a node calls it, because it creates a directory that is missing. */
  prepare(): Promise<void>;
  /**
   * For a directory: where its file system is mounted. `prepare` sets it. From then on, `prepare`, `put` and `list` reject
   * with a NotMounted while that file system is gone.
   */
  mountPoint?: string | undefined;
  /** Whether the location is on the same file system as one of these local paths. Only a directory can be. */
  sharesFileSystemWith?(paths: readonly string[]): Promise<boolean>;
  /** `folder` is empty for the top level, and otherwise ends with a slash. One that doesn't exist is empty. */
  list(folder: string): Promise<FolderContents>;
  /** Resolves once the file is durable. If `content` fails, no file appears. */
  put(path: string, content: Readable): Promise<void>;
  /** Resolves with up to `length` bytes from the offset `start`, which must be within the file. An InvalidBackup concerns only this file. */
  read(path: string, start: number, length: number): Promise<Uint8Array>;
  /** Succeeds if the file doesn't exist. */
  delete(path: string): Promise<void>;
  /** Closes the connections. */
  close(): void;
}

export class NotMounted extends Error {
  override readonly name = 'NotMounted';
}

export interface ArchivedFile {
  readonly path: string;
  /** When its snapshot began, as Unix time in milliseconds. It has every write that was acknowledged before. */
  readonly time: number;
  /** In bytes. */
  readonly size: number;
  /** Changes whenever the file's content may have, like an ETag. */
  readonly tag?: string | undefined;
  /** Set if only an old version in a bucket has the file, with what has happened to it. */
  readonly hidden?: 'deleted' | 'overwritten';
  /** Set if only reading tells whether it is usable: it is in Glacier, or its chain is hidden and has lost files. */
  readonly isDoubtful?: true;
}

export interface Chain {
  /** The ID of the store whose node wrote it. */
  readonly store: string;
  /** The time of its full file. */
  readonly start: number;
  /** Oldest first. Files may be missing, even the full one. */
  readonly files: readonly ArchivedFile[];
}

const EXTENSION = '.ndjson.gz';
const FINGERPRINT_DIGITS = 16;
const STORE_ID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;
const STAMP = /^(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\d\.\d{3}Z)$/;

/** The basic format of ISO 8601, which sorts like the time, and is a valid file name everywhere. */
function stampOf(time: number): string {
  return new Date(time).toISOString().replaceAll(/[-:]/g, '');
}

/** NaN unless `name` is a stamp. */
function timeIn(name: string): number {
  return STAMP.test(name) ? Date.parse(name.replace(STAMP, '$1-$2-$3:$4:$5')) : Number.NaN;
}

function folderOf({ store, start }: Omit<Chain, 'files'>): string {
  return `${store}/${stampOf(start)}/`;
}

/** The path of the file with the snapshot of `time`. */
export function pathOf(chain: Omit<Chain, 'files'>, time: number): string {
  return `${folderOf(chain)}${stampOf(time)}${EXTENSION}`;
}

/** The IDs of the stores that have a folder. Like the functions below, it ignores whatever Quorate didn't write. */
export async function storesIn(archive: Archive): Promise<string[]> {
  return (await archive.list('')).folders.filter((name) => STORE_ID.test(name)).sort();
}

/** The store's chains that have any files, oldest first. */
export async function chainsOf(archive: Archive, store: string): Promise<Chain[]> {
  const starts = (await archive.list(`${store}/`)).folders.map(timeIn).filter(Number.isFinite);
  const chains: Chain[] = [];
  for (const start of starts.sort((a, b) => a - b))
    chains.push({ store, start, files: await filesOf(archive, { store, start }) });
  return chains.filter(({ files }) => files.length > 0);
}

export async function filesOf(archive: Archive, chain: Omit<Chain, 'files'>): Promise<ArchivedFile[]> {
  const { files } = await archive.list(folderOf(chain));
  return files
    .filter(({ name }) => name.endsWith(EXTENSION))
    .map(({ name, ...file }) => ({
      path: folderOf(chain) + name,
      time: timeIn(name.slice(0, -EXTENSION.length)),
      ...file,
    }))
    .filter(({ time }) => Number.isFinite(time))
    .sort((a, b) => a.time - b.time);
}

/** A hash of the files' times and sizes. Each header has that of the files before it, so one header reveals a lost or cut file. */
export function fingerprintOf(files: readonly Pick<ArchivedFile, 'time' | 'size'>[]): string {
  const listing = files.map(({ time, size }) => `${time} ${size}\n`).join('');
  return createHash('sha256').update(listing).digest('hex').slice(0, FINGERPRINT_DIGITS);
}

export function hasFullFile({ start, files }: Chain): boolean {
  return files[0]?.time === start;
}

/** The latest file of a chain that has any. */
export function lastOf({ files }: Chain): ArchivedFile {
  return files.at(-1) as ArchivedFile;
}
