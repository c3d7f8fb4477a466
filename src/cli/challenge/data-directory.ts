/** Picks a default data directory that the node will find again after a restart. */
import { createHash } from 'node:crypto';
import { lstat, mkdir, stat } from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { explain } from '../../observe/explain.ts';
import { syncDirectory } from '../../store/directory.ts';

/**
 * Identifies an extracted copy of the program. The key is stable across restarts and changes when the archive is
 * extracted again. It is derived from the inode and creation time of `file`. Linux before 4.11 has no creation time, so
 * there it uses the device number, which can change between mounts.
 */
export async function extractionKey(file: string): Promise<string> {
  const { dev, ino, birthtimeNs } = await stat(file, { bigint: true });
  const identity = birthtimeNs > 0n ? `born ${birthtimeNs}` : `on ${dev}`;
  return createHash('sha256').update(`${ino} ${identity}`).digest('hex').slice(0, 16);
}

export interface Extraction {
  /** The extracted folder. */
  readonly folder: string;
  readonly key: string;
  readonly uid: number;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Null if the working directory was deleted. */
  readonly cwd: string | null;
}

/** In order of preference. Directories that may differ on the next start come last. */
export function candidateDirectories({ folder, key, uid, environment, cwd }: Extraction): string[] {
  const { TMPDIR, HOME } = environment;
  const parents = [folder, '/var/tmp', '/tmp', TMPDIR, HOME, cwd].filter((parent) => parent != null);
  const absolute = new Set(parents.filter(isAbsolute));
  return [...absolute].map((parent) => join(parent, `quorate-${uid}-${key}`));
}

export interface Choice {
  readonly candidates: readonly string[];
  readonly id: string;
  readonly uid: number;
  /** Rejects if a store cannot work in this directory. */
  readonly attempt: (directory: string) => Promise<void>;
}

/** Returns the first candidate that already has data for `id`, or else the first one where a store works. */
export async function chooseDirectory({ candidates, id, uid, attempt }: Choice): Promise<string> {
  for (const directory of candidates) {
    if ((await isOwn(directory, uid)) && (await isOwn(join(directory, id), uid))) return directory;
  }
  const failures: string[] = [];
  for (const directory of candidates) {
    try {
      await prepare(directory, uid);
      await attempt(directory);
      return directory;
    } catch (error) {
      failures.push(`\n  ${directory}: ${explain(error)}`);
    }
  }
  throw new Error(
    `no usable data directory found; set QUORATE_DATA to a writable directory. Tried:${failures.join('')}`,
  );
}

async function prepare(directory: string, uid: number): Promise<void> {
  try {
    await mkdir(directory, { mode: 0o700 });
    await syncDirectory(dirname(directory));
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'EEXIST')) throw error;
    if (!(await isOwn(directory, uid)))
      throw new Error(`expected a directory owned by user ${uid}`, { cause: error });
  }
}

/** In /tmp, another user could have created a symlink or a directory with this name. */
async function isOwn(path: string, uid: number): Promise<boolean> {
  const found = await lstat(path).catch(() => null);
  return found?.isDirectory() === true && found.uid === uid;
}
