// Bundles the service into dist/: the launcher quorate.mjs, the program, lmdb's native addon, and the licences of all
// packages. They run anywhere that has a Node, without node_modules.

import { globSync, readFileSync } from 'node:fs';
import { createRequire, stripTypeScriptTypes } from 'node:module';
import { basename, dirname, join } from 'node:path';
import { arch, platform } from 'node:process';
import commonjs from '@rollup/plugin-commonjs';
import json from '@rollup/plugin-json';
import nodeResolve from '@rollup/plugin-node-resolve';

// The very function that Node applies when it runs the sources, so the bundle cannot differ from them.
const typescript = {
  name: 'strip-types',
  transform: (code, id) => (id.endsWith('.ts') ? { code: stripTypeScriptTypes(code), map: null } : null),
};

// What a module reads as `new URL('./page.html', import.meta.url)` comes along, in the directory assets. Browsers get
// TypeScript without its types.
const filesBeside = {
  name: 'files-beside',
  transform(code, id) {
    if (id.includes('/node_modules/')) return null;
    const emit = (path) => {
      const content = readFileSync(join(dirname(id), path));
      const source = path.endsWith('.ts') ? stripTypeScriptTypes(`${content}`) : content;
      return this.emitFile({ type: 'asset', name: basename(path), source });
    };
    return code.replaceAll(
      /\bnew URL\(\s*'(\.[^']+)',\s*import\.meta\.url,?\s*\)/g,
      (_, path) => `new URL(import.meta.ROLLUP_FILE_URL_${emit(path)})`,
    );
  },
};

// Importing node:http reads all its exports, and for one of them Node.js 26 loads its whole fetch, which no node uses.
const httpWithoutFetch = {
  name: 'http-without-fetch',
  resolveId: (source) =>
    /^(node:)?http$/.test(source) ? { id: '\0http', syntheticNamedExports: true } : null,
  load: (id) => (id === '\0http' ? "export default process.getBuiltinModule('node:http');" : null),
};

// N-API builds work with every version of Node, and only Linux tells the C library in the name.
const addonOf = (platform, arch) =>
  `@lmdb/lmdb-${platform}-${arch}/node.napi${platform === 'linux' ? '.glibc' : ''}.node`;

// lmdb looks its addon up in node_modules at run time. In the bundle that becomes a plain require of the file beside it.
// The npm package lacks that file, and takes the one that npm has installed for the machine.
const lmdbAddon = {
  name: 'lmdb-addon',
  resolveId: (source) => (source === 'node-gyp-build-optional-packages' ? `\0${source}` : null),
  load(id) {
    if (id !== '\0node-gyp-build-optional-packages') return null;
    const file = createRequire(import.meta.resolve('lmdb')).resolve(addonOf(platform, arch));
    this.emitFile({ type: 'asset', fileName: 'lmdb.node', source: readFileSync(file) });
    return `
      import { existsSync } from 'node:fs';
      import { createRequire } from 'node:module';
      import { arch, platform } from 'node:process';
      const addonOf = ${addonOf};
      const isBeside = existsSync(new URL('lmdb.node', import.meta.url));
      export default () => {
        try {
          return createRequire(import.meta.url)(isBeside ? './lmdb.node' : addonOf(platform, arch));
        } catch (error) {
          const needs = 'It needs Linux with glibc or macOS, and the optional packages of npm.';
          console.error('quorate cannot load LMDB on ' + platform + ' ' + arch + '. ' + needs, error.message);
          process.exit(1);
        }
      };`;
  },
};

// Those of native code within packages too.
const licences = {
  name: 'licences',
  generateBundle(_, bundle) {
    const modules = Object.values(bundle).flatMap(({ moduleIds }) => moduleIds ?? []);
    const packages = new Set(modules.flatMap((id) => /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(id) ?? []));
    const texts = [...packages].sort().flatMap((cwd) => {
      const files = globSync('**/{LICEN[CS]E,licen[cs]e}*', { cwd, exclude: ['node_modules/**'] }).sort();
      const name = cwd.replace(/^.*?\/node_modules\//, '');
      return files.map((file) => `=== ${name}/${file}\n\n${readFileSync(join(cwd, file), 'utf8')}`);
    });
    this.emitFile({ type: 'asset', fileName: 'licences.txt', source: texts.join('\n') });
  },
};

export default {
  input: 'src/quorate.mjs',
  output: {
    dir: 'dist',
    format: 'es',
    entryFileNames: '[name].mjs',
    chunkFileNames: '[name].mjs',
    assetFileNames: 'assets/[name][extname]',
    // The launcher is by itself, since an old Node that shall say what it needs cannot even parse the rest. What makes
    // certificates is, too: loading it takes as long as all the rest.
    manualChunks(id) {
      if (id.endsWith('/src/quorate.mjs')) return null;
      const isOfCertificates =
        /\/(?:src\/cli\/cert|node_modules\/(?:pkijs|asn1js|bytestreamjs|@noble|@peculiar)\/)/;
      return isOfCertificates.test(id) ? 'certificates' : 'program';
    },
  },
  plugins: [
    typescript,
    filesBeside,
    httpWithoutFetch,
    lmdbAddon,
    nodeResolve({ exportConditions: ['node'], preferBuiltins: true }),
    commonjs({ requireReturnsDefault: (id) => id === '\0http' }),
    json({ preferConst: true }),
    licences,
  ],
  onwarn(warning, warn) {
    // What packages do inside (eval, circles, odd comments) is theirs to mend; all that concerns our files is shown.
    const files = [warning.id ?? [], warning.ids ?? []].flat();
    if (files.length > 0 && files.every((file) => file.includes('node_modules'))) return;
    warn(warning);
  },
};
