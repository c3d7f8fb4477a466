import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { openSync, readFileSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { Agent } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import { exchange, type Target } from '../history/load.ts';

/** The instances run as the user `nobody`. */
export const UID = 65_534;
const PORT = 7777;
const POLL_MS = 10;
/** How long to wait for an instance. This only catches hangs; it asserts nothing about speed. */
const TIMEOUT_MS = 30_000;

export interface InstanceOptions {
  readonly id: number;
  readonly address: NodeId;
  /** Its host name, and the file that it sees as /etc/resolv.conf. Null if the cluster lists it by address. */
  readonly dns: { readonly name: string; readonly resolvConf: string } | null;
  /** The path of its network namespace. */
  readonly namespace: string;
  /** The directory that contains `challenge`. */
  readonly folder: string;
  readonly logFile: string;
  /** Null disables tracing. */
  readonly traceFile: string | null;
  readonly env: Readonly<Record<string, string>>;
}

export interface ResourceUsage {
  readonly rssBytes: number;
  readonly fds: number;
}

/** Null if the process has exited. Until it is reaped, it still has a status file, but no memory. */
export async function usageOf(pid: number): Promise<ResourceUsage | null> {
  try {
    const status = await readFile(`/proc/${pid}/status`, 'utf8');
    const [, kilobytes] = /VmRSS:\s+(\d+) kB/.exec(status) ?? [];
    const fds = await readdir(`/proc/${pid}/fd`);
    return kilobytes === undefined ? null : { rssBytes: Number(kilobytes) * 1_024, fds: fds.length };
  } catch {
    return null;
  }
}

/** What an instance's network namespace has counted so far, across restarts. */
export interface Traffic {
  /** Outgoing connections that were established. */
  readonly connections: number;
  /** Those that were refused or abandoned. */
  readonly failedConnections: number;
  readonly packets: number;
  /** The bytes sent, without the headers of IP and TCP. */
  readonly bytes: number;
}

const QUOTED_LOG_LINES = 20;
/** IPv4, and TCP with timestamps. */
const PACKET_HEADER_BYTES = 52;

/** One instance, run the way the challenge runs it: a black box with a port and a process. */
export class Instance implements Target {
  readonly id: number;
  readonly node: NodeId;
  readonly url: string;
  readonly logFile: string;
  readonly #options: InstanceOptions;
  readonly #agent = new Agent({ keepAlive: false });
  #child: ChildProcess | null = null;

  constructor(options: InstanceOptions) {
    this.#options = options;
    this.id = options.id;
    this.node = options.dns?.name ?? options.address;
    this.url = `http://${options.address}:${PORT}`;
    this.logFile = options.logFile;
  }

  get isRunning(): boolean {
    return this.#child !== null;
  }

  /** Starts the instance and waits until it responds. */
  async start(): Promise<void> {
    this.launch();
    await this.live();
  }

  /** Each wrapper execs the next, so the spawned process becomes the node itself. */
  launch(): void {
    const { id, namespace, folder, traceFile, dns } = this.#options;
    const log = openSync(this.logFile, 'a');
    // --pdeathsig kills the instance when the harness exits, for any reason.
    const nobody = [`--reuid=${UID}`, `--regid=${UID}`, '--clear-groups', '--pdeathsig=KILL'];
    const command = ['setpriv', ...nobody, './challenge/bin/challenge-executable', String(id)];
    const mount = 'mount --bind "$0" /etc/resolv.conf && exec "$@"';
    const resolver = dns === null ? [] : ['unshare', '--mount', 'sh', '-c', mount, dns.resolvConf];
    const child = spawn('nsenter', [`--net=${namespace}`, ...resolver, ...command], {
      cwd: folder,
      stdio: ['ignore', log, log],
      env: {
        PATH: process.env.PATH,
        ...this.#options.env,
        ...(traceFile === null ? {} : { QUORATE_TRACE: traceFile }),
        ...(dns === null ? {} : { QUORATE_ADVERTISE: dns.name }),
      },
    });
    child.on('error', () => {});
    this.#child = child;
  }

  async live(): Promise<void> {
    await this.#until('responds', async () => (await this.request('/counter/any/value')).status !== null);
  }

  async configure(nodes: readonly NodeId[]): Promise<void> {
    const { status, body } = await exchange(
      this.#agent,
      `${this.url}/config`,
      JSON.stringify({ actors: nodes }),
    );
    if (status !== 200) throw new Error(`instance ${this.id} returned ${status} for POST /config: ${body}`);
  }

  /** Waits until the instance reaches a majority. */
  async ready(): Promise<void> {
    await this.#until(
      'serves',
      async () => (await this.request('/counter/any/consistent_value')).status === 200,
    );
  }

  request(path: string, body: string | null = null) {
    return exchange(this.#agent, `${this.url}${path}`, body);
  }

  pause(): void {
    this.#child?.kill('SIGSTOP');
  }

  resume(): void {
    this.#child?.kill('SIGCONT');
  }

  async stop(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    const child = this.#child;
    if (child === null) return;
    this.#child = null;
    if (child.exitCode !== null || child.signalCode !== null) return;
    const exited = once(child, 'exit');
    child.kill(signal);
    await exited;
  }

  /** Waits until the instance exits on its own, and returns its exit code. */
  async exited(): Promise<number | null> {
    const child = this.#child;
    if (child === null) return null;
    if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
    this.#child = null;
    return child.exitCode;
  }

  async usage(): Promise<ResourceUsage | null> {
    const pid = this.#child?.pid;
    return pid === undefined ? null : usageOf(pid);
  }

  /** The instance must be running. */
  async traffic(): Promise<Traffic> {
    const files = ['snmp', 'netstat'].map((name) =>
      readFile(`/proc/${this.#child?.pid}/net/${name}`, 'utf8'),
    );
    const rows = (await Promise.all(files))
      .flatMap((text) => text.split('\n'))
      .map((line) => line.split(' '));
    const count = (group: string, name: string) => {
      const [names = [], values = []] = rows.filter(([first]) => first === `${group}:`);
      return Number(values[names.indexOf(name)]);
    };
    const [failedConnections, packets] = [count('Tcp', 'AttemptFails'), count('Ip', 'OutRequests')];
    return {
      connections: count('Tcp', 'ActiveOpens') - failedConnections,
      failedConnections,
      packets,
      bytes: count('IpExt', 'OutOctets') - PACKET_HEADER_BYTES * packets,
    };
  }

  async #until(what: string, holds: () => Promise<boolean>): Promise<void> {
    const deadline = performance.now() + TIMEOUT_MS;
    while (!(await holds())) {
      const child = this.#child;
      const hasEnded = child === null || child.exitCode !== null || child.signalCode !== null;
      if (hasEnded) throw this.#failure(`instance ${this.id} has exited`);
      if (performance.now() > deadline)
        throw this.#failure(`timed out after ${TIMEOUT_MS} ms: instance ${this.id} ${what}`);
      await pause(POLL_MS);
    }
  }

  /** The error quotes the log, because that is deleted along with the deployment. */
  #failure(message: string): Error {
    const lines = readFileSync(this.logFile, 'utf8').trimEnd().split('\n').slice(-QUOTED_LOG_LINES);
    return new Error(`${message} at ${new Date().toISOString()}. Its log ends with:\n${lines.join('\n')}`);
  }
}
