/**
 * The builds that the tests run. `npm run test:built` builds once for all test files, because a bundled node starts with
 * a third less CPU. Other runs use the sources, and build only what a test needs.
 */
import { execFile, execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const root = fileURLToPath(new URL('..', import.meta.url));
const dist = join(root, 'dist');
const isBuilt = process.env.QUORATE_IS_BUILT === 'true';

export const SOURCE_LAUNCHER = join(root, 'src/quorate.mjs');
/** The entry point of `quorate`. */
export const LAUNCHER = isBuilt ? join(dist, 'quorate.mjs') : SOURCE_LAUNCHER;

/** Returns the directory of the bundle, building it if necessary. */
export function bundle(): string {
  if (!isBuilt) execFileSync('npm', ['run', 'build'], { cwd: root });
  return dist;
}

/** The challenge tarball can only be built on Linux x64. */
export const hasArtifact = process.platform === 'linux' && process.arch === 'x64';

/** Returns the path of the challenge tarball, building it if necessary. */
export async function artifact(): Promise<string> {
  const archive = join(dist, 'challenge.tar.gz');
  if (!isBuilt) await (await import('../scripts/challenge.ts')).buildChallenge(archive);
  return archive;
}

if (import.meta.main) {
  await Promise.all([promisify(execFile)('npm', ['run', 'build'], { cwd: root }), hasArtifact && artifact()]);
}
