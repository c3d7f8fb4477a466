/**
 * The entry point of the challenge executable. It receives only an ID and picks its own data directory. The bundle
 * places this file in the `lib` directory of the extracted archive.
 */
import { access, constants } from 'node:fs/promises';
import { enableCompileCache } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import {
  candidateDirectories,
  chooseDirectory,
  type DirectoryChoice,
  extractionKeys,
} from './data-directory.ts';

/** No ID starts with a dot. */
const CACHE_DIRECTORY = '.compile-cache';

async function findDirectory(id: string, attempt: DirectoryChoice['attempt']): Promise<string> {
  const uid = process.getuid?.() ?? 0;
  const file = fileURLToPath(import.meta.url);
  const folder = dirname(dirname(file));
  const candidates = candidateDirectories({
    folder,
    ...(await extractionKeys(folder, file)),
    uid,
    environment: process.env,
    cwd: workingDirectory(),
  });
  return chooseDirectory({ candidates, id, uid, attempt });
}

function workingDirectory(): string | null {
  try {
    return process.cwd();
  } catch {
    return null;
  }
}

/**
 * The cache holds code, so it goes where the data would: in a directory that only this user can write to. Instances share it,
 * because Node.js replaces each file atomically, and ignores one that is damaged.
 */
async function cacheCompiledCode(): Promise<void> {
  const isWritable = (directory: string) => access(directory, constants.W_OK);
  // Worker threads use the cache only through this variable.
  process.env.NODE_COMPILE_CACHE ??= join(await findDirectory(CACHE_DIRECTORY, isWritable), CACHE_DIRECTORY);
  enableCompileCache();
}

void cacheCompiledCode()
  // Without a cache, the node only starts more slowly.
  .catch(() => {})
  .then(() => import('./program.ts'))
  .then(({ runChallenge }) => runChallenge(findDirectory));
