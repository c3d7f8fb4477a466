/** Packs the npm packages under the version of this build. */
import { execFileSync } from 'node:child_process';
import { cpSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { BUILD, packageVersionOf } from '../src/base/observe/build.ts';

export const PACKAGE_VERSION = packageVersionOf(BUILD);

const root = join(import.meta.dirname, '..');

/** npm rejects a package with provenance unless it names the repository whose workflow built it. */
function repositoryOf(source: string): object | undefined {
  const { GITHUB_SERVER_URL: server, GITHUB_REPOSITORY: name } = process.env;
  if (!server || !name) return undefined;
  return { type: 'git', url: `git+${server}/${name}.git`, directory: relative(root, source) || undefined };
}

/** Packs the built package in `source`. Returns the tarball's path in `target`. */
export function pack(source: string, target: string): string {
  const { scripts, devDependencies, overrides, allowScripts, ...manifest } = JSON.parse(
    readFileSync(join(source, 'package.json'), 'utf8'),
  );
  // npm takes the version from package.json, and editing that would make the checkout dirty.
  const copy = mkdtempSync(join(tmpdir(), 'quorate-pack-'));
  try {
    const files = [...manifest.files, 'README.md', 'LICENSE'];
    for (const path of globSync(files, { cwd: source }))
      cpSync(join(source, path), join(copy, path), { recursive: true, dereference: true });
    const stamped = { ...manifest, version: PACKAGE_VERSION, repository: repositoryOf(source) };
    const text = JSON.stringify(stamped, null, 2);
    writeFileSync(join(copy, 'package.json'), `${text}\n`);
    execFileSync('npm', ['pack', '--loglevel=error', '--pack-destination', target], { cwd: copy });
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
  return join(target, `${manifest.name}-${PACKAGE_VERSION}.tgz`);
}

// `npm run pack:client` packs into the directory in which npm was started.
if (import.meta.main) console.log(pack(join(root, 'clients/js'), process.env.INIT_CWD ?? process.cwd()));
