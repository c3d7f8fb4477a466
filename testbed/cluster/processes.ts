import { type ChildProcess, spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { on, once } from 'node:events';
import { mkdtemp, rm, stat } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { MALLOC_SETTINGS } from '../../src/base/runtime/node-command.ts';
import { LAUNCHER } from '../built.ts';
import { waitsOf } from '../process-stats.ts';

const POLL_MS = 10;
/** The pause between attempts, as a share of the time waited so far: the awaited process may need the CPU. */
const POLL_SHARE = 0.05;
/** Twenty-one nodes are slow to start on two busy cores. */
export const TIMEOUT_MS = 60_000;
/** A longer gap between two attempts means that the machine was suspended. It does not count as waiting. */
const SUSPENDED_MS = 30_000;

/** Below the ephemeral range: an outgoing connection could otherwise take a port while its node restarts. */
const [FIRST_PORT, PORTS] = [11_000, 21_000];
/** Concurrent test files have different PIDs, so they start far apart in the range. */
let portsTried = process.pid * 211;

/**
 * Ports that were free a moment ago. This process keeps the UDP port of the same number until it exits. Otherwise, another test file
 * could take the port while its node is down, and answer in that node's place.
 */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = FIRST_PORT + (portsTried++ % PORTS);
    const claim = createSocket('udp4').unref();
    try {
      await once(claim.bind(port, '127.0.0.1'), 'listening');
      const server = createServer().listen(port, '127.0.0.1');
      await once(server, 'listening');
      ports.push(port);
      server.close();
    } catch (error) {
      claim.close();
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error;
    }
  }
  return ports;
}

/**
 * Retries `attempt` until it returns a non-null value. The timeout only catches hangs; it asserts nothing about speed.
 */
export async function eventually<T>(
  what: string,
  attempt: () => Promise<T | null>,
  within = TIMEOUT_MS,
): Promise<T> {
  let since = performance.now();
  for (let last = since; ;) {
    const now = performance.now();
    if (now - last > SUSPENDED_MS) since += now - last;
    last = now;
    const result = await attempt();
    if (result !== null) return result;
    const waited = performance.now() - since;
    if (waited > within) throw new Error(`timed out after ${within} ms: ${what}`);
    await pause(Math.max(POLL_MS, waited * POLL_SHARE));
  }
}

/** The body of a POST /config that makes `nodes` the members. */
export function configOf(nodes: readonly NodeProcess[]): string {
  return JSON.stringify({ actors: nodes.map(({ node }) => node) });
}

export interface Response {
  readonly status: number;
  readonly headers: Headers;
  readonly body: string;
}

const GRPC_HOST = '127.0.0.3';

/** Makes a node serve gRPC on the number of its HTTP port, at another loopback address. */
export function grpcFlags(port: number): string[] {
  return ['--grpc', `${GRPC_HOST}:${port}`];
}

export const REDIS_HOST = '127.0.0.2';

/** Like `grpcFlags`, for the Redis protocol. */
export function redisFlags(port: number): string[] {
  return ['--redis', `${REDIS_HOST}:${port}`];
}

/** The command that runs a module, or a launcher, which chooses its own Node.js and flags. */
export function commandOf(program: string): string[] {
  const { nodeFlags } = NodeProcess;
  const variables = Object.entries(MALLOC_SETTINGS).map((setting) => setting.join('='));
  if (/\.m?[jt]s$/.test(program)) return ['env', ...variables, process.execPath, ...nodeFlags, program];
  return nodeFlags.length === 0 ? [program] : ['env', `NODE_OPTIONS=${nodeFlags.join(' ')}`, program];
}

/** One node in its own process. */
export class NodeProcess {
  /** A command that execs every node, such as `chrt --batch 0`. */
  static wrapper: readonly string[] = [];
  /** Additional Node.js flags for every node, such as `--cpu-prof`. */
  static nodeFlags: readonly string[] = [];
  /** Flags of `quorate start` for every node. A node's own flags override them. */
  static defaultFlags: readonly string[] = [];
  /** The entry point of nodes that are given none. */
  static defaultProgram = LAUNCHER;
  /** The loopback address of all nodes. */
  static host = '127.0.0.1';
  readonly id: string;
  readonly node: string;
  /** `https:` if the node accepts only TLS. */
  protocol: 'http:' | 'https:';
  /** Additional flags for the next start. */
  extraFlags: readonly string[] = [];
  /** The entry point for the next start: a module, or a package's `bin/quorate`. */
  program: string;
  /** A shell command to run before each start. */
  before = 'true';
  readonly #port: number;
  readonly #data: string;
  readonly #flags: readonly string[];
  #child: ChildProcess | null = null;
  /** Resolves once the process has exited and all of its output has been read. */
  #closed: Promise<unknown> = Promise.resolve();
  #log = '';

  constructor(
    id: string,
    port: number,
    data: string,
    flags: readonly string[],
    program = NodeProcess.defaultProgram,
  ) {
    this.program = program;
    this.id = id;
    this.node = port === 7777 ? NodeProcess.host : `${NodeProcess.host}:${port}`;
    this.protocol = flags.includes('--tls-cert') ? 'https:' : 'http:';
    this.#port = port;
    this.#data = data;
    this.#flags = ['--listen', `${NodeProcess.host}:${port}`, ...flags];
  }

  get url(): string {
    return `${this.protocol}//${NodeProcess.host}:${this.#port}`;
  }

  /** Requires `grpcFlags`. */
  get grpcAddress(): string {
    return `${GRPC_HOST}:${this.#port}`;
  }

  /** Everything that the node has written to stderr, across restarts. */
  get log(): string {
    return this.#log;
  }

  get pid(): number {
    const pid = this.#child?.pid;
    if (pid === undefined) throw new Error(`node ${this.id} is not running`);
    return pid;
  }

  /** The exit code or signal of a process that has ended without `stop` or `exited`, and otherwise null. */
  get unexpectedExit(): number | string | null {
    return this.#child?.exitCode ?? this.#child?.signalCode ?? null;
  }

  /** Starts the node and waits until it responds. `before` is a shell command to run first, such as a ulimit. */
  async start(before = this.before): Promise<void> {
    const command = [...commandOf(this.program), 'start', this.id, '--data', this.#data];
    const shell = [
      '-c',
      `${before} && exec "$@"`,
      'sh',
      ...NodeProcess.wrapper,
      ...command,
      ...NodeProcess.defaultFlags,
      ...this.#flags,
      ...this.extraFlags,
    ];
    const child = spawn('/bin/sh', shell, { stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
    this.#child = child;
    this.#closed = once(child, 'close');
    child.stderr?.on('data', (chunk: Buffer) => {
      this.#log += chunk.toString();
    });
    await this.#until('is live', '/livez');
  }

  /** Waits until the node can serve linearizable operations. */
  async ready(): Promise<void> {
    await this.#until('is ready', '/readyz');
  }

  signal(signal: 'SIGSTOP' | 'SIGCONT' | 'SIGUSR1' | 'SIGKILL'): void {
    this.#child?.kill(signal);
  }

  /** Sends a message to a module that was preloaded into the node, and returns `field` of the first reply that has it. */
  async ask<T>(message: string, field: string): Promise<T> {
    const child = this.#child;
    if (child?.connected) {
      const replies = on(child, 'message', {
        close: ['disconnect'],
        signal: AbortSignal.timeout(TIMEOUT_MS),
      });
      child.send(message);
      for await (const [reply] of replies) if (field in reply) return reply[field];
    }
    throw new Error(`node ${this.id} is not running`);
  }

  /** Sends `signal` and waits for the exit. Returns the exit code, or null if the signal killed the process. */
  async stop(signal: 'SIGKILL' | 'SIGTERM' | 'SIGINT' | 'SIGHUP'): Promise<number | null> {
    const child = this.#child;
    child?.kill(signal);
    if (child !== null && signal !== 'SIGKILL') {
      await eventually(
        `node ${this.id} exits on ${signal}`,
        async () => child.exitCode ?? child.signalCode,
      ).catch((error: Error) => {
        error.message += `\n${this.#log}`;
        throw error;
      });
    }
    return this.exited();
  }

  /** Waits for the exit. Returns the exit code, or null if a signal killed the process. */
  async exited(): Promise<number | null> {
    const child = this.#child;
    await this.#closed;
    this.#child = null;
    return child?.exitCode ?? null;
  }

  async request(
    method: 'GET' | 'POST' | 'PUT' | 'DELETE',
    path: string,
    body?: string,
    token?: string,
  ): Promise<Response> {
    const response = await fetch(`${this.url}${path}`, {
      method,
      headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
      ...(body === undefined ? {} : { body }),
    }).catch((error: Error) => {
      error.message += `: ${method} ${path} at node ${this.id}: ${error.cause}\n${this.#log}`;
      throw error;
    });
    return { status: response.status, headers: response.headers, body: await response.text() };
  }

  async #until(what: string, path: string): Promise<void> {
    await eventually(`node ${this.id} ${what}`, async () => {
      if (this.unexpectedExit !== null) throw new Error(`node ${this.id} exited with ${this.unexpectedExit}`);
      return this.request('GET', path).then(
        ({ status }) => (status === 200 ? true : null),
        () => null,
      );
    }).catch((error: Error) => {
      error.message += `\n${this.#log}`;
      if (this.#child !== null && this.unexpectedExit === null)
        error.message += `\nIts threads:\n${waitsOf(this.pid)}`;
      throw error;
    });
  }
}

/** Ten times the default, because a busy machine can pause any process for that long. A killed peer is still noticed at once. */
export const PATIENT_PEER_TIMEOUT = '5s';

/**
 * Makes all nodes that this test file starts wait for peers that the machine has paused, until the result is called. It sets a variable,
 * which `quorate cluster` passes on to its nodes, and which releases without that setting ignore.
 */
export function toleratePauses(): () => void {
  const { defaultFlags } = NodeProcess;
  const { QUORATE_PEER_TIMEOUT: previous } = process.env;
  process.env.QUORATE_PEER_TIMEOUT = PATIENT_PEER_TIMEOUT;
  NodeProcess.defaultFlags = ['--commit-timeout', '30s', '--read-timeout', '30s'];
  return () => {
    NodeProcess.defaultFlags = defaultFlags;
    if (previous === undefined) delete process.env.QUORATE_PEER_TIMEOUT;
    else process.env.QUORATE_PEER_TIMEOUT = previous;
  };
}

/** Either the same flags for all nodes, or a function of each node's port. */
type Flags = readonly string[] | ((port: number) => readonly string[]);

/** Returns the violations in a cluster's trace files. The trace of a node that was killed may end early. */
export type TraceCheck = (files: readonly string[], wasKilled: boolean) => string[];

interface Traces {
  readonly files: readonly string[];
  readonly check: TraceCheck;
}

/** Nodes on loopback, with their data in a temporary directory. */
export class ProcessCluster {
  /** Every node that was started, whether or not it is a member. */
  readonly nodes: NodeProcess[];
  readonly directory: string;
  readonly #flags: Flags;
  /** Null if tracing is off, or the traces no longer cover all events. */
  #traces: Traces | null;

  private constructor(nodes: NodeProcess[], directory: string, flags: Flags, traces: Traces | null) {
    this.nodes = nodes;
    this.directory = directory;
    this.#flags = flags;
    this.#traces = traces;
  }

  /**
   * Starts nodes without configuring them. With `check`, they write traces, which must pass it in the end. `before` has a shell
   * command for each to run before every start.
   */
  static async spawn(
    size: number,
    flags: Flags = [],
    check: TraceCheck | false = false,
    program = NodeProcess.defaultProgram,
    before: readonly string[] = [],
  ): Promise<ProcessCluster> {
    const directory = await mkdtemp(join(tmpdir(), 'quorate-spec-'));
    const ports = await freePorts(size);
    const traces = check ? { files: ports.map((port) => join(directory, `${port}.ndjson`)), check } : null;
    const nodes = ports.map((port, index) => {
      const trace = traces?.files[index];
      const traced = trace === undefined ? [] : ['--trace', trace];
      return new NodeProcess(
        String(index + 1),
        port,
        directory,
        [...flagsFor(port, flags), ...traced],
        program,
      );
    });
    for (const [index, node] of nodes.entries()) node.before = before[index] ?? node.before;
    const cluster = new ProcessCluster(nodes, directory, flags, traces);
    return cluster.#once(() => Promise.all(nodes.map((node) => node.start())));
  }

  /** Starts and configures nodes, and waits until they are ready. */
  static async start(
    size: number,
    flags: Flags = [],
    check: TraceCheck | false = false,
    program = NodeProcess.defaultProgram,
  ): Promise<ProcessCluster> {
    return (await ProcessCluster.spawn(size, flags, check, program)).configure();
  }

  /** Posts the initial configuration, and waits until all nodes are ready. */
  configure(token?: string, config = this.config): Promise<this> {
    return this.#once(async () => {
      await Promise.all(this.nodes.map((node) => node.request('POST', '/config', config, token)));
      await Promise.all(this.nodes.map((node) => node.ready()));
    });
  }

  /** Returns this cluster once `begin` resolves. Disposes of the cluster if it rejects. */
  async #once(begin: () => Promise<unknown>): Promise<this> {
    try {
      await begin();
    } catch (error) {
      await this.dispose();
      throw error;
    }
    return this;
  }

  get config(): string {
    return configOf(this.nodes);
  }

  /** Starts additional nodes without configuring them. */
  async add(count: number, program = NodeProcess.defaultProgram): Promise<NodeProcess[]> {
    const first = this.nodes.length + 1;
    const ports = await freePorts(count);
    const added = ports.map(
      (port, index) =>
        new NodeProcess(String(first + index), port, this.directory, flagsFor(port, this.#flags), program),
    );
    this.nodes.push(...added);
    await Promise.all(added.map((node) => node.start()));
    return added;
  }

  /** The logs of all nodes. */
  get logs(): string {
    return this.nodes.map(({ id, log }) => `node ${id}:\n${log}`).join('\n');
  }

  /** Creates a node that is not part of the cluster but shares its directory. The caller must start and stop it. */
  another(id: string, port: number): NodeProcess {
    return new NodeProcess(id, port, this.directory, []);
  }

  /** The node's data directory. */
  home(node: NodeProcess): string {
    return join(this.directory, node.id);
  }

  /** Removes the node's data, as if its disk were lost. */
  async lose(node: NodeProcess): Promise<void> {
    await rm(this.home(node), { recursive: true });
    const isNew =
      (await stat(this.#traces?.files[this.nodes.indexOf(node)] ?? '').catch(() => null))?.size === 0;
    // The trace checker does not model lost disks.
    if (!isNew) this.#traces = null;
  }

  /** Stops all nodes, and returns the violations in their traces. `check` replaces the one that the cluster was started with. */
  async examineTraces(check?: TraceCheck): Promise<string[]> {
    const codes = await Promise.all(this.nodes.map((node) => node.stop('SIGTERM')));
    if (this.#traces === null) return [];
    const violations = (check ?? this.#traces.check)(this.#traces.files, codes.includes(null));
    this.#traces = null;
    return violations;
  }

  async dispose(): Promise<void> {
    for (const node of this.nodes) node.signal('SIGCONT');
    await Promise.all(this.nodes.map((node) => node.stop('SIGKILL')));
    const violations = this.#traces?.check(this.#traces.files, true) ?? [];
    await rm(this.directory, { recursive: true, force: true });
    if (violations.length > 0) throw new Error(violations.join('\n'));
  }
}

function flagsFor(port: number, flags: Flags): readonly string[] {
  return typeof flags === 'function' ? flags(port) : flags;
}
