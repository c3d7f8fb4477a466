/** Chooses the directory of the data without --data, so that a restart finds it again. */
import { createHash } from 'node:crypto';
import { lstat, mkdir, stat } from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { explain } from '../../observe/explain.ts';
import { syncDirectory } from '../../store/directory.ts';

/**
 * Identifies one extraction of the program: the same at every start, another after a new extraction. It uses
 * the inode and the birth time of `file`. Without a birth time (Linux before 4.11), it uses the device
 * number, which can change with every mount.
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
  /** Null if the directory was removed. */
  readonly cwd: string | null;
}

/** Candidates, the best first. Those that may differ at the next start come last. */
export function places({ folder, key, uid, environment, cwd }: Extraction): string[] {
  const { TMPDIR, HOME } = environment;
  const parents = [folder, '/var/tmp', '/tmp', TMPDIR, HOME, cwd].filter((parent) => parent != null);
  const absolute = new Set(parents.filter(isAbsolute));
  return [...absolute].map((parent) => join(parent, `quorate-${uid}-${key}`));
}

export interface Choice {
  readonly places: readonly string[];
  readonly id: string;
  readonly uid: number;
  /** Rejects if a store cannot work in this directory. */
  readonly attempt: (directory: string) => Promise<void>;
}

/** The first candidate that has data of `id`, otherwise the first where a store works. */
export async function choosePlace({ places, id, uid, attempt }: Choice): Promise<string> {
  for (const place of places) {
    if ((await isOwn(place, uid)) && (await isOwn(join(place, id), uid))) return place;
  }
  const refused: string[] = [];
  for (const place of places) {
    try {
      await prepare(place, uid);
      await attempt(place);
      return place;
    } catch (error) {
      refused.push(`\n  ${place}: ${explain(error)}`);
    }
  }
  throw new Error(
    `no directory works for the data; set QUORATE_DATA to one that does. Tried:${refused.join('')}`,
  );
}

async function prepare(place: string, uid: number): Promise<void> {
  try {
    await mkdir(place, { mode: 0o700 });
    await syncDirectory(dirname(place));
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'EEXIST')) throw error;
    if (!(await isOwn(place, uid))) throw new Error(`expected a directory of user ${uid}`, { cause: error });
  }
}

/** In /tmp, another user may have created a link of this name, or a directory open to others. */
async function isOwn(path: string, uid: number): Promise<boolean> {
  const found = await lstat(path).catch(() => null);
  return found?.isDirectory() === true && found.uid === uid;
}
