/**
 * `quorate/server`. This file and its static imports must run in Bun and Deno, as CommonJS, and inside an application's bundle.
 * They load everything else from the installed package.
 */
import { pathToFileURL } from 'node:url';
import { canRunInProcess, findPackage, findRuntime } from './installation.ts';
import { startChild } from './parent.ts';
import type { Server, ServerOptions } from './types.ts';

export type { LogEntry, Server, ServerNode, ServerOptions } from './types.ts';

/**
 * Starts a node or a small cluster on 127.0.0.1, and resolves once it is ready. It runs inside this process, or in a child
 * process under Jest, Bun and Deno. The last two need Node.js in PATH.
 * Either way, it keeps this process alive until it is stopped, and ends with it.
 * On failure, it leaves nothing running, and rejects with an error whose `code` is `invalid-argument`, `unsupported-platform`
 * or `start-failed`.
 *
 * @example
 * await using server = await startNode();
 * await fetch(`${server.url}/counter/apples`, { method: 'POST', body: '5' });
 */
export async function startNode(options: ServerOptions = {}): Promise<Server> {
  const { pathOf, original } = findPackage();
  if (original !== null) return original.startNode(options);
  const runtime = findRuntime();
  if (!canRunInProcess()) return startChild(runtime, pathOf('child'), options);
  const { href } = pathToFileURL(pathOf('embedded'));
  const embedded: typeof import('./embedded.ts') = await import(
    /* webpackIgnore: true */ /* @vite-ignore */ href
  );
  return embedded.startServer(options);
}
