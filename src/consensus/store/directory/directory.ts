/** File system helpers for the data directory: permissions, free space and fsync. */
import { randomBytes } from 'node:crypto';
import { constants, existsSync, unlinkSync, writeFileSync } from 'node:fs';
import { access, mkdir, open, readdir, rename, rm, stat, statfs } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { FullDiskError, isOutOfSpace, StoreError } from '../errors.ts';

/** What a new store needs, with some margin. */
const MIN_FREE_BYTES = 16_777_216;
const MIN_FREE_INODES = 8;
/** ext4 counts up to this many blocks as free that not even root can use (`reserved_clusters` in ext4's admin guide). */
const UNUSABLE_BLOCKS = 4_096;
const TRIAL_BYTES = 1_048_576;

export async function prepareDirectory(path: string): Promise<string> {
  const directory = resolve(path);
  try {
    const created = await mkdir(directory, { recursive: true, mode: 0o700 });
    await access(directory, constants.R_OK | constants.W_OK | constants.X_OK);
    if (created !== undefined) await syncAncestors(directory, dirname(created));
  } catch (cause) {
    if (isOutOfSpace(cause)) throw fullDisk(directory, cause);
    throw new StoreError(`${directory}: expected a directory that this user can read and write`, { cause });
  }
  return directory;
}

export async function syncDirectory(directory: string): Promise<void> {
  const handle = await open(directory, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

export const DAMAGED_SUFFIX = '.damaged';

/** Where a repair keeps the damaged store of `directory`. */
export function damagedDirectoryOf(directory: string): string {
  return `${resolve(directory)}${DAMAGED_SUFFIX}`;
}

/** Renames a closed store's directory to `DIRECTORY.removed`, replacing any earlier archive. */
export async function archiveDirectory(path: string): Promise<void> {
  const directory = resolve(path);
  const archive = `${directory}.removed`;
  await rm(archive, { recursive: true, force: true });
  await rename(directory, archive);
  await syncDirectory(dirname(directory));
}

/** A new directory is durable only after its parent is fsynced. */
async function syncAncestors(directory: string, highest: string): Promise<void> {
  for (let at = directory; at !== highest; at = dirname(at)) await syncDirectory(dirname(at));
}

/** The free space available to this process, in bytes. Null if the file system doesn't report it. */
export async function freeBytes(directory: string): Promise<number | null> {
  // Blocks are counted in `frsize`, which older versions of Node.js lack. On virtiofs, `bsize` is 256 times that (nodejs/node#62277).
  const { blocks, bavail, bfree, bsize, frsize } = await statfs(directory);
  const usable = process.geteuid?.() === 0 ? Math.max(bavail, bfree - UNUSABLE_BLOCKS) : bavail;
  return blocks === 0 ? null : usable * (frsize || bsize);
}

/** The disk space that the directory's files use, in bytes. Like `du`, it doesn't count the holes in sparse files. */
export async function usedBytes(directory: string): Promise<number> {
  const files = await Promise.all((await readdir(directory)).map((name) => stat(join(directory, name))));
  return files.reduce((sum, { blocks }) => sum + 512 * blocks, 0);
}

/** Rejects with a FullDiskError if the disk is full. `cause` is an earlier failure that a full disk would explain. */
export async function assertFreeSpace(directory: string, cause?: unknown): Promise<void> {
  const { files, ffree } = await statfs(directory);
  const free = await freeBytes(directory);
  const diskFull = (expected: string, found: number) =>
    new FullDiskError(`${directory}: the disk is full: expected at least ${expected}, found ${found}`, {
      cause,
    });
  // Some file systems don't track blocks or inodes, and report a total of 0.
  if (free !== null && free < MIN_FREE_BYTES) throw diskFull(`${MIN_FREE_BYTES} bytes of free space`, free);
  if (files > 0 && ffree < MIN_FREE_INODES) throw diskFull(`${MIN_FREE_INODES} free inodes`, ffree);
  if (isOutOfSpace(cause) || (cause !== undefined && lackOfSpace(directory) !== null))
    throw fullDisk(directory, cause);
}

/** The error of a trial write if it runs out of space, and otherwise null. Unlike statfs, this detects quotas. */
export function lackOfSpace(directory: string): Error | null {
  const trial = join(directory, 'trial');
  try {
    // Some file systems need no space for zeros.
    writeFileSync(trial, randomBytes(TRIAL_BYTES));
    return null;
  } catch (error) {
    return isOutOfSpace(error) ? (error as Error) : null;
  } finally {
    if (existsSync(trial)) unlinkSync(trial);
  }
}

function fullDisk(directory: string, cause: unknown): FullDiskError {
  return new FullDiskError(`${directory}: the disk is full`, { cause });
}
