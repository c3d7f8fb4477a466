// Completes package-lock.json after a dependency change:
//
//     npm install --save-exact some-package
//     node scripts/complete-lock.mjs
//     npm ci
//
// Rollup, Biome and msgpackr-extract declare one optional package per platform. A registry mirror may lack some of
// them. `npm install` then silently omits those from the lock file, and `npm ci` rejects it ("Missing: … from lock
// file"). This script adds a stub for each, with the version and the platform from its name, so that npm skips it on
// other platforms. It also removes download URLs, which may point to a mirror. npm then uses its configured registry,
// and still verifies the integrity hashes.
//
// Finally, it hides the packages' install scripts from npm, because none is needed. `ignore-scripts` in .npmrc would also keep
// `npm pack` from building the package.

import { existsSync, readFileSync, writeFileSync } from 'node:fs';

const LOCK = new URL('../package-lock.json', import.meta.url);

const OS = ['android', 'darwin', 'freebsd', 'linux', 'openbsd', 'openharmony', 'win32'];
const CPU = ['arm', 'arm64', 'ia32', 'loong64', 'ppc64', 'riscv64', 's390x', 'x64'];
// Maps the ABI in a package name to npm's `libc` field. Linux only: on Windows, "gnu" names a compiler.
const LIBC = { gnu: 'glibc', gnueabihf: 'glibc', musl: 'musl', musleabihf: 'musl' };

function stub(name, version, parent) {
  const words = name.split('/').at(-1).split('-');
  const os = words.find((word) => OS.includes(word));
  const cpu = words.find((word) => CPU.includes(word));
  // A stub without a platform would be installed everywhere, so fail instead.
  if (!os || !cpu || !/^\d+\.\d+\.\d+$/.test(version))
    throw new Error(`cannot determine the platform of ${name}@${version}`);
  const libc = os === 'linux' ? words.flatMap((word) => LIBC[word] ?? []) : [];
  return {
    version,
    cpu: [cpu],
    ...(parent.dev && { dev: true }),
    ...(libc.length > 0 && { libc }),
    optional: true,
    os: [os],
  };
}

const lock = JSON.parse(readFileSync(LOCK, 'utf8'));
const added = [];
for (const [path, parent] of Object.entries(lock.packages)) {
  delete parent.resolved;
  delete parent.hasInstallScript;
  // Otherwise npm would compile it with node-gyp. `npm install` drops this mark, so package.json denies these under
  // `allowScripts` too, which npm reads from 11.16 on.
  if (existsSync(new URL(`./${path}/binding.gyp`, LOCK))) parent.gypfile = false;
  for (const [name, version] of Object.entries(parent.optionalDependencies ?? {})) {
    const hoisted = `node_modules/${name}`;
    const known = lock.packages[`${path}/${hoisted}`] ?? lock.packages[hoisted];
    // Entries that npm resolved have a hash. A stub has none, and may be left over from the previous version.
    if (path === '' || known?.integrity || known?.version === version) continue;
    lock.packages[hoisted] = stub(name, version, parent);
    added.push(name);
  }
}
// Sort the way npm does, so that its next run produces no diff.
const byPath = ([a], [b]) => a.localeCompare(b, 'en');
lock.packages = Object.fromEntries(Object.entries(lock.packages).sort(byPath));
writeFileSync(LOCK, `${JSON.stringify(lock, null, 2)}\n`);
console.log(added.length > 0 ? `stubs added: ${added.join(', ')}` : 'nothing was missing');
