/** `quorate cluster`: a local cluster for development and testing, with one process per node. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { count as formatCount } from '../../../dashboard/format.ts';
import { Model } from '../../../dashboard/model.ts';
import { SYSTEM_CLOCK } from '../../base/clock.ts';
import { makeNonBlocking } from '../../base/observe/stdio.ts';
import { MALLOC_SETTINGS, nodeCommand } from '../../base/runtime/node-command.ts';
import { type Address, DEFAULT_PORT } from '../../consensus/index.ts';
import { createPeerClient, type RequestPeer } from '../../consensus/io.ts';
import {
  consecutivePorts,
  freePorts,
  LOOPBACK,
  type LocalCluster,
  loopbackAddress,
  portsProblem,
  probe,
  requiredPorts,
  savePorts,
} from '../node/local-ports.ts';
import { DEMO_POLICIES, Demo } from './demo.ts';
import { STORE_FAILED } from './exit.ts';
import { introduction } from './introduction.ts';
import { ignoredVariables, memberEnvironment } from './local-environment.ts';
import { prepareTraces, traceFileOf } from './local-traces.ts';
import { onStop } from './run.ts';

export interface ClusterOptions extends LocalCluster {
  readonly policies?: string;
  /** It replaces `policies`, and rules out `data`. */
  readonly demo?: true;
  /** The directory for the nodes' traces. */
  readonly trace?: string;
}

interface LocalMember {
  readonly id: string;
  readonly node: Address;
  readonly url: string;
  readonly process: ChildProcess;
  readonly exited: Promise<unknown>;
  /** Known once the member is listening. */
  redisUrl: string | null;
  readonly grpcAddress: string | null;
  stage: 'starting' | 'listening' | 'configured';
}

/** Returns a short status for each member. */
type Poll = () => Promise<readonly string[]>;

const DEFAULT_REDIS_PORT = 6379;
const READY = 'ready';
const STARTUP_POLL_INTERVAL_MS = 50;
const STATUS_INTERVAL_MS = 1_000;
/** The time allowed without any progress. On a slow machine, one stage can take minutes. */
const STARTUP_TIMEOUT_MS = 300_000;

/** Runs until a signal stops it. Resolves with the exit code. */
export async function runCluster(options: ClusterOptions): Promise<number> {
  const { data, trace } = options;
  const problem = portsProblem(options);
  if (problem !== null) throw new Error(problem);
  for (const line of ignoredVariables(process.env, options.demo === true)) console.error(line);
  const ids = Array.from({ length: options.nodes }, (_, index) => idOf(index));
  if (trace) prepareTraces(trace, ids, data);
  const members: LocalMember[] = [];
  const peers = createPeerClient(SYSTEM_CLOCK);
  const stopping = new AbortController();
  const stop = () => {
    stopping.abort();
    void peers.close();
  };
  onStop(stop, () => kill(members, 'SIGKILL'));
  // The members must be configured and stopped even if the terminal is paused or gone.
  makeNonBlocking(process.stdout, (lines) => console.log(`\n${lines} lines of output were dropped.`));
  makeNonBlocking(process.stderr);
  const directory = data ?? (await mkdtemp(join(tmpdir(), 'quorate-')));
  let traffic: Promise<void> | undefined;
  try {
    const settings = options.demo ? await withDemoPolicies(options, directory) : options;
    const redis = await redisPorts(options);
    for (const [index, port] of (await httpPorts(options)).entries())
      members.push(spawnMember(index, port, redis[index] ?? 0, directory, settings));
    for (const index of members.keys())
      void restartAfterFailure(members, index, directory, settings, stopping.signal);
    const nodes = members.map(({ node }) => node);
    const poll = () => Promise.all(members.map((member) => stateOf(member, nodes, peers.requestPeer)));
    await untilReady(members, poll, stopping.signal);
    if (options.demo) {
      const urls = members.map(({ url }) => url);
      const demo = new Demo(urls, stopping.signal);
      await demo.seed();
      traffic = demo.sendTraffic();
    }
    if (!stopping.signal.aborted) console.log(await introduction(members, settings));
    const rates = ratesOf(members, peers.requestPeer);
    await showStatus(members, poll, rates, stopping.signal);
    return 0;
  } finally {
    stopping.abort();
    kill(members, 'SIGTERM');
    await Promise.all([traffic, ...members.map(({ exited }) => exited)]);
    if (data === undefined) await rm(directory, { recursive: true, force: true });
  }
}

async function withDemoPolicies(options: ClusterOptions, directory: string): Promise<ClusterOptions> {
  const policies = join(directory, 'policies.yaml');
  await writeFile(policies, DEMO_POLICIES);
  return { ...options, policies };
}

/** Unless ports are required, uses consecutive ones from 7777 if they are all free, and ephemeral ones otherwise. */
async function httpPorts(options: LocalCluster): Promise<number[]> {
  const { nodes, data } = options;
  const required = await requiredPorts(options);
  // Check first, so that the ports of a cluster that can't start are not saved.
  const ports = await (required === null
    ? freePorts(consecutivePorts(DEFAULT_PORT, nodes))
    : probe(required));
  if (data !== undefined) await savePorts(data, ports);
  return ports;
}

/** Likewise from 6379. Empty if each node should pick an ephemeral port. */
async function redisPorts({ nodes, redisPort }: LocalCluster): Promise<number[]> {
  const ports = probe(consecutivePorts(redisPort ?? DEFAULT_REDIS_PORT, nodes));
  return redisPort === undefined ? ports.catch(() => []) : ports;
}

function idOf(index: number): string {
  return String(index + 1);
}

function spawnMember(
  index: number,
  port: number,
  redisPort: number,
  data: string,
  { policies, grpcPort, trace }: ClusterOptions,
): LocalMember {
  const id = idOf(index);
  const grpcAddress = grpcPort === undefined ? null : `${LOOPBACK}:${grpcPort + index}`;
  const address = `${LOOPBACK}:${port}`;
  const [, script = ''] = process.argv;
  const [command, ...loaded] = nodeCommand();
  const node = [...loaded, ...process.execArgv, script];
  const addresses = ['--listen', address, '--advertise', address, '--redis', `${LOOPBACK}:${redisPort}`];
  const flags = [...addresses, '--data', data];
  if (policies !== undefined) flags.push('--policies', policies);
  if (grpcAddress !== null) flags.push('--grpc', grpcAddress);
  if (trace) flags.push('--trace', traceFileOf(trace, id));
  // Over the IPC channel, the member detects when this process exits and reports when it is listening.
  const child = spawn(command, [...node, 'start', id, ...flags], {
    env: { ...MALLOC_SETTINGS, ...memberEnvironment(process.env) },
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  const member: LocalMember = {
    id,
    node: loopbackAddress(port),
    url: `http://${address}`,
    process: child,
    exited: once(child, 'exit'),
    redisUrl: null,
    grpcAddress,
    stage: 'starting',
  };
  child.once('message', (listening: { readonly redisPort: number }) => {
    member.redisUrl = `redis://${LOOPBACK}:${listening.redisPort}`;
    member.stage = 'listening';
  });
  return member;
}

/** A node that finds damage exits, and repairs itself when it starts again. One that can't exits before it listens, and stays down. */
async function restartAfterFailure(
  members: LocalMember[],
  index: number,
  data: string,
  options: ClusterOptions,
  stopping: AbortSignal,
): Promise<void> {
  const member = members[index] as LocalMember;
  await member.exited.catch(() => {});
  if (stopping.aborted || member.process.exitCode !== STORE_FAILED || member.redisUrl === null) return;
  const portOf = (url: string) => Number(url.split(':').at(-1));
  members[index] = spawnMember(index, portOf(member.url), portOf(member.redisUrl), data, options);
  return restartAfterFailure(members, index, data, options, stopping);
}

/** Also configures a member that has just started listening. */
async function stateOf(
  member: LocalMember,
  nodes: readonly Address[],
  requestPeer: RequestPeer,
): Promise<string> {
  if (member.stage === 'listening') {
    const status = await requestPeer(member.node, '/status', { accept: 'application/json' });
    // The other members add it back, and it would reject the node list.
    if (status?.status === 200 && JSON.parse(status.body).awaitsRepair) member.stage = 'configured';
  }
  if (member.stage === 'listening') {
    const result = await requestPeer(member.node, '/config', { json: { actors: nodes } });
    if (result?.status === 200 || result?.status === 202) member.stage = 'configured';
    // A node that has just found damage responds with 503, and is about to be restarted.
    else if (result !== null && result.status !== 503)
      throw new Error(`node ${member.id} rejected the configuration: ${result.body}`);
  }
  const response = member.stage === 'configured' ? await requestPeer(member.node, '/readyz') : null;
  if (hasExited(member)) return 'exited';
  if (member.stage !== 'configured') return member.stage;
  if (response === null) return 'not responding';
  return response.status === 200 ? READY : 'not ready';
}

function hasExited({ process: { exitCode, signalCode } }: LocalMember): boolean {
  return exitCode !== null || signalCode !== null;
}

/** Resolves when all members are ready or `stopping` aborts. Rejects if a member exits or startup stalls. */
async function untilReady(members: readonly LocalMember[], poll: Poll, stopping: AbortSignal): Promise<void> {
  const status = new StatusLine(members);
  let previous = '';
  let changedAt = performance.now();
  try {
    while (!stopping.aborted) {
      const states = await poll();
      if (stopping.aborted) return;
      if (previous !== `${states}`) changedAt = performance.now();
      previous = `${states}`;
      const idleMs = performance.now() - changedAt;
      status.show(states, idleMs < 1_000 ? '' : ` (for ${Math.floor(idleMs / 1_000)} s)`);
      if (states.every((state) => state === READY)) return;
      const exited = members.find(hasExited);
      if (exited !== undefined) throw new Error(`node ${exited.id} failed to start; see its error above`);
      if (idleMs > STARTUP_TIMEOUT_MS)
        throw new Error(`the nodes made no progress for ${STARTUP_TIMEOUT_MS / 60_000} minutes`);
      await wait(STARTUP_POLL_INTERVAL_MS, stopping);
    }
  } finally {
    status.end();
  }
}

/** Returns a function that summarizes the current load, or returns an empty string if no node responds. */
function ratesOf(members: readonly LocalMember[], requestPeer: RequestPeer): () => Promise<string> {
  const model = new Model();
  return async () => {
    const member = members.find((one) => !hasExited(one));
    const response = member === undefined ? null : await requestPeer(member.node, '/dashboard/nodes');
    if (response?.status !== 200) return '';
    const latest = model.update(JSON.parse(response.body), performance.now()).points.at(-1);
    return latest === undefined
      ? ''
      : ` · ${formatCount(latest.counted + latest.pending)} increments/s · ${formatCount(latest.reads)} reads/s`;
  };
}

async function showStatus(
  members: readonly LocalMember[],
  poll: Poll,
  rates: () => Promise<string>,
  stopping: AbortSignal,
): Promise<void> {
  const status = new StatusLine(members);
  while (!stopping.aborted) {
    const states = await poll();
    const latest = process.stdout.isTTY ? await rates() : '';
    if (!stopping.aborted) status.show(states, latest);
    if (!stopping.aborted && members.every(hasExited)) {
      status.end();
      throw new Error('all nodes have exited; see their errors above');
    }
    await wait(STATUS_INTERVAL_MS, stopping);
  }
  status.end();
}

/** Updates one line in place on a terminal, and otherwise prints one line per change. */
class StatusLine {
  readonly #members: readonly LocalMember[];
  #shown = '';

  constructor(members: readonly LocalMember[]) {
    this.#members = members;
  }

  /** `more` is text that changes constantly, so it is shown only on a terminal. */
  show(states: readonly string[], more: string): void {
    const { isTTY, columns } = process.stdout;
    const line = this.#members.map(({ id }, index) => `node ${id} ${states[index]}`).join(' · ');
    if (isTTY) process.stdout.write(`\r\x1b[K${`${line}${more}`.slice(0, (columns || Infinity) - 1)}`);
    else if (line !== this.#shown) console.log(line);
    this.#shown = line;
  }

  end(): void {
    if (process.stdout.isTTY) process.stdout.write('\n');
  }
}

function wait(ms: number, stopping: AbortSignal): Promise<void> {
  return pause(ms, undefined, { signal: stopping }).catch(() => {});
}

function kill(members: readonly LocalMember[], signal: 'SIGTERM' | 'SIGKILL'): void {
  for (const member of members) if (!hasExited(member)) member.process.kill(signal);
}
