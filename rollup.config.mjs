// Bundles Quorate into dist/: the entry points of the command and of embedded nodes, the program, LMDB's native addon, and the
// licenses and SBOM of all bundled packages. The result needs only Node.js, not node_modules.

import { existsSync, globSync, readFileSync } from 'node:fs';
import { createRequire, stripTypeScriptTypes } from 'node:module';
import { basename, dirname, join } from 'node:path';
import { arch, platform } from 'node:process';
import { fileURLToPath } from 'node:url';
import commonjs from '@rollup/plugin-commonjs';
import json from '@rollup/plugin-json';
import nodeResolve from '@rollup/plugin-node-resolve';
import { rollup } from 'rollup';
import { installedPackage, SBOM_FILE, sbomOf } from './scripts/sbom.ts';
import { BUILD } from './src/base/observe/build.ts';

// Node.js uses the same function to run the sources, so the bundle cannot behave differently.
export const typescript = {
  name: 'strip-types',
  transform: (code, id) => (id.endsWith('.ts') ? { code: stripTypeScriptTypes(code), map: null } : null),
};

// Bundles each file that a module references as `new URL('./name.worker.ts', import.meta.url)` by itself into assets/,
// together with the files of packages that it references as `import.meta.resolve('package/file')`.
const workers = {
  name: 'workers',
  async transform(code, id) {
    const [reference, path] = /\bnew URL\('(\.[^']+\.worker\.ts)', import\.meta\.url\)/.exec(code) ?? [];
    if (path === undefined) return null;
    const files = [];
    const packageFiles = {
      name: 'package-files',
      transform: (source) =>
        source.replaceAll(/\bimport\.meta\.resolve\('([^']+)'\)/g, (_, name) => {
          const file = fileURLToPath(import.meta.resolve(name));
          files.push(file);
          this.emitFile({ type: 'asset', fileName: `assets/${basename(file)}`, source: readFileSync(file) });
          return `import.meta.resolve('./${basename(file)}')`;
        }),
    };
    const build = await rollup({
      input: join(dirname(id), path),
      plugins: [
        typescript,
        packageFiles,
        lmdbAddon('..'),
        nodeResolve({ exportConditions: ['node'], preferBuiltins: true }),
        commonjs({ include: '**/node_modules/{crc-32,ipaddr.js,yaml}/**' }),
      ],
      treeshake: { moduleSideEffects: (module) => module.includes('/node_modules/lmdb/') },
      onwarn,
    });
    const [chunk] = (await build.generate({ format: 'es' })).output;
    const asset = this.emitFile({ type: 'asset', name: `${basename(path, '.ts')}.mjs`, source: chunk.code });
    return {
      code: code.replace(reference, `new URL(import.meta.ROLLUP_FILE_URL_${asset})`),
      meta: { workerFiles: [...chunk.moduleIds, ...files] },
    };
  },
};

// Copies each file that a module references as `new URL('./page.html', import.meta.url)` into assets/. TypeScript files
// are meant for browsers, so their types are stripped. The same goes for `import.meta.resolve('package/file')`.
const moduleAssets = {
  name: 'module-assets',
  transform(code, id) {
    if (id.includes('/node_modules/') || id.startsWith('\0')) return null;
    const emit = (path) => {
      const content = readFileSync(join(dirname(id), path));
      const source = path.endsWith('.ts') ? stripTypeScriptTypes(`${content}`) : content;
      return this.emitFile({ type: 'asset', name: basename(path), source });
    };
    const packageFiles = [];
    const emitFromPackage = (name) => {
      const file = fileURLToPath(import.meta.resolve(name));
      packageFiles.push(file);
      return this.emitFile({ type: 'asset', name: basename(file), source: readFileSync(file) });
    };
    const replaced = code
      .replaceAll(
        /\bnew URL\(\s*'(\.[^']+)',\s*import\.meta\.url,?\s*\)/g,
        (_, path) => `new URL(import.meta.ROLLUP_FILE_URL_${emit(path)})`,
      )
      .replaceAll(
        /\bimport\.meta\.resolve\('([^']+)'\)/g,
        (_, name) => `import.meta.ROLLUP_FILE_URL_${emitFromPackage(name)}`,
      );
    // The `licenses` plugin reads this list.
    return packageFiles.length === 0 ? replaced : { code: replaced, meta: { workerFiles: packageFiles } };
  },
};

// Importing node:http evaluates all its exports, one of which makes Node.js 26 load its entire fetch implementation.
// Quorate does not use it.
const httpWithoutFetch = {
  name: 'http-without-fetch',
  resolveId: (source) =>
    /^(node:)?http$/.test(source) ? { id: '\0http', syntheticNamedExports: true } : null,
  load: (id) => (id === '\0http' ? "export default process.getBuiltinModule('node:http');" : null),
};

// V8 keeps a module's source in memory, with two bytes per character unless it is all ASCII. An escape means the same in
// strings, regular expressions, identifiers and comments. One package has a no-break space in front of an operator.
const oneByteSource = {
  name: 'one-byte-source',
  renderChunk: (code) =>
    code
      .replaceAll('\u00a0!==', ' !==')
      .replace(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`),
};

// A bundle runs without a checkout, so it can't ask git for its commit.
const buildInfo = {
  name: 'build-info',
  load: (id) =>
    id.endsWith('/src/base/observe/build.ts') ? `export const BUILD = ${JSON.stringify(BUILD)};` : null,
};

// N-API builds work with every Node.js version. Only the Linux builds have the C library in their name.
const addonOf = (platform, arch) =>
  `@lmdb/lmdb-${platform}-${arch}/node.napi${platform === 'linux' ? '.glibc' : ''}.node`;

// lmdb locates its addon in node_modules at run time. The bundle requires the copy next to it instead. The npm package
// has no such copy, and falls back to the one that npm installed for the platform. `directory` leads from the
// bundle to the copy.
const lmdbAddon = (directory) => ({
  name: 'lmdb-addon',
  // Through its globals, an application's own copy of lmdb-js would replace our list of open files with its own. The writer
  // thread would then open the data file a second time, and overwrite pages that snapshots are reading.
  transform(code, id) {
    if (!id.includes('/node_modules/lmdb/')) return null;
    const patched = code.replaceAll('globalThis.__lmdb_', 'Object().__lmdb_');
    return { code: patched, meta: { isLmdbPatched: patched !== code } };
  },
  buildEnd(error) {
    const results = [...this.getModuleIds()].flatMap((id) => this.getModuleInfo(id).meta.isLmdbPatched ?? []);
    if (!error && results.length > 0 && !results.includes(true))
      this.error(
        'lmdb no longer uses `globalThis.__lmdb_`. Check how its copies find each other, and update this patch.',
      );
  },
  resolveId: (source) => (source === 'node-gyp-build-optional-packages' ? `\0${source}` : null),
  load(id) {
    if (id !== '\0node-gyp-build-optional-packages') return null;
    const file = createRequire(import.meta.resolve('lmdb')).resolve(addonOf(platform, arch));
    this.emitFile({ type: 'asset', fileName: 'lmdb.node', source: readFileSync(file) });
    const code = `
      import { existsSync } from 'node:fs';
      import { createRequire } from 'node:module';
      import { arch, platform } from 'node:process';
      const addonOf = ${addonOf};
      const isBeside = existsSync(new URL('${directory}/lmdb.node', import.meta.url));
      export default () => {
        try {
          return createRequire(import.meta.url)(isBeside ? '${directory}/lmdb.node' : addonOf(platform, arch));
        } catch (error) {
          const needs = 'It needs Linux with glibc or macOS, and the optional packages of npm.';
          const message = 'cannot load LMDB on ' + platform + ' ' + arch + '. ' + needs + ' ' + error.message;
          throw Object.assign(new Error(message), { code: 'unsupported-platform' });
        }
      };`;
    return { code, meta: { workerFiles: [file] } };
  },
});

// The directory of the installed package that has `file`. Koa keeps copies of other packages in its own files, without their manifests.
function packageOf(file) {
  const [directory] = /(?=\/).*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file) ?? [];
  if (directory === undefined || existsSync(join(directory, 'package.json'))) return directory;
  return packageOf(directory.slice(0, directory.lastIndexOf('/node_modules/')));
}

// Collects the licenses and the SBOM of all bundled packages, including the native code inside them. A plugin that emits
// a package's files lists their paths in `meta.workerFiles`.
const licenses = {
  name: 'licenses',
  generateBundle(_, bundle) {
    const modules = Object.values(bundle)
      .flatMap(({ moduleIds }) => moduleIds ?? [])
      .flatMap((id) => [id, ...(this.getModuleInfo(id)?.meta.workerFiles ?? [])]);
    const packages = new Set(modules.flatMap((id) => packageOf(id) ?? []));
    const texts = [...packages].sort().flatMap((cwd) => {
      const patterns = ['**/{LICEN[CS]E,licen[cs]e}*', 'NOTICE', 'swagger-ui-bundle.js.LICENSE.txt'];
      const files = globSync(patterns, { cwd, exclude: ['node_modules/**'] }).sort();
      const name = cwd.replace(/^.*?\/node_modules\//, '');
      return files.map((file) => `=== ${name}/${file}\n\n${readFileSync(join(cwd, file), 'utf8')}`);
    });
    // This package omits the licenses of the code that it compiled to WebAssembly.
    if (modules.some((id) => id.endsWith('/liblua5.1.wasm')))
      texts.push(`=== Lua\n\n${readFileSync(new URL('scripts/lua-licenses.txt', import.meta.url), 'utf8')}`);
    this.emitFile({ type: 'asset', fileName: 'licenses.txt', source: texts.join('\n') });
    this.emitFile({
      type: 'asset',
      fileName: SBOM_FILE,
      source: sbomOf([...packages].map(installedPackage)),
    });
  },
};

function onwarn(warning, warn) {
  // Ignore warnings about the internals of packages (eval, circular imports, odd comments), but show all about our
  // files.
  const files = [warning.id ?? [], warning.ids ?? []].flat();
  if (files.length > 0 && files.every((file) => file.includes('node_modules'))) return;
  warn(warning);
}

// Each dynamic import becomes a chunk, so a command loads only what it uses, and an old Node.js can report its version before it
// has to parse the rest.
export default {
  input: {
    quorate: 'src/quorate.mjs',
    embedded: 'src/app/server/embedded.ts',
    child: 'src/app/server/child.ts',
  },
  output: {
    dir: 'dist',
    format: 'es',
    entryFileNames: '[name].mjs',
    chunkFileNames: '[name].chunk.mjs',
    assetFileNames: 'assets/[name][extname]',
  },
  // The plugins know only the built-in modules that can also be imported without `node:`.
  external: ['node:sqlite'],
  // A chunk that imports from the core's front door loads only the files behind the names that it uses.
  treeshake: { moduleSideEffects: (id) => !/\/src\/consensus\/(index|io)\.ts$/.test(id) },
  plugins: [
    typescript,
    workers,
    moduleAssets,
    httpWithoutFetch,
    buildInfo,
    lmdbAddon('.'),
    nodeResolve({ exportConditions: ['node'], preferBuiltins: true }),
    // protobufjs requires `fs` in a try block, where the plugin would leave a `require` that an ES module doesn't have.
    commonjs({ requireReturnsDefault: (id) => id === '\0http', ignoreTryCatch: (id) => id !== 'fs' }),
    json({ preferConst: true }),
    oneByteSource,
    licenses,
  ],
  onwarn,
};
