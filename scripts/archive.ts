/**
 * Builds a self-contained archive for Linux x64: the bundled program, LMDB's addon, Node.js, and a C
 * library. The build is reproducible on the same machine.
 */
import { randomUUID } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { packTar } from 'modern-tar';
import { type OutputAsset, type Plugin, type RollupOptions, rollup } from 'rollup';
import manifest from '../package.json' with { type: 'json' };
import { STAMP_DIRECTORY } from '../src/app/cli/challenge/data-directory.ts';
import { glibcVersion, isRecentGlibc, librariesOf, stripped } from './native.ts';
import { fetchRuntime, RUNTIME } from './runtime.ts';
import { archiveRuntime, type Component, componentsIn, isGlibc, SBOM_FILE, sbomOf } from './sbom.ts';

export interface Entry {
  /** Relative to the archive's top-level directory. */
  readonly path: string;
  readonly content: Uint8Array | string;
  readonly executable?: boolean;
}

export interface ArchiveOptions {
  /** The name of the archive's top-level directory. */
  readonly folder: string;
  /** The entry point, relative to the repository root. */
  readonly input: string;
  /** Files to include besides the program; see `skeleton`. */
  readonly files: readonly Entry[];
  /** These run before the plugins of rollup.config.mjs. */
  readonly plugins?: Plugin[];
}

/** Some of an archive's files, and the third-party software in them. */
interface Part {
  readonly entries: readonly Entry[];
  readonly components: readonly Component[];
}

const root = fileURLToPath(new URL('..', import.meta.url));
const SKELETON = join(root, 'challenge-skel/challenge');
/** A fixed modification time keeps the archive reproducible. */
const MTIME = new Date('2026-01-01T00:00:00Z');

/** The build runs the archive's Node.js and its loader, to learn what they contain and need. */
export const CAN_BUILD_ARCHIVE = process.platform === 'linux' && process.arch === 'x64';

/** Writes `target` atomically, so concurrent builds are safe. Returns the SBOM that the archive includes. */
export async function buildArchive(
  target: string,
  { folder, input, files, plugins = [] }: ArchiveOptions,
): Promise<string> {
  if (!CAN_BUILD_ARCHIVE) {
    throw new Error(`the archive can only be built on Linux x64, not on ${process.platform} ${process.arch}`);
  }
  const parts = await Promise.all([program(input, plugins), native()]);
  const sbom = sbomOf(parts.flatMap(({ components }) => components));
  const entries = [
    ...withRequirements(files, parts[1].glibc),
    ...parts.flatMap((part) => part.entries),
    { path: SBOM_FILE, content: sbom },
  ];
  const archive = gzipSync(await pack(folder, entries));
  await mkdir(dirname(target), { recursive: true });
  const draft = `${target}.${randomUUID()}`;
  try {
    await writeFile(draft, archive);
    await rename(draft, target);
  } finally {
    await rm(draft, { force: true });
  }
  return sbom;
}

/** The launcher script, the GNU licenses and a README. */
export async function skeleton(): Promise<Entry[]> {
  const found = await readdir(SKELETON, { recursive: true, withFileTypes: true });
  const files = found.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
  return Promise.all(
    files.map(async (file) => ({
      path: relative(SKELETON, file),
      content: await readFile(file),
      executable: ((await stat(file)).mode & 0o100) !== 0,
    })),
  );
}

/**
 * Bundles the program and its licenses as `npm run build` does, but as CommonJS. That starts with less CPU, because
 * importing node:http from an ES module loads Node's fetch implementation.
 */
async function program(input: string, plugins: Plugin[]): Promise<Part> {
  const { default: config }: { default: RollupOptions } = await import(join(root, 'rollup.config.mjs'));
  const build = await rollup({ ...config, input: join(root, input), plugins: [plugins, config.plugins] });
  const { output } = await build.generate({
    entryFileNames: 'quorate.cjs',
    // Each dynamic import is a separate file, so that a node compiles only what it uses.
    chunkFileNames: '[name].cjs',
    dynamicImportInCjs: false,
    format: 'cjs',
    assetFileNames: 'assets/[name][extname]',
  });
  const entries: Entry[] = [{ path: 'licenses/quorate', content: await readFile(join(root, 'LICENSE')) }];
  const components: Component[] = [];
  for (const part of output) {
    const content = part.type === 'chunk' ? part.code : asset(part);
    const path = part.fileName === 'licenses.txt' ? 'licenses/packages' : `lib/${part.fileName}`;
    if (part.fileName === SBOM_FILE) components.push(...componentsIn(content.toString()));
    else entries.push({ path, content });
  }
  return { entries, components };
}

function asset({ fileName, source }: OutputAsset): Uint8Array | string {
  return fileName === 'lmdb.node' ? stripped(Buffer.from(source)) : source;
}

async function native(): Promise<Part & { readonly glibc: string }> {
  const runtime = await fetchRuntime();
  const binary = join(runtime, 'bin/node');
  const addon = fileURLToPath(import.meta.resolve('@lmdb/lmdb-linux-x64/node.napi.glibc.node'));
  const libraries = await librariesOf([binary, addon], [RUNTIME.version, manifest.devDependencies.lmdb]);
  // conda-forge's GCC libraries have over 20 MB of debug information.
  for (const [name, content] of libraries) if (!isGlibc(name)) libraries.set(name, stripped(content));
  const glibc = glibcVersion(libraries.get('libc.so.6') as Buffer);
  const entries = [
    { path: 'lib/node', content: stripped(await readFile(binary)), executable: true },
    { path: 'licenses/node', content: await readFile(join(runtime, 'LICENSE')) },
    ...[...libraries].map(([name, content]) => ({
      path: `lib/${name}`,
      content,
      executable: name.startsWith('ld-'),
    })),
  ];
  return { entries, components: archiveRuntime(runtime, libraries, glibc), glibc };
}

/** Adds what a recent glibc needs to the README, and warns of it. */
function withRequirements(files: readonly Entry[], glibc: string): readonly Entry[] {
  if (!isRecentGlibc(glibc)) return files;
  const needs = `This archive bundles glibc ${glibc}, so in a container it needs Docker 20.10.10 or later, or another recent runtime.
For older ones, build it with micromamba in PATH, which provides glibc 2.28.`;
  console.warn(needs);
  return files.map((file) =>
    file.path === 'README' ? { ...file, content: `${file.content}\n${needs}\n` } : file,
  );
}

async function pack(folder: string, entries: readonly Entry[]): Promise<Uint8Array> {
  const sorted = entries
    .map((entry) => ({ ...entry, path: join(folder, entry.path) }))
    .sort((a, b) => (a.path < b.path ? -1 : 1));
  const owner = { uid: 0, gid: 0, mtime: MTIME };
  const directories = new Set(sorted.flatMap(({ path }) => ancestors(path)));
  directories.delete(join(folder, STAMP_DIRECTORY));
  return packTar([
    ...[...directories].map((name) => ({
      header: { ...owner, name: `${name}/`, type: 'directory' as const, size: 0, mode: 0o755 },
    })),
    ...sorted.map(({ path, content, executable = false }) => ({
      header: { ...owner, name: path, size: Buffer.byteLength(content), mode: executable ? 0o755 : 0o644 },
      body: content,
    })),
  ]);
}

/** The ancestor directories of `path`, outermost first. */
function ancestors(path: string): string[] {
  const above = dirname(path);
  return above === '.' ? [] : [...ancestors(above), above];
}
