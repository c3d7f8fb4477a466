import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { access, constants, open, readFile } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { eventually } from '../../testbed/cluster/processes.ts';
import type { Version } from './peer.ts';

const TIMEOUT_MS = 60_000;
const LOG_TAIL = 2_000;

export const run = promisify(execFile);

/** Returns the path in the environment variable if it is set, or else the first match on PATH or in `fallbacks`. */
export async function findProgram(
  name: string,
  variable = '',
  fallbacks: readonly string[] = [],
): Promise<string | null> {
  const named = process.env[variable];
  const directories = [...(process.env.PATH ?? '').split(delimiter), ...fallbacks];
  for (const path of named ? [named] : directories.map((directory) => join(directory, name))) {
    const isThere = await access(path, constants.X_OK).then(
      () => true,
      () => false,
    );
    if (isThere) return path;
  }
  return null;
}

export const NOT_INSTALLED = { reason: 'not installed' };

/** Returns the version from `program --version`, or a reason if it is older than `since`, which introduced `what`. */
export async function versionOf(
  program: string | null,
  since: string | null = null,
  what = '',
): Promise<Version> {
  if (program === null) return NOT_INSTALLED;
  const { stdout } = await run(program, ['--version']);
  const version = /\d+\.\d+(\.\d+)?/.exec(stdout)?.[0] ?? stdout.trim();
  if (since === null || !isBefore(version, since)) return { version };
  return { reason: `${program} is version ${version}, but ${since} or later is required for ${what}` };
}

function isBefore(version: string, since: string): boolean {
  return version.localeCompare(since, 'en', { numeric: true }) < 0;
}

export interface SpawnOptions {
  readonly uid?: number;
  readonly gid?: number;
}

/** The processes of one peer. */
export class Servers {
  readonly #directory: string;
  readonly #signal: NodeJS.Signals;
  readonly #children: ChildProcess[] = [];
  readonly #logs: string[] = [];
  #isStopped = false;
  readonly #kill = () => {
    for (const child of this.#children) child.kill(this.#signal);
  };

  /** `signal` must stop a server and all its children immediately. */
  constructor(directory: string, signal: NodeJS.Signals = 'SIGKILL') {
    this.#directory = directory;
    this.#signal = signal;
    process.once('exit', this.#kill);
  }

  get pids(): number[] {
    return this.#children.flatMap(({ pid }) => pid ?? []);
  }

  /** Starts a server that logs to a file, because reading its log through a pipe would distort the measurement. */
  async spawn(
    name: string,
    program: string,
    args: readonly string[],
    options: SpawnOptions = {},
  ): Promise<void> {
    if (this.#isStopped) throw new Error('stopped');
    const log = join(this.#directory, `${name}.log`);
    const file = await open(log, 'a');
    const child = spawn(program, args, {
      ...options,
      cwd: this.#directory,
      stdio: ['ignore', file.fd, file.fd],
    });
    this.#children.push(child);
    this.#logs.push(log);
    try {
      await once(child, 'spawn');
    } finally {
      await file.close();
    }
  }

  /** Retries `attempt` until it returns a non-null value, ignoring errors. */
  async until<T>(what: string, attempt: () => Promise<T | null>): Promise<T> {
    try {
      return await eventually(
        what,
        async () => {
          const result = await attempt().catch(() => null);
          if (this.#children.some(isOver)) throw new Error(`a server exited while waiting for ${what}`);
          return result;
        },
        TIMEOUT_MS,
      );
    } catch (error) {
      const logs = await Promise.all(this.#logs.map((log) => readFile(log, 'utf8')));
      throw new Error(logs.map((log) => log.slice(-LOG_TAIL)).join('\n'), { cause: error });
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    process.off('exit', this.#kill);
    const exits = this.#children.filter((child) => !isOver(child)).map((child) => once(child, 'exit'));
    this.#kill();
    await Promise.all(exits);
  }
}

function isOver({ exitCode, signalCode, pid }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null || pid === undefined;
}

/** Runs the rest of a startup sequence, and stops the servers if it fails. */
export async function startOrStop<T>(servers: Servers, rest: () => Promise<T>): Promise<T> {
  try {
    return await rest();
  } catch (error) {
    await servers.stop();
    throw error;
  }
}
