/** Keeps what the builds of the archives download, so that only the first one needs a registry. */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';

const CACHE = join(import.meta.dirname, '../node_modules/.cache/quorate-runtime');

/**
 * Returns the directory for `key`, which must name everything that determines its content. If there is none yet, `fill` writes it.
 * It appears only once it is complete, so concurrent and interrupted builds are safe.
 */
export async function cached(
  key: readonly string[],
  fill: (directory: string) => Promise<void>,
): Promise<string> {
  const directory = join(CACHE, createHash('sha256').update(key.join('\0')).digest('hex').slice(0, 16));
  if (existsSync(directory)) return directory;
  await mkdir(CACHE, { recursive: true });
  const draft = await mkdtemp(`${directory}-`);
  try {
    await fill(draft);
    await rename(draft, directory).catch((error: unknown) => {
      if (!existsSync(directory)) throw error;
    });
  } finally {
    await rm(draft, { recursive: true, force: true });
  }
  return directory;
}
