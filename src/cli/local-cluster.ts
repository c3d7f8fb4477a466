/** `quorate cluster`: a cluster on this machine to try things out, one process per node. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { count as formatCount } from '../../dashboard/format.ts';
import { Model } from '../../dashboard/model.ts';
import { DEFAULT_PORT, hostAndPort, nodeEndpoint, normalizeNode } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { NODE_FLAGS } from '../limits.ts';
import { createPeerClient, type RequestPeer } from '../transport/peer-client.ts';
import { onStop } from './run.ts';

export interface ClusterOptions {
  readonly nodes: number;
  /** Without it, the data are in a temporary directory that is removed at the end. */
  readonly data?: string;
}

interface Member {
  readonly id: string;
  readonly node: Address;
  readonly url: string;
  readonly process: ChildProcess;
  readonly exited: Promise<unknown>;
  stage: 'starting' | 'listening' | 'configured';
}

/** Returns the state of each member in a word or two. */
type Poll = () => Promise<readonly string[]>;

const HOST = '127.0.0.1';
const READY = 'ready';
const STARTUP_POLL_INTERVAL_MS = 50;
const STATUS_INTERVAL_MS = 1_000;
/** Limit without any progress. A slow machine may need minutes for one step. */
const STARTUP_TIMEOUT_MS = 300_000;

/** Runs until a signal stops it. Resolves with the exit code. */
export async function runCluster({ nodes: count, data }: ClusterOptions): Promise<number> {
  const members: Member[] = [];
  const peers = createPeerClient();
  const stopping = new AbortController();
  const stop = () => {
    stopping.abort();
    void peers.close();
  };
  onStop(stop, () => kill(members, 'SIGKILL'));
  // The terminal may be gone. The members must still be stopped.
  process.stdout.on('error', () => {});
  const directory = data ?? (await mkdtemp(join(tmpdir(), 'quorate-')));
  try {
    const nodes = await addresses(count, data);
    for (const [index, node] of nodes.entries())
      members.push(spawnMember(String(index + 1), node, directory));
    const poll = () => Promise.all(members.map((member) => stateOf(member, nodes, peers.requestPeer)));
    await untilReady(members, poll, stopping.signal);
    if (!stopping.signal.aborted) console.log(introduction(members, data));
    const rates = ratesOf(members, peers.requestPeer);
    await showStatus(members, { poll, rates }, stopping.signal);
    return 0;
  } finally {
    kill(members, 'SIGTERM');
    await Promise.all(members.map(({ exited }) => exited));
    if (data === undefined) await rm(directory, { recursive: true, force: true });
  }
}

/** Nodes find each other by their addresses, so kept data need the same addresses again. */
async function addresses(count: number, data: string | undefined): Promise<Address[]> {
  if (data === undefined) return freeAddresses(count);
  await mkdir(data, { recursive: true });
  const file = join(data, 'cluster.json');
  const text = await readFile(file, 'utf8').catch(() => null);
  if (text === null) {
    const nodes = await freeAddresses(count);
    await writeFile(file, `${JSON.stringify({ actors: nodes })}\n`);
    return nodes;
  }
  const { z } = await import('zod');
  const { actors: nodes } = z.object({ actors: z.array(z.string()) }).parse(JSON.parse(text));
  if (nodes.length === count) return nodes;
  throw new Error(
    `${file} has the addresses of ${nodes.length} nodes, not of ${count}: use --nodes ${nodes.length}`,
  );
}

/** Ports from 7777 on if all are free, otherwise any free ones. */
async function freeAddresses(count: number): Promise<Address[]> {
  const wanted = Array.from({ length: count }, (_, index) => DEFAULT_PORT + index);
  const ports = (await reserve(wanted).catch(() => null)) ?? (await reserve(wanted.map(() => 0)));
  return ports.map((port) => normalizeNode({ host: HOST, port }));
}

async function reserve(ports: readonly number[]): Promise<number[]> {
  const servers: Server[] = [];
  try {
    for (const port of ports) {
      const server = createServer().listen(port, HOST);
      servers.push(server);
      await once(server, 'listening');
    }
    return servers.map((server) => {
      const address = server.address();
      return typeof address === 'object' && address !== null ? address.port : 0;
    });
  } finally {
    for (const server of servers) server.close();
  }
}

/** The command that runs `script`. The release archive brings Node.js and a C library, whose loader starts Node.js. */
function nodeCommand(script: string): readonly [string, ...string[]] {
  const lib = dirname(script);
  const loader = join(lib, 'ld-linux-x86-64.so.2');
  if (!existsSync(loader)) return [process.execPath];
  return [loader, '--inhibit-cache', '--library-path', lib, join(lib, 'node')];
}

function spawnMember(id: string, name: Address, data: string): Member {
  const address = hostAndPort(nodeEndpoint(name));
  const [, script = ''] = process.argv;
  const [command, ...loaded] = nodeCommand(script);
  const node = [...loaded, ...process.execArgv, ...NODE_FLAGS, script];
  const flags = ['--listen', address, '--data', data, '--log-level', 'warn'];
  // The IPC channel tells the member when this process ends, and this process when the member listens.
  const child = spawn(command, [...node, 'start', id, ...flags], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  const member: Member = {
    id,
    node: name,
    url: `http://${address}`,
    process: child,
    exited: once(child, 'exit'),
    stage: 'starting',
  };
  child.once('message', () => {
    member.stage = 'listening';
  });
  return member;
}

/** Also sends the config to a member that listens but has none. */
async function stateOf(member: Member, nodes: readonly Address[], requestPeer: RequestPeer): Promise<string> {
  if (member.stage === 'listening') {
    const result = await requestPeer(member.node, '/config', { json: { actors: nodes } });
    if (result?.status === 200) member.stage = 'configured';
    else if (result !== null) throw new Error(`node ${member.id} refused the config: ${result.body}`);
  }
  const response = member.stage === 'configured' ? await requestPeer(member.node, '/readyz') : null;
  if (hasExited(member)) return 'ended';
  if (member.stage !== 'configured') return member.stage;
  if (response === null) return 'does not answer';
  return response.status === 200 ? READY : 'not ready';
}

function hasExited({ process: { exitCode, signalCode } }: Member): boolean {
  return exitCode !== null || signalCode !== null;
}

/** Returns when all members are ready, or on `stopping`. Rejects if one ends or none makes progress. */
async function untilReady(members: readonly Member[], poll: Poll, stopping: AbortSignal): Promise<void> {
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
      if (exited !== undefined) throw new Error(`node ${exited.id} failed to start, see its error above`);
      if (idleMs > STARTUP_TIMEOUT_MS)
        throw new Error(`the nodes made no progress for ${STARTUP_TIMEOUT_MS / 60_000} minutes`);
      await wait(STARTUP_POLL_INTERVAL_MS, stopping);
    }
  } finally {
    status.end();
  }
}

/** Returns a function that describes the present load in a few words; an empty text if no node answers. */
function ratesOf(members: readonly Member[], requestPeer: RequestPeer): () => Promise<string> {
  const model = new Model();
  return async () => {
    const member = members.find((one) => !hasExited(one));
    const response = member === undefined ? null : await requestPeer(member.node, '/dashboard/nodes');
    if (response?.status !== 200) return '';
    const latest = model.update(JSON.parse(response.body), performance.now()).points.at(-1);
    return latest === undefined
      ? ''
      : ` · ${formatCount(latest.increments)} increments/s · ${formatCount(latest.reads)} reads/s`;
  };
}

async function showStatus(
  members: readonly Member[],
  { poll, rates }: { readonly poll: Poll; readonly rates: () => Promise<string> },
  stopping: AbortSignal,
): Promise<void> {
  const status = new StatusLine(members);
  while (!stopping.aborted) {
    const states = await poll();
    const latest = process.stdout.isTTY ? await rates() : '';
    if (!stopping.aborted) status.show(states, latest);
    if (!stopping.aborted && members.every(hasExited)) {
      status.end();
      throw new Error('all nodes have ended, see their errors above');
    }
    await wait(STATUS_INTERVAL_MS, stopping);
  }
  status.end();
}

/** On a terminal one line that is updated in place, elsewhere one line per change. */
class StatusLine {
  readonly #members: readonly Member[];
  #shown = '';

  constructor(members: readonly Member[]) {
    this.#members = members;
  }

  /** `more`: text that changes all the time. Only a terminal shows it. */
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

function introduction(members: readonly Member[], data: string | undefined): string {
  const [first, second] = [members[0]?.url, members.at(1)?.url ?? members[0]?.url];
  return [
    '',
    `Quorate: ${members.length} ${members.length === 1 ? 'node' : 'nodes'}, ready.`,
    ...members.map(({ id, url, process: { pid } }) => `  node ${id}  ${url}  (pid ${pid})`),
    data === undefined ? '  The data are temporary; --data DIR keeps them.' : `  The data are in ${data}.`,
    `  Each node shows the cluster in a browser, like ${first}/`,
    '',
    'Try:',
    `  curl -d 5 ${first}/counter/apples; echo                # adds 5, answers the new value`,
    `  curl ${first}/counter/apples; echo                     # reads from this node, may be stale`,
    `  curl ${second}/counter/apples/consistent_value; echo    # reads the current value, at another node`,
    members.length > 2 ? `  kill -9 ${members.at(-1)?.process.pid}  # ends one node; the others go on` : '',
    '',
    'Ctrl-C stops the cluster.',
    '',
  ].join('\n');
}

function kill(members: readonly Member[], signal: 'SIGTERM' | 'SIGKILL'): void {
  for (const member of members) if (!hasExited(member)) member.process.kill(signal);
}
