/**
 * Software bills of materials in CycloneDX 1.6 (https://cyclonedx.org/docs/1.6/json/). They are derived from the files
 * that were bundled, because package.json lists runtime and test dependencies together, and omits native code. They have
 * no timestamp or serial number, which keeps the build reproducible.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import manifest from '../package.json' with { type: 'json' };
import { BUILD } from '../src/base/observe/build.ts';

export const SBOM_FILE = 'sbom.cdx.json';

export interface Component {
  readonly type: 'application' | 'library' | 'platform';
  readonly name: string;
  readonly version?: string;
  readonly purl?: string;
  /** `optional` if npm installs it on some platforms. */
  readonly scope?: 'optional';
  readonly licenses?: readonly [{ readonly expression: string }];
  readonly hashes?: readonly { readonly alg: 'SHA-256'; readonly content: string }[];
  /** The software that is compiled into this component. */
  readonly components?: readonly Component[];
}

/** The other software that a package contains, by package name. `directory` is where the package is installed. */
const COMPILED_IN: Readonly<Record<string, (directory: string) => Component[]>> = {
  koa: (directory) =>
    globSync('*', { cwd: join(directory, 'lib/node_modules') })
      .sort()
      .map((name) => library(name, 'MIT')),
  lmdb: (directory) => [
    library('LMDB', 'OLDAP-2.8', versionIn(directory, 'lmdb/libraries/liblmdb/lmdb.h', 'MDB')),
    library('LZ4', 'BSD-2-Clause', versionIn(directory, 'lz4/lib/lz4.h', 'LZ4')),
  ],
  // The package doesn't record which toolchain built its WebAssembly module.
  'wasmoon-lua5.1': () => [
    library('Lua', 'MIT', '5.1.5'),
    library('musl', 'MIT'),
    library('Emscripten', 'MIT'),
  ],
};

/** Formats an SBOM of Quorate. A component replaces an earlier one with the same name and version. */
export function sbomOf(components: readonly Component[]): string {
  const unique = new Map(components.map((one) => [`${one.name} ${one.version}`, one]));
  const sbom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: {
      component: { ...library(manifest.name, manifest.license, BUILD.version), type: 'application' },
    },
    components: [...unique.keys()].sort().map((key) => unique.get(key)),
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}

export function componentsIn(sbom: string): Component[] {
  return JSON.parse(sbom).components;
}

/** Describes the npm package that is installed in `directory`. */
export function installedPackage(directory: string): Component {
  const { name, version, license } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const components = COMPILED_IN[name]?.(directory);
  return {
    ...npmPackage(name, version),
    ...(typeof license === 'string' && { licenses: [{ expression: license }] }),
    ...(components !== undefined && { components }),
  };
}

/** What the npm package has besides the bundle: the binaries that npm installs with it. */
export function optionalPackages(): Component[] {
  return Object.entries(manifest.optionalDependencies).map(
    ([name, version]): Component => ({ ...npmPackage(name, version), scope: 'optional' }),
  );
}

/** Describes the Node.js whose npm package is in `directory`. */
function nodeRuntime(directory: string): Component {
  const script = 'JSON.stringify(process.versions)';
  const output = execFileSync(join(directory, 'bin/node'), ['--print', script], { env: {} });
  const versions: Record<string, string> = JSON.parse(output.toString());
  // `modules` and `napi` are ABI numbers. A library that was left out of the build has an empty version.
  const components = Object.entries(versions)
    .filter(([name, version]) => !['node', 'modules', 'napi'].includes(name) && version !== '')
    .map(([name, version]): Component => ({ type: 'library', name, version }));
  const installed = installedPackage(directory);
  return { ...installed, type: 'platform', name: 'Node.js', components };
}

/** What an archive has besides the bundle: the Node.js in `runtime`, and these shared libraries, by file name. `glibc` is a version. */
export function archiveRuntime(
  runtime: string,
  libraries: ReadonlyMap<string, Buffer>,
  glibc: string,
): Component[] {
  const all = [...libraries].map(sharedLibrary);
  return [
    nodeRuntime(runtime),
    { ...library('glibc', 'LGPL-2.1-or-later', glibc), components: all.filter(({ name }) => isGlibc(name)) },
    ...all.filter(({ name }) => !isGlibc(name)),
  ];
}

/** The other shared libraries belong to GCC. */
export function isGlibc(name: string): boolean {
  return /^(ld-linux.*|lib(c|m|dl|pthread|rt|resolv|nss_\w+))\.so/.test(name);
}

function sharedLibrary([name, bytes]: readonly [string, Buffer]): Component {
  const license = isGlibc(name) ? 'LGPL-2.1-or-later' : 'GPL-3.0-or-later WITH GCC-exception-3.1';
  const content = createHash('sha256').update(bytes).digest('hex');
  return { ...library(name, license), hashes: [{ alg: 'SHA-256', content }] };
}

function npmPackage(name: string, version: string): Component {
  return { type: 'library', name, version, purl: `pkg:npm/${name.replace('@', '%40')}@${version}` };
}

function library(name: string, license: string, version?: string): Component {
  return {
    type: 'library',
    name,
    ...(version !== undefined && { version }),
    licenses: [{ expression: license }],
  };
}

/** Reads a version from the macros in a C header that the package in `directory` vendors. */
function versionIn(directory: string, header: string, prefix: string): string {
  const text = readFileSync(join(directory, 'dependencies', header), 'utf8');
  const macro = new RegExp(`^#define ${prefix}_VERSION_(?:MAJOR|MINOR|PATCH|RELEASE)\\s+(\\d+)`, 'gm');
  const parts = [...text.matchAll(macro)].map(([, part]) => part);
  if (parts.length !== 3) throw new Error(`${header} does not define a version`);
  return parts.join('.');
}
