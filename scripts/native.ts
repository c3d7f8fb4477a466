/** Helpers for shipping native binaries to other machines. */
import { execFile } from 'node:child_process';
import { copyFile, mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { explain } from '../src/base/observe/explain.ts';
import { cached } from './cache.ts';

const execute = promisify(execFile);

/** The x86-64 Linux ABI fixes this path for all distributions. */
const LOADER = '/lib64/ld-linux-x86-64.so.2';

/**
 * From 2.34 on, glibc starts threads with a system call that old versions of Docker forbid (nodejs/node#48444). 2.28 is the
 * oldest that Node.js supports. A distribution's GCC libraries need its own glibc, so those come from conda-forge too.
 */
const PACKAGES = ['sysroot_linux-64=2.28', 'libstdcxx=16.2.0', 'libgcc=16.2.0'];

/** Before 2.34, glibc loads these on demand to resolve names. */
const RESOLVERS = ['libnss_files.so.2', 'libnss_dns.so.2', 'libresolv.so.2'];

/**
 * The dynamic loader and all shared libraries that `binaries` need, by file name. They come from conda-forge if micromamba can
 * install them, and otherwise from this machine. `versions` identifies the binaries in the cache.
 */
export async function librariesOf(
  binaries: readonly string[],
  versions: readonly string[],
): Promise<Map<string, Buffer>> {
  const files = await cached([...PACKAGES, ...versions], (target) => install(binaries, target)).then(
    async (directory) => (await readdir(directory)).map((name) => join(directory, name)),
    (error: NodeJS.ErrnoException) => {
      if (error.syscall !== 'spawn micromamba') console.warn(explain(error));
      return neededBy(binaries, LOADER, '');
    },
  );
  const read = async (file: string) => [basename(file), await readFile(file)] as const;
  const libraries = await Promise.all(files.map(read));
  return new Map(libraries.sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Copies conda-forge's builds of what `binaries` need into `target`. */
async function install(binaries: readonly string[], target: string): Promise<void> {
  const temporary = await mkdtemp(join(tmpdir(), 'quorate-glibc-'));
  try {
    const prefix = join(temporary, 'env');
    const options = ['--yes', '--quiet', '--no-deps', '--override-channels', '--channel', 'conda-forge'];
    await execute('micromamba', ['create', '--prefix', prefix, ...options, ...PACKAGES]);
    const sysroot = join(prefix, 'x86_64-conda-linux-gnu/sysroot');
    for (const file of await neededBy(binaries, join(sysroot, LOADER), `${sysroot}/lib64:${prefix}/lib`))
      await copyFile(file, join(target, basename(file)));
  } finally {
    await rm(temporary, { recursive: true, force: true });
  }
}

async function neededBy(binaries: readonly string[], loader: string, path: string): Promise<string[]> {
  const files = (await Promise.all(binaries.map((binary) => list(loader, path, binary)))).flat();
  const libc = files.find((file) => basename(file) === 'libc.so.6') ?? '';
  if (!isRecentGlibc(glibcVersion(await readFile(libc))))
    files.push(...RESOLVERS.map((name) => join(dirname(libc), name)));
  return [...new Set(files)];
}

async function list(loader: string, path: string, binary: string): Promise<string[]> {
  // Use an empty environment, so that LD_PRELOAD cannot add libraries.
  const options = ['--library-path', path, '--list', binary];
  const { stdout } = await execute(loader, options, { env: {} }).catch((cause: unknown) => {
    const needs = 'micromamba, or Linux x64 with glibc 2.34 or newer and libatomic, is required';
    throw new Error(`cannot list the shared libraries of ${binary}: ${needs}`, { cause });
  });
  return [...stdout.matchAll(/(\/\S+) \(0x/g)].map(([, file = '']) => file);
}

/** Reads the version, such as 2.28, from the content of libc.so.6. */
export function glibcVersion(libc: Buffer): string {
  const [, version] = /release version (\d+\.\d+)/.exec(libc.toString('latin1')) ?? [];
  if (version === undefined) throw new Error('libc.so.6 does not state its version');
  return version;
}

/** Whether this version of glibc is 2.34 or later. See PACKAGES. */
export function isRecentGlibc(version: string): boolean {
  return version.localeCompare('2.34', 'en', { numeric: true }) >= 0;
}

/** Strips a 64-bit ELF binary by cutting off everything after its last segment, which is mostly the symbol table. */
export function stripped(binary: Buffer): Buffer {
  const segments = Number(binary.readBigUInt64LE(0x20));
  const size = binary.readUInt16LE(0x36);
  const ends = Array.from({ length: binary.readUInt16LE(0x38) }, (_, index) => {
    const at = segments + index * size;
    return Number(binary.readBigUInt64LE(at + 0x08) + binary.readBigUInt64LE(at + 0x20));
  });
  const kept = Buffer.from(binary.subarray(0, Math.max(...ends)));
  // The section headers are gone too, so clear e_shoff, e_shnum and e_shstrndx.
  kept.writeBigUInt64LE(0n, 0x28);
  kept.fill(0, 0x3c, 0x40);
  return kept;
}
