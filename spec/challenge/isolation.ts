/** Runs the tarball in a nearly empty root directory and its own network namespace. Requires root. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, chown, copyFile, mkdir, mkdtemp, readdir, readlink, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { eventually } from '../../testbed/cluster/processes.ts';
import type { AgentRequest, AgentResponse } from './agent.ts';

export type Environment = Readonly<Record<string, string>>;

const execute = promisify(execFile);
const AGENT = fileURLToPath(new URL('agent.ts', import.meta.url));
/** The UID of `nobody`. The isolated root has no user database. */
export const UID = 65_534;

export class Network {
  readonly #agent: ChildProcess;

  private constructor(agent: ChildProcess) {
    this.#agent = agent;
  }

  static async open(): Promise<Network> {
    const agent = spawn('unshare', ['--net', process.execPath, AGENT], {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
    const failed = once(agent, 'exit').then(() =>
      Promise.reject(new Error('cannot create a network namespace')),
    );
    await Promise.race([once(agent, 'message'), failed]);
    return new Network(agent);
  }

  get file(): string {
    return `/proc/${this.#agent.pid}/ns/net`;
  }

  /** Only one request may be in flight at a time. */
  async request(
    method: AgentRequest['method'],
    path: string,
    body: string | null = null,
  ): Promise<AgentResponse> {
    this.#agent.send({ method, path, body } satisfies AgentRequest);
    const [answer]: AgentResponse[] = await once(this.#agent, 'message');
    if (answer === undefined) throw new Error('no response');
    return answer;
  }

  close(): void {
    this.#agent.kill('SIGKILL');
  }
}

/** A running process from the tarball. */
export class Program {
  readonly #child: ChildProcess;
  readonly #network: Network;
  readonly #exited: Promise<unknown>;
  output = '';

  constructor(child: ChildProcess, network: Network) {
    this.#child = child;
    this.#network = network;
    this.#exited = once(child, 'close');
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on('data', (chunk: Buffer) => {
        this.output += chunk.toString();
      });
    }
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  /** Waits until the node responds. */
  async live(): Promise<void> {
    await eventually('the node responds', async () => {
      if (this.#child.exitCode !== null) throw new Error(this.output);
      return (await this.#network.request('GET', '/livez')).status === 200 ? true : null;
    });
  }

  /** Waits for the exit. Returns the exit code, or null if a signal killed the process. */
  async exited(): Promise<number | null> {
    await this.#exited;
    return this.#child.exitCode;
  }

  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<number | null> {
    this.#child.kill(signal);
    return this.exited();
  }
}

/** A chroot that contains only /tmp, a static busybox as /bin/sh, and the extracted tarball. */
export class Chroot {
  readonly #directory: string;
  readonly #networks: Network[] = [];
  readonly #programs: Program[] = [];

  private constructor(directory: string) {
    this.#directory = directory;
  }

  static async create(): Promise<Chroot> {
    const chroot = new Chroot(await mkdtemp(join(tmpdir(), 'quorate-challenge-')));
    await chmod(chroot.path('/'), 0o755);
    await mkdir(chroot.path('/bin'));
    await copyFile('/bin/busybox', chroot.path('/bin/sh'));
    await mkdir(chroot.path('/tmp'));
    await chmod(chroot.path('/tmp'), 0o1777);
    return chroot;
  }

  /** Converts a path inside the chroot to a host path. */
  path(within: string): string {
    return join(this.#directory, within);
  }

  /** Extracts the tarball, overwriting existing files. */
  async extract(archive: string): Promise<void> {
    await execute('tar', ['-xzf', archive, '-C', this.#directory]);
    await this.chown('/challenge', UID);
  }

  /** Copies the files that `other` has extracted. */
  async copy(other: Chroot): Promise<void> {
    await execute('cp', ['-a', other.path('/challenge'), this.#directory]);
  }

  async chown(path: string, uid: number): Promise<void> {
    await chown(this.path(path), uid, uid);
  }

  async network(): Promise<Network> {
    const network = await Network.open();
    this.#networks.push(network);
    return network;
  }

  spawn(network: Network, command: readonly string[], environment: Environment = {}): Program {
    const confined = ['chroot', `--userspec=${UID}:${UID}`, '--groups=', this.#directory];
    const child = spawn('nsenter', [`--net=${network.file}`, ...confined, ...command], {
      env: { PATH: process.env.PATH, ...environment },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const program = new Program(child, network);
    this.#programs.push(program);
    return program;
  }

  /** Runs a command to completion. */
  async run(command: readonly string[], environment: Environment = {}): Promise<Program> {
    const program = this.spawn(await this.network(), command, environment);
    await program.exited();
    return program;
  }

  /** The PIDs of the processes in this chroot. */
  async processes(): Promise<number[]> {
    const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name));
    const roots = await Promise.all(pids.map((pid) => readlink(`/proc/${pid}/root`).catch(() => null)));
    return pids.filter((_, index) => roots[index] === this.#directory).map(Number);
  }

  async remove(): Promise<void> {
    await Promise.all(this.#programs.map((program) => program.stop('SIGKILL')));
    for (const network of this.#networks) network.close();
    await rm(this.#directory, { recursive: true, force: true });
  }
}

/** Returns the reason why this machine cannot isolate processes, or null if it can. */
export async function obstacle(): Promise<string | null> {
  if (process.getuid?.() !== 0) return 'requires root';
  try {
    const chroot = await Chroot.create();
    try {
      const shell = await chroot.run(['/bin/sh', '-c', ':']);
      return (await shell.exited()) === 0 ? null : shell.output;
    } finally {
      await chroot.remove();
    }
  } catch (error) {
    return String(error);
  }
}
