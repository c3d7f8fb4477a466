/** Controls nodes in a child process. It uses no timers, because a test may have replaced them. */
import { type ChildProcess, spawn } from 'node:child_process';
import { rm } from 'node:fs/promises';
import { MALLOC_SETTINGS } from '../../base/runtime/node-command.ts';
import type { Runtime } from './installation.ts';
import { memoized } from './memoized.ts';
import {
  type ChildMessage,
  decodeError,
  encodeArgument,
  type ParentMessage,
  type Started,
} from './messages.ts';
import type { LogEntry, Server, ServerOptions } from './types.ts';

/** Like `startServer`, which `program`, the path of child.ts, calls for it. */
export async function startChild(runtime: Runtime, program: string, options: ServerOptions): Promise<Server> {
  const start: ParentMessage = { method: 'start', options: encodeArgument(options) };
  const child = new Child(runtime, program, (entry) => options.onLog?.(entry));
  const started = await child.call<Started>(start).catch(async (cause) => {
    await child.end();
    if (cause.code !== undefined) throw cause;
    throw Object.assign(new Error(`cannot start Quorate: ${cause.message}`, { cause }), {
      code: 'start-failed',
    });
  });
  const isTemporary = options.data === undefined;
  let running = started.nodes.length;
  let isStopping = false;
  const stop = memoized(async () => {
    isStopping = true;
    try {
      await child.call({ method: 'stop' });
    } finally {
      await child.end();
      // A child that was killed has left it behind.
      if (isTemporary) await rm(started.data, { recursive: true, force: true });
    }
  });
  const stopNode = async (index: number) => {
    if (isStopping) return stop();
    await child.call({ method: 'stopNode', index }).finally(() => {
      running -= 1;
      if (running === 0 && !isStopping) child.keepParentAlive(false);
    });
  };
  return {
    ...started,
    nodes: started.nodes.map((node, index) => ({ ...node, stop: memoized(() => stopNode(index)) })),
    advanceTime: async (byOrTo) =>
      new Date(await child.call<string>({ method: 'advanceTime', byOrTo: encodeArgument(byOrTo) })),
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

class Child {
  readonly #process: ChildProcess;
  readonly #pending = new Map<number, (report: Exclude<ChildMessage, { type: 'log' }> | Error) => void>();
  readonly #ended: Promise<void>;
  #failure: Error | null = null;
  #nextId = 0;
  #keepsParentAlive = true;

  constructor({ path, env }: Runtime, program: string, onLog: (entry: LogEntry) => void) {
    // It prints only if it crashes.
    this.#process = spawn(path, [program], {
      env: { ...MALLOC_SETTINGS, ...env },
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    this.#process.on('message', (report: ChildMessage) => {
      if (report.type === 'log') onLog(report.entry);
      else this.#pending.get(report.id)?.(report);
    });
    this.#ended = new Promise<string>((resolve) => {
      this.#process.on('error', (error) => resolve(`failed: ${error.message}`));
      this.#process.on('close', (code, signal) => resolve(`ended with ${signal ?? `exit code ${code}`}`));
    }).then((reason) => {
      this.#failure ??= new Error(`the child process that runs the nodes ${reason}`);
      for (const settle of this.#pending.values()) settle(this.#failure);
    });
  }

  /** Rejects with the child's error, or with one without a `code` if the child has ended. */
  call<T>(call: ParentMessage): Promise<T> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    const id = this.#nextId++;
    return new Promise((resolve, reject) => {
      this.#pending.set(id, (report) => {
        this.#pending.delete(id);
        this.#updateReference();
        if (report instanceof Error) reject(report);
        else if (report.type === 'error') reject(decodeError(report.error));
        else resolve(report.value as T);
      });
      this.#updateReference();
      // Sending fails only if the child has ended, which `#ended` explains better.
      if (this.#process.connected) this.#process.send({ id, call }, () => {});
    });
  }

  keepParentAlive(keeps: boolean): void {
    this.#keepsParentAlive = keeps;
    this.#updateReference();
  }

  /** Call it only when no node is running. */
  end(): Promise<void> {
    this.#failure ??= new Error('the server has stopped');
    this.keepParentAlive(true);
    if (this.#process.pid !== undefined) this.#process.kill('SIGKILL');
    return this.#ended;
  }

  #updateReference(): void {
    const method = this.#keepsParentAlive || this.#pending.size > 0 ? 'ref' : 'unref';
    this.#process[method]();
    this.#process.channel?.[method]?.();
  }
}
