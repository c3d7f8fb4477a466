/** The last step of `npm run build`: adds `quorate/server` in both module formats, and the package's own Node.js, to dist. */
import { randomUUID } from 'node:crypto';
import { copyFile, mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Plugin, rollup } from 'rollup';
import { nodeBinary, stripped } from './native.ts';

const root = join(import.meta.dirname, '..');
const dist = join(root, 'dist');

/** It shares no chunk with the program, so that a bundler has nothing else to copy. */
async function buildServer(): Promise<void> {
  const { typescript }: { typescript: Plugin } = await import(join(root, 'rollup.config.mjs'));
  const input = join(root, 'src/app/server/index.ts');
  const build = await rollup({ input, plugins: [typescript], external: /^node:/ });
  await build.write({ file: join(dist, 'server.mjs'), format: 'es' });
  // Rollup's own replacement mistakes jsdom for a browser.
  const plugins = [{ name: 'no-import-meta', resolveImportMeta: () => 'undefined' }];
  await build.write({ file: join(dist, 'server.cjs'), format: 'cjs', plugins });
  for (const name of ['index', 'types']) {
    const types = await readFile(join(dist, `server/${name}.d.ts`), 'utf8');
    await writeFile(join(dist, `server/${name}.d.cts`), types.replaceAll("/types.ts'", "/types.cjs'"));
  }
}

/** As a dependency, Node.js would be linked into the project's node_modules/.bin, and replace its own in npm scripts. */
async function copyRuntime(): Promise<void> {
  await mkdir(join(dist, 'runtime'), { recursive: true });
  await copyFile(join(nodeBinary(), '../../LICENSE'), join(dist, 'runtime/LICENSE'));
  // A binary that is running can be replaced, but not overwritten.
  const draft = join(dist, `node.${randomUUID()}`);
  await writeFile(draft, stripped(await readFile(nodeBinary())), { mode: 0o755 });
  await rename(draft, join(dist, 'runtime/node'));
}

await buildServer();
if (process.platform === 'linux' && process.arch === 'x64') await copyRuntime();
