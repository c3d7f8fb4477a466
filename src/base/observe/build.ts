/** Identifies the running code. The bundler replaces this module with the value that `BUILD` has at build time. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import manifest from '../../../package.json' with { type: 'json' };

export interface Build {
  /** Such as `1.2.0` for the release commit, and `1.3.0-dev` for anything after it. */
  readonly release: string;
  /** The first 12 digits of the commit, with `.dirty` if tracked files differ from it. Null if it is unknown. */
  readonly commit: string | null;
  /** Both as one semantic version, such as `1.2.0+3f9c2ab41d07`. */
  readonly version: string;
}

const GIT_TIMEOUT_MS = 5_000;

export const BUILD = buildIn(join(import.meta.dirname, '../../..'));

/** Describes the source tree at `root`. It never throws, even if git is missing or `root` is not a checkout. */
export function buildIn(root: string): Build {
  const commit = commitIn(root);
  const release = releaseIn(root, commit !== null && !commit.endsWith('.dirty'));
  return { release, commit, version: commit === null ? release : `${release}+${commit}` };
}

/** The version in file names and npm packages. npm ignores what follows a `+`, so it would confuse development builds. */
export function packageVersionOf({ release, commit }: Build): string {
  return release.endsWith('-dev') && commit !== null ? `${release}.g${commit}` : release;
}

function releaseIn(root: string, isClean: boolean): string {
  const { version } = manifest;
  const changelog = join(root, 'CHANGELOG.md');
  const headings = headingsIn(existsSync(changelog) ? readFileSync(changelog, 'utf8') : '');
  if (!headings.includes(version)) return `${version}-dev`;
  if (isClean && headings[0] === version && isReleaseCommit(root, version)) return version;
  const [major, minor] = version.split('.');
  return `${major}.${Number(minor) + 1}.0-dev`;
}

/** The release commit adds the version's heading to the changelog. In a shallow clone, only the tag can show that. */
function isReleaseCommit(root: string, version: string): boolean {
  const parents = git(root, 'rev-parse', 'HEAD^@')?.match(/\w+/g) ?? [];
  if (parents.length === 0) return Boolean(git(root, 'tag', '--points-at', 'HEAD', `v${version}`));
  return parents.every((parent) => {
    const changelog = git(root, 'show', `${parent}:CHANGELOG.md`);
    return changelog !== null && !headingsIn(changelog).includes(version);
  });
}

function headingsIn(changelog: string): string[] {
  return changelog.match(/(?<=^## )\S+/gm) ?? [];
}

/** The output, or null if git fails. */
function git(cwd: string, ...args: readonly string[]): string | null {
  const { status, stdout } = spawnSync('git', args, { cwd, encoding: 'utf8', timeout: GIT_TIMEOUT_MS });
  return status === 0 ? stdout : null;
}

function commitIn(root: string): string | null {
  // Otherwise git would report the commit of an enclosing repository.
  if (!existsSync(join(root, '.git'))) return null;
  // Unlike `git describe --dirty`, this never locks the index, so it can't make a concurrent `git commit` fail.
  const args = ['--no-optional-locks', 'status', '--porcelain=v2', '--branch', '--untracked-files=no'];
  const stdout = git(root, ...args) ?? '';
  const [, commit] = /^# branch\.oid ([\da-f]{12})/m.exec(stdout) ?? [];
  if (commit === undefined) return null;
  return /^[^#]/m.test(stdout) ? `${commit}.dirty` : commit;
}
