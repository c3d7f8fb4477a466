import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { openDatabase } from './database.ts';
import { assertFreeSpace } from './directory.ts';
import { Manifest } from './manifest.ts';

/** Rejects with the reason if the file system of `directory` cannot hold a store. Leaves no files behind. */
export async function checkFileSystem(directory: string): Promise<void> {
  const trial = await mkdtemp(join(directory, 'trial-'));
  try {
    new Manifest(trial).release();
    await assertFreeSpace(trial);
    await openDatabase(join(trial, 'data'), 'process').root.close();
  } finally {
    await rm(trial, { recursive: true, force: true });
  }
}
