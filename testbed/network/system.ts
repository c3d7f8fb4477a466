import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** npm scripts put node_modules/.bin first on PATH, where a package has installed an unrelated program named nft. */
export const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };

const exiting = new AbortController();
process.prependListener('exit', () => exiting.abort());

/** Runs one of the system's programs. An exit kills it first, so that it can't create something after the cleanup. */
export function run(program: string, args: readonly string[]): Promise<{ stdout: string }> {
  return promisify(execFile)(program, args, { env, signal: exiting.signal, killSignal: 'SIGKILL' });
}
