/** Talks to a program that wraps a client. README.md describes the protocol. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

export type Command =
  | { op: 'connect'; nodes: readonly string[]; token: string; timeoutMs: number; attemptTimeoutMs: number }
  | { op: 'add'; name: string; amount: string; key?: string; limit?: string }
  | { op: 'start'; name: string; amount: string; ttlMs: number; limit?: string }
  | { op: 'finish'; report?: string; fails?: true };

export interface Reply {
  readonly outcome: 'ok' | 'rejected' | 'not-counted' | 'mismatch' | 'unknown';
  readonly value?: string;
  readonly code?: string;
  readonly replayed?: boolean;
  readonly retryAfter?: number | null;
}

export class Driver {
  /** The commands, the replies and the standard error. A test clears it. */
  transcript = '';
  readonly #child;
  readonly #replies;

  /** `command` is for the shell. */
  constructor(command: string, env: NodeJS.ProcessEnv = {}) {
    const cwd = join(import.meta.dirname, '../../..');
    this.#child = spawn('sh', ['-c', command], { cwd, env: { ...process.env, ...env }, detached: true });
    this.#replies = createInterface(this.#child.stdout)[Symbol.asyncIterator]();
    this.#child.stdin.on('error', () => {});
    this.#child.stderr.on('data', (chunk) => {
      this.transcript += chunk;
    });
  }

  async send(command: Command): Promise<Reply> {
    const line = JSON.stringify(command);
    this.transcript += `> ${line}\n`;
    this.#child.stdin.write(`${line}\n`);
    const { value, done } = await this.#replies.next();
    if (done) throw new Error('the driver has exited');
    this.transcript += `< ${value}\n`;
    return JSON.parse(value);
  }

  stop(): void {
    const { pid, exitCode, signalCode } = this.#child;
    if (pid !== undefined && exitCode === null && signalCode === null) process.kill(-pid, 'SIGKILL');
  }
}
