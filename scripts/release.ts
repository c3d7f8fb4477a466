/**
 * `npm run release`: builds dist/release with the npm packages of Quorate and its client, the Linux x64 archive,
 * SBOMs and checksums. Other systems build only the packages. The build is reproducible on the same machine.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { buildArchive, CAN_BUILD_ARCHIVE, type Entry, skeleton } from './archive.ts';
import { PACKAGE_VERSION, pack } from './pack.ts';
import { componentsIn, optionalPackages, SBOM_FILE, sbomOf } from './sbom.ts';

const root = fileURLToPath(new URL('..', import.meta.url));
const client = join(root, 'clients/js');
const target = join(root, 'dist/release');
const folder = `quorate-${PACKAGE_VERSION}-linux-x64`;

const README = `Quorate ${PACKAGE_VERSION}: a replicated database of exact counters, and on them limits, plans and credits.
This directory runs as is on x86-64 Linux, because it includes its own Node.js and C library.

    bin/quorate cluster --demo   start three nodes on this machine, with sample customers
    bin/quorate start 1          start one node, with its data in quorate-data/1
    bin/quorate --help

You can symlink bin/quorate into a directory on your PATH. To run a node under systemd, see quorate.service.
The pages on deploying, backing up and repairing a cluster are in docs/operate/.
The licenses of all included software are in licenses/, and ${SBOM_FILE} lists its versions.
`;

function npm(directory: string, ...args: readonly string[]): void {
  execFileSync('npm', args, { cwd: directory, stdio: ['ignore', 'ignore', 'inherit'] });
}

/** The release archive reuses the challenge's skeleton, with the launcher renamed. */
async function files(): Promise<Entry[]> {
  const shared = (await skeleton()).filter(
    ({ path }) => basename(path) !== 'README' || path.startsWith('licenses/'),
  );
  // Errors and logs point to these pages, which an operator may need in an outage.
  const pages = (await readdir(join(root, 'docs/operate'))).sort().map((name) => `docs/operate/${name}`);
  return [
    ...shared.map((entry) => ({ ...entry, path: entry.path.replace('challenge-executable', 'quorate') })),
    { path: 'README', content: README },
    { path: 'quorate.service', content: await readFile(join(root, 'deploy/quorate.service')) },
    ...(await Promise.all(pages.map(async (path) => ({ path, content: await readFile(join(root, path)) })))),
  ];
}

// npm packs files with their current modes.
process.umask(0o022);
// Keep files from earlier builds out of the release.
for (const directory of ['dist', 'clients/js/dist'])
  await rm(join(root, directory), { recursive: true, force: true });
await mkdir(target, { recursive: true });
npm(root, 'run', 'build');
// Run it explicitly, because `pack` leaves out the package's scripts.
npm(client, 'run', 'prepack');
for (const directory of [root, client]) pack(directory, target);
const bundled = componentsIn(await readFile(join(root, 'dist', SBOM_FILE), 'utf8'));
await writeFile(
  join(target, `quorate-${PACKAGE_VERSION}.cdx.json`),
  sbomOf([...bundled, ...optionalPackages()]),
);
if (CAN_BUILD_ARCHIVE) {
  const contents = { folder, input: 'src/app/main.ts', files: await files() };
  const sbom = await buildArchive(join(target, `${folder}.tar.gz`), contents);
  await writeFile(join(target, `${folder}.cdx.json`), sbom);
} else console.log('Skipped the self-contained archive, which can only be built on Linux x64.');

const sums = (await readdir(target)).sort().map(async (name) => {
  const hash = createHash('sha256').update(await readFile(join(target, name)));
  return `${hash.digest('hex')}  ${name}\n`;
});
const text = (await Promise.all(sums)).join('');
await writeFile(join(target, 'SHA256SUMS'), text);
console.log(`dist/release:\n${text}`);
