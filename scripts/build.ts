/** `npm run build`: builds the npm package in dist. The parts are independent, so they are built at the same time. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type OutputOptions, type Plugin, type RollupOptions, rollup } from 'rollup';

interface Config {
  readonly default: RollupOptions & { readonly output: OutputOptions };
  readonly typescript: Plugin;
}

const root = join(import.meta.dirname, '..');
const dist = join(root, 'dist');
const { default: program, typescript }: Config = await import(join(root, 'rollup.config.mjs'));

async function node(...args: readonly string[]): Promise<void> {
  const [code, signal] = await once(spawn(process.execPath, args, { cwd: root, stdio: 'inherit' }), 'exit');
  if (code !== 0) throw new Error(`${args.join(' ')} ended with ${signal ?? `exit code ${code}`}`);
}

async function buildProgram(): Promise<void> {
  await (await rollup(program)).write(program.output);
}

/** `quorate/server`, in both module formats. It shares no chunk with the program, so that a bundler has nothing else to copy. */
async function buildServer(): Promise<void> {
  const input = join(root, 'src/app/server/index.ts');
  const build = await rollup({ input, plugins: [typescript], external: /^node:/ });
  await build.write({ file: join(dist, 'server.mjs'), format: 'es' });
  // Rollup's own replacement mistakes jsdom for a browser.
  const plugins = [{ name: 'no-import-meta', resolveImportMeta: () => 'undefined' }];
  await build.write({ file: join(dist, 'server.cjs'), format: 'cjs', plugins });
}

async function buildServerTypes(): Promise<void> {
  await node('node_modules/typescript/bin/tsc', '--project', 'tsconfig.server.json');
  for (const name of ['index', 'types']) {
    const types = await readFile(join(dist, `server/${name}.d.ts`), 'utf8');
    await writeFile(join(dist, `server/${name}.d.cts`), types.replaceAll("/types.ts'", "/types.cjs'"));
  }
}

await Promise.all([
  node('clients/js/build.mjs', join(dist, 'client')),
  buildServerTypes(),
  buildServer(),
  buildProgram(),
]);
