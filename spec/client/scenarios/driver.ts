/** Talks to a program that wraps a client. README.md describes the protocol. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

export interface Charge {
  readonly name: string;
  readonly amount: string;
  readonly min?: string;
  readonly max?: string;
}

export type Command =
  | { op: 'connect'; nodes: readonly string[]; token: string; timeoutMs: number; attemptTimeoutMs: number }
  | { op: 'add'; name: string; amount: string; key?: string; limit?: string }
  | { op: 'addAll'; counters: readonly Charge[]; key?: string }
  | { op: 'addMany'; counters: readonly (Charge & { key?: string })[] }
  | { op: 'get'; name: string }
  | { op: 'getMany'; names: readonly string[] }
  | { op: 'set'; name: string; value: string }
  | { op: 'delete'; name: string }
  | { op: 'list'; prefix: string }
  | { op: 'sum'; prefix: string }
  | { op: 'available'; name: string }
  | { op: 'watch'; name: string; until: string }
  | { op: 'hold'; name: string; amount: string; id: string; ttlMs: number; limit?: string }
  | { op: 'setPlan'; name: string; plan: string; key?: string }
  | { op: 'block'; name: string; id: string }
  | { op: 'unblock'; name: string; id: string }
  | { op: 'grant'; name: string; id: string; amount: string }
  | { op: 'usage'; name: string }
  | { op: 'start'; name: string; amount: string; ttlMs: number; limit?: string }
  | { op: 'report'; amount: string }
  | { op: 'finish'; report?: string; fails?: true }
  | { op: 'close' }
  | { op: 'together'; commands: readonly Command[] };

export interface Reply {
  readonly outcome: 'ok' | 'rejected' | 'contention' | 'not-counted' | 'mismatch' | 'unknown';
  readonly value?: string;
  readonly code?: string;
  readonly replayed?: boolean;
  readonly retryAfter?: number | null;
  readonly key?: string | null;
  readonly names?: readonly string[];
  readonly replies?: readonly Reply[];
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
