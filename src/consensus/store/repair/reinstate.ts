/** Undoes a false verdict of damage, for `quorate reinstate`. */
import { existsSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import type { StateMachine } from '../../register/machine.ts';
import { damagedDirectoryOf, syncDirectory } from '../directory/directory.ts';
import { MANIFEST_FILE, Manifest } from '../directory/manifest.ts';
import { StoreError } from '../errors.ts';
import { type Checked, checkStore } from './offline.ts';

/**
 * Lets a stopped node start on the data that it has marked as damaged, and moves that data back if it was set aside. Rejects with
 * a StoreError, and changes nothing, unless every record is intact and no other store has taken its place in the cluster.
 */
export async function reinstateStore(machine: StateMachine, path: string): Promise<void> {
  const directory = resolve(path);
  const kept = damagedDirectoryOf(directory);
  const current = existsSync(join(directory, MANIFEST_FILE)) ? await checkStore(machine, directory) : null;
  if (current?.contents?.identification.damage !== undefined) return clearMark(current);
  if (!existsSync(kept)) throw new StoreError(`${directory} is not marked as damaged; nothing was changed`);
  if (current !== null && !isUnusedReplacement(current))
    throw new StoreError(
      `${directory} is in use in place of ${kept}, and a replaced node can never rejoin; nothing was changed`,
    );
  const old = await checkStore(machine, kept);
  const lock = current && lockUnchanged(current);
  try {
    await clearMark(old);
    // A crash must not leave half of a store under the node's name.
    const unused = `${directory}.unused`;
    await rm(unused, { recursive: true, force: true });
    if (lock !== null) await rename(directory, unused);
    await rename(kept, directory);
    await syncDirectory(dirname(directory));
    await rm(unused, { recursive: true, force: true });
  } finally {
    lock?.release();
  }
}

/** Whether this is the new store of a repair, and has never joined a cluster. It then holds nothing. */
function isUnusedReplacement({ contents, damages }: Checked): boolean {
  return damages.length === 0 && contents?.identification.predecessor !== undefined && !contents.membership;
}

/** A supervisor may have started the node since its store was checked. */
function lockUnchanged({ directory, contents }: Checked): Manifest {
  const manifest = new Manifest(directory);
  if (manifest.read()?.incarnation === contents?.identification.incarnation) return manifest;
  manifest.release();
  throw new StoreError(`${directory}: the node has run in the meantime. Stop it first; nothing was changed`);
}

async function clearMark(checked: Checked): Promise<void> {
  const { directory, damages, contents, isOnlyMarked } = checked;
  if (contents === null || (damages.length > 0 && !isOnlyMarked))
    throw new StoreError(`${directory} is damaged, so nothing was changed`, { cause: damages.at(-1) });
  const manifest = lockUnchanged(checked);
  // A write keeps only the mark that its own process has made.
  await manifest.write(contents.identification).finally(() => manifest.release());
}
