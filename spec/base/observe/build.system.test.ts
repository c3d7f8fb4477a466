import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import manifest from '../../../package.json' with { type: 'json' };
import { buildIn, packageVersionOf } from '../../../src/base/observe/build.ts';
import { needing, programs } from '../../needs.ts';

const withGit = needing(programs('git'), test);
const release = `${manifest.version}-dev`;
const UNKNOWN = { release, commit: null, version: release };

/** A new repository with one committed file. */
function checkout(t: ExecutionContext) {
  const root = mkdtempSync(join(tmpdir(), 'quorate-spec-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  const env = { PATH: process.env.PATH };
  const git = (...args: string[]) => execFileSync('git', args, { cwd: root, env, stdio: 'pipe' }).toString();
  git('init');
  writeFileSync(join(root, 'tracked'), '1');
  git('add', 'tracked');
  git('config', 'user.name', 'Test');
  git('config', 'user.email', 'test@example.com');
  git('commit', '--message', 'First');
  return { root, git, commit: git('rev-parse', 'HEAD').slice(0, 12) };
}

withGit('the version of a checkout has its commit, and is marked dirty if a tracked file differs', (t) => {
  const { root, commit } = checkout(t);
  writeFileSync(join(root, 'untracked'), '');
  t.deepEqual(buildIn(root), { release, commit, version: `${release}+${commit}` });
  writeFileSync(join(root, 'tracked'), '22');
  t.is(buildIn(root).version, `${release}+${commit}.dirty`);
});

withGit("a copy of the sources inside another repository doesn't report that repository's commit", (t) => {
  const copy = join(checkout(t).root, 'vendor');
  mkdirSync(copy);
  t.deepEqual(buildIn(copy), UNKNOWN);
});

withGit('the commit is left out if git is not installed', (t) => {
  const { root } = checkout(t);
  const { PATH } = process.env;
  process.env.PATH = root;
  const build = buildIn(root);
  process.env.PATH = PATH;
  t.deepEqual(build, UNKNOWN);
});

withGit('only the clean release commit is named like the release', (t) => {
  const { root, git } = checkout(t);
  const { version } = manifest;
  const next = version.replace(/\d+\.\d+$/, (rest) => `${Number.parseInt(rest, 10) + 1}.0-dev`);
  const name = (tree = root) => packageVersionOf(buildIn(tree)).replace(/\.g[\da-f]{12}/, '.COMMIT');
  const commit = (changelog: string) => {
    writeFileSync(join(root, 'CHANGELOG.md'), changelog);
    git('add', 'CHANGELOG.md');
    git('commit', '--all', '--message', 'Next');
    return name();
  };
  const shallow = (directory: string) => {
    git('clone', '--depth=1', `file://${root}`, directory);
    return name(join(root, directory));
  };
  const released = `## ${version} - 2027-01-01\n`;
  t.is(commit('## Unreleased\n'), `${version}-dev.COMMIT`);
  t.is(commit(released), version);
  git('tag', `v${version}`);
  t.is(shallow('tagged'), version);
  writeFileSync(join(root, 'tracked'), '22');
  t.is(name(), `${next}.COMMIT.dirty`);
  t.is(commit(released), `${next}.COMMIT`);
  t.is(shallow('later'), `${next}.COMMIT`);
  t.is(commit(`## Unreleased\n${released}`), `${next}.COMMIT`);
  rmSync(join(root, '.git'), { recursive: true });
  t.is(name(), next);
});
