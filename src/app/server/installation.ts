/** Finds the installed `quorate` package, and a Node.js that can run it. */
import { spawnSync } from 'node:child_process';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Server, ServerOptions } from './types.ts';

interface Package {
  readonly pathOf: (module: 'child' | 'embedded') => string;
  /** The package's own `quorate/server`, if this is a bundled copy, whose version may differ. */
  readonly original: { startNode(options: ServerOptions): Promise<Server> } | null;
}

export interface Runtime {
  readonly path: string;
  readonly env: NodeJS.ProcessEnv;
}

const NOT_INSTALLED =
  'cannot start Quorate: quorate/server was bundled, but it needs the dashboard, Lua and LMDB files of its package. ' +
  "Install the quorate package in the bundle's directory or in one above it.";

/** Throws an error with the code `start-failed` if a bundle was deployed without the package. */
export function findPackage(): Package {
  // Bundlers leave `import.meta` empty in CommonJS.
  const file = import.meta.url ? fileURLToPath(import.meta.url) : __filename;
  const load = createRequire(file);
  let home: string;
  try {
    home = dirname(load.resolve('quorate/package.json'));
  } catch (cause) {
    throw Object.assign(new Error(NOT_INSTALLED, { cause }), { code: 'start-failed' });
  }
  const directory = dirname(file);
  const isSource = directory === join(home, 'src/app/server');
  return {
    pathOf: (module) => join(directory, `${module}.${isSource ? 'ts' : 'mjs'}`),
    original: isSource || directory === join(home, 'dist') ? null : load(join(home, 'dist/server.cjs')),
  };
}

/** Bun and Deno report a version of Node.js, but lack the internals that a node relies on. */
function isNode(): boolean {
  return (process.versions.bun ?? process.versions.deno) === undefined;
}

/** Jest runs tests in a `node:vm` context, which has its own global classes and can't import ES modules. */
export function canRunInProcess(): boolean {
  return isNode() && fileURLToPath instanceof Function;
}

/**
 * The Node.js that runs the nodes: this one, or under Bun and Deno, the one in PATH. Throws an error with the code
 * `unsupported-platform` if it is missing or too old.
 */
export function findRuntime(): Runtime {
  // The application's loaders and debugger are not meant for the child, except for Yarn's, which finds LMDB.
  const env = { ...process.env, ...(process.versions.pnp === undefined && { NODE_OPTIONS: '' }) };
  const path = isNode() ? process.execPath : 'node';
  const version = isNode() ? process.version : versionOf({ path, env });
  if (Number.parseInt(version.slice(1), 10) >= 26) return { path, env };
  const found = isNode() ? `this is ${version}` : `PATH has ${version || 'none'}`;
  // src/quorate.mjs has the same message, because an old Node.js can't import TypeScript.
  const message = `Quorate needs Node.js 26 or newer, but ${found}. Install it from https://nodejs.org`;
  throw Object.assign(new Error(message), { code: 'unsupported-platform' });
}

/** Empty unless the program is Node.js. `bun run` can put a `node` in PATH that is really Bun. */
function versionOf({ path, env }: Runtime): string {
  const script = 'console.log(process.versions.bun || process.versions.deno ? "" : process.version)';
  return spawnSync(path, ['--eval', script], { env, encoding: 'utf8' }).stdout?.trim() ?? '';
}
