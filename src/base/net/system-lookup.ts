/**
 * Calls the system's resolver, getaddrinfo(3), in a child process. A call can't be canceled, and libuv runs only two at a
 * time, on the thread pool that all worker threads share and that flushes the journal. In the node's own process, two
 * unanswered lookups would therefore block all others, and one would block its exit.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { ADDRCONFIG, getDefaultResultOrder, type LookupAddress, lookup } from 'node:dns';
import type { Clock } from '../clock.ts';
import { explain } from '../observe/explain.ts';
import type { Log } from '../observe/log.ts';
import { nodeCommand } from '../runtime/node-command.ts';

/** Lookups in flight in one child process. Each costs two threads, even when it is idle. */
export const LOOKUPS_PER_PROCESS = 32;
/** How long lookups wait for such a process to start, which can be slow when many nodes share a machine. */
const LOOKUP_PROCESS_START_MS = 10_000;
/** The delay before the next attempt to start such a process, if one could not start. */
const LOOKUP_PROCESS_RETRY_MS = 60_000;

export interface LookupResult {
  readonly found?: readonly Pick<LookupAddress, 'address'>[] | undefined;
  /** The error code, such as ENOTFOUND, if nothing was found. */
  readonly code?: string | undefined;
  /** How long the resolver took, if that is known. */
  readonly milliseconds?: number;
}

export interface Lookup {
  /** Whether lookups may be waiting for a process to start, rather than for DNS. */
  readonly isStarting?: boolean;
  /** Never rejects. The caller must wait for the result before it looks up the same name again. */
  lookup(host: string): Promise<LookupResult>;
  close(): void;
}

/** It ends with its parent, so it ignores signals to the process group. A normal exit would wait for its lookups. */
const PROGRAM = `
  process.title = 'quorate-dns';
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGUSR1']) process.on(signal, () => {});
  process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'));
  process.on('message', ({ host, options }) => {
    const start = performance.now();
    require('node:dns').lookup(host, options, (error, found) =>
      process.send({ host, found, code: error?.code, milliseconds: performance.now() - start }, () => {}));
  });
  // This starts the thread pool, which fails if the number of threads is limited.
  require('node:fs').access('/', () => process.send('ready', () => {}));`;

const START_ADVICE =
  'The node resolves names by itself for now, so an unanswered lookup can delay others. Check its limits on processes, threads and memory.';

interface Helper {
  readonly child: ChildProcess;
  readonly pending: Map<string, (result: LookupResult | Promise<LookupResult>) => void>;
}

/** Starts a process on the first lookup, and another one only if all threads of the first are busy. */
export class SystemLookup implements Lookup {
  readonly #log: Log;
  readonly #clock: Clock;
  readonly #command: typeof nodeCommand;
  readonly #helpers = new Set<Helper>();
  #failedAt = -Infinity;
  #startingUntil = -Infinity;

  constructor(log: Log, clock: Clock, command = nodeCommand) {
    this.#clock = clock;
    this.#log = log;
    this.#command = command;
  }

  get isStarting(): boolean {
    return this.#clock.monotonic() < this.#startingUntil;
  }

  lookup(host: string): Promise<LookupResult> {
    const helper =
      this.#helpers.values().find(({ pending }) => pending.size < LOOKUPS_PER_PROCESS) ?? this.#start();
    if (helper === null) return lookupInProcess(host);
    return new Promise((resolve) => {
      helper.pending.set(host, resolve);
      // If the message can't be sent, an `error` or `exit` event follows.
      if (helper.child.connected) helper.child.send({ host, options: lookupOptions() }, () => {});
    });
  }

  /** Lookups in flight never settle. */
  close(): void {
    for (const { child } of this.#helpers) if (child.pid !== undefined) child.kill('SIGKILL');
    this.#helpers.clear();
  }

  #start(): Helper | null {
    if (this.#clock.monotonic() - this.#failedAt < LOOKUP_PROCESS_RETRY_MS) return null;
    const [command, ...args] = this.#command();
    // libuv gives lookups only half of its threads. NODE_OPTIONS could load an agent or open a debugger port.
    const env = { ...process.env, UV_THREADPOOL_SIZE: `${2 * LOOKUPS_PER_PROCESS}`, NODE_OPTIONS: '' };
    try {
      return this.#watch(
        spawn(command, [...args, '--eval', PROGRAM], { env, stdio: ['ignore', 'ignore', 'ignore', 'ipc'] }),
      );
    } catch (error) {
      this.#failedToStart(explain(error));
      return null;
    }
  }

  #watch(child: ChildProcess): Helper {
    const helper: Helper = { child, pending: new Map() };
    let isReady = false;
    this.#startingUntil = this.#clock.monotonic() + LOOKUP_PROCESS_START_MS;
    const ended = (reason: string) => {
      if (!this.#helpers.delete(helper)) return;
      if (!isReady) this.#failedToStart(reason);
      for (const [host, resolve] of helper.pending)
        resolve(isReady ? { code: 'ECANCELED' } : lookupInProcess(host));
    };
    child.on('error', (error) => ended(explain(error)));
    child.on('exit', (code, signal) => ended(`it exited with ${signal ?? `code ${code}`}`));
    child.on('message', (message: 'ready' | (LookupResult & { readonly host: string })) => {
      if (!isReady) this.#startingUntil = -Infinity;
      isReady = true;
      if (message === 'ready') return;
      helper.pending.get(message.host)?.(message);
      helper.pending.delete(message.host);
    });
    this.#helpers.add(helper);
    return helper;
  }

  #failedToStart(reason: string): void {
    this.#failedAt = this.#clock.monotonic();
    this.#startingUntil = -Infinity;
    this.#log('warn', 'dns process failed', { reason, advice: START_ADVICE });
  }
}

/** The options that node:net uses. */
function lookupOptions() {
  return { all: true, hints: ADDRCONFIG, order: getDefaultResultOrder() } as const;
}

function lookupInProcess(host: string): Promise<LookupResult> {
  return new Promise((resolve) =>
    lookup(host, lookupOptions(), (error, found) => resolve({ found, code: error?.code })),
  );
}
