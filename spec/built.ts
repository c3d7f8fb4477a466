/**
 * The programs that the tests run. `npm run unit` builds them once for all tests, which pays: a node of the bundle
 * starts with two thirds of the CPU. A test file that is run by itself takes the sources, and builds what it needs.
 */
import { execFile, execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const root = fileURLToPath(new URL('..', import.meta.url));
const dist = join(root, 'dist');
const isBuilt = process.env.QUORATE_IS_BUILT === 'true';

export const SOURCE_LAUNCHER = join(root, 'src/quorate.mjs');
/** The program `quorate`. */
export const LAUNCHER = isBuilt ? join(dist, 'quorate.mjs') : SOURCE_LAUNCHER;

/** The directory of the bundle. */
export function bundle(): string {
  if (!isBuilt) execFileSync('npm', ['run', 'build'], { cwd: root });
  return dist;
}

/** The artifact of the challenge is built on Linux x64 only. */
export const hasArtifact = process.platform === 'linux' && process.arch === 'x64';

/** The path of the archive. */
export async function artifact(): Promise<string> {
  const archive = join(dist, 'challenge.tar.gz');
  if (!isBuilt) await (await import('../scripts/challenge.ts')).buildChallenge(archive);
  return archive;
}

if (import.meta.main) {
  await Promise.all([promisify(execFile)('npm', ['run', 'build'], { cwd: root }), hasArtifact && artifact()]);
}
