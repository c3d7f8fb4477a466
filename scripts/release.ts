/**
 * `npm run release`: makes dist/release with all that users install: the npm packages of Quorate and its client, the
 * archive for Linux x64, and their checksums. Twice from the same sources, on the same machine, they are the same bytes.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import manifest from '../package.json' with { type: 'json' };
import { buildArchive, type Entry, skeleton } from './archive.ts';

const root = fileURLToPath(new URL('..', import.meta.url));
const client = join(root, 'client');
const target = join(root, 'dist/release');
const folder = `quorate-${manifest.version}-linux-x64`;

const README = `Quorate ${manifest.version}: a replicated database of counters. This folder runs as it is on Linux on x86-64: it brings its own
Node.js and C library.

    bin/quorate cluster      three nodes on this machine, to try things out
    bin/quorate start 1      one node; its data are in quorate-data/1
    bin/quorate --help

bin/quorate may be linked from a directory in PATH. quorate.service runs a node under systemd, and says how.
The licences of all that is in here are in licences/.
`;

const BACKUP_FILES = ['docs/backup.md', 'deploy/quorate-backup.service', 'deploy/quorate-backup.timer'];

function npm(directory: string, ...args: readonly string[]): void {
  execFileSync('npm', args, { cwd: directory, stdio: ['ignore', 'ignore', 'inherit'] });
}

/** What the archive has in common with that of the challenge has other names here. */
async function files(): Promise<Entry[]> {
  const shared = (await skeleton()).filter(({ path }) => path !== 'README');
  return [
    ...shared.map((entry) => ({ ...entry, path: entry.path.replace('challenge-executable', 'quorate') })),
    { path: 'README', content: README },
    { path: 'quorate.service', content: await readFile(join(root, 'deploy/quorate.service')) },
    // Errors about a lost majority point to the first of these.
    ...(await Promise.all(
      BACKUP_FILES.map(async (path) => ({ path, content: await readFile(join(root, path)) })),
    )),
  ];
}

// npm packs files with the modes that they have.
process.umask(0o022);
// Nothing of an earlier build may come along.
for (const directory of ['dist', 'client/dist'])
  await rm(join(root, directory), { recursive: true, force: true });
await mkdir(target, { recursive: true });
npm(root, 'run', 'build');
// By its name, since .npmrc keeps npm from running it by itself.
npm(client, 'run', 'prepack');
for (const directory of [root, client]) npm(directory, 'pack', '--pack-destination', target);
await buildArchive(join(target, `${folder}.tar.gz`), { folder, input: 'src/main.ts', files: await files() });

const sums = (await readdir(target)).sort().map(async (name) => {
  const hash = createHash('sha256').update(await readFile(join(target, name)));
  return `${hash.digest('hex')}  ${name}\n`;
});
const text = (await Promise.all(sums)).join('');
await writeFile(join(target, 'SHA256SUMS'), text);
console.log(`dist/release:\n${text}`);
