/** `quorate cluster`: a cluster on this machine to try things out, one process per node. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { count as inDigits } from '../../dashboard/format.ts';
import { Model } from '../../dashboard/model.ts';
import { DEFAULT_PORT, hostAndPort, nodeEndpoint, normalizeNode } from '../cluster/addresses.ts';
import { NODE_FLAGS } from '../limits.ts';
import type { NodeId } from '../paxos/ballot.ts';
import { createPeerClient, type RequestPeer } from '../transport/peer-client.ts';
import { onStop } from './run.ts';

export interface ClusterOptions {
  readonly nodes: number;
  /** Without it, the data are in a temporary directory that is removed at the end. */
  readonly data?: string;
}

interface Member {
  readonly id: string;
  readonly node: NodeId;
  readonly url: string;
  readonly process: ChildProcess;
  readonly ended: Promise<unknown>;
  stage: 'starting' | 'listening' | 'configured';
}

/** Returns the state of each member in a word or two. */
type Look = () => Promise<readonly string[]>;

const HOST = '127.0.0.1';
const READY = 'ready';
const START_EVERY_MS = 50;
const STATUS_EVERY_MS = 1_000;
/** Limit without any progress. A slow machine may need minutes for one step. */
const GIVE_UP_AFTER_MS = 300_000;

/** Runs until a signal stops it. Resolves with the exit code. */
export async function runCluster({ nodes: count, data }: ClusterOptions): Promise<number> {
  const members: Member[] = [];
  const inquiries = createPeerClient();
  const stopping = new AbortController();
  const stop = () => {
    stopping.abort();
    void inquiries.close();
  };
  onStop(stop, () => kill(members, 'SIGKILL'));
  // The terminal may be gone. The members must still be stopped.
  process.stdout.on('error', () => {});
  const directory = data ?? (await mkdtemp(join(tmpdir(), 'quorate-')));
  try {
    const nodes = await addresses(count, data);
    for (const [index, node] of nodes.entries())
      members.push(spawnMember(String(index + 1), node, directory));
    const look = () => Promise.all(members.map((member) => stateOf(member, nodes, inquiries.requestPeer)));
    await untilReady(members, look, stopping.signal);
    if (!stopping.signal.aborted) console.log(introduction(members, data));
    const rates = ratesOf(members, inquiries.requestPeer);
    await showStatus(members, { look, rates }, stopping.signal);
    return 0;
  } finally {
    kill(members, 'SIGTERM');
    await Promise.all(members.map(({ ended }) => ended));
    if (data === undefined) await rm(directory, { recursive: true, force: true });
  }
}

/** Nodes find each other by their addresses, so kept data need the same addresses again. */
async function addresses(count: number, data: string | undefined): Promise<NodeId[]> {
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
async function freeAddresses(count: number): Promise<NodeId[]> {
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

function spawnMember(id: string, name: NodeId, data: string): Member {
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
    ended: once(child, 'exit'),
    stage: 'starting',
  };
  child.once('message', () => {
    member.stage = 'listening';
  });
  return member;
}

/** Also sends the config to a member that listens but has none. */
async function stateOf(member: Member, nodes: readonly NodeId[], requestPeer: RequestPeer): Promise<string> {
  if (member.stage === 'listening') {
    const told = await requestPeer(member.node, '/config', { json: { actors: nodes } });
    if (told?.status === 200) member.stage = 'configured';
    else if (told !== null) throw new Error(`node ${member.id} refused the config: ${told.body}`);
  }
  const answer = member.stage === 'configured' ? await requestPeer(member.node, '/readyz') : null;
  if (hasEnded(member)) return 'ended';
  if (member.stage !== 'configured') return member.stage;
  if (answer === null) return 'does not answer';
  return answer.status === 200 ? READY : 'not ready';
}

function hasEnded({ process: { exitCode, signalCode } }: Member): boolean {
  return exitCode !== null || signalCode !== null;
}

/** Returns when all members are ready, or on `stopping`. Rejects if one ends or none makes progress. */
async function untilReady(members: readonly Member[], look: Look, stopping: AbortSignal): Promise<void> {
  const status = new StatusLine(members);
  let former = '';
  let changedAt = performance.now();
  try {
    while (!stopping.aborted) {
      const states = await look();
      if (stopping.aborted) return;
      if (former !== `${states}`) changedAt = performance.now();
      former = `${states}`;
      const idleMs = performance.now() - changedAt;
      status.show(states, idleMs < 1_000 ? '' : ` (for ${Math.floor(idleMs / 1_000)} s)`);
      if (states.every((state) => state === READY)) return;
      const ended = members.find(hasEnded);
      if (ended !== undefined) throw new Error(`node ${ended.id} failed to start, see its error above`);
      if (idleMs > GIVE_UP_AFTER_MS)
        throw new Error(`the nodes made no progress for ${GIVE_UP_AFTER_MS / 60_000} minutes`);
      await wait(START_EVERY_MS, stopping);
    }
  } finally {
    status.end();
  }
}

/** Returns a function that describes the present load in a few words; an empty text if no node answers. */
function ratesOf(members: readonly Member[], requestPeer: RequestPeer): () => Promise<string> {
  const model = new Model();
  return async () => {
    const member = members.find((one) => !hasEnded(one));
    const answer = member === undefined ? null : await requestPeer(member.node, '/dashboard/nodes');
    if (answer?.status !== 200) return '';
    const latest = model.take(JSON.parse(answer.body), performance.now()).points.at(-1);
    return latest === undefined
      ? ''
      : ` · ${inDigits(latest.increments)} increments/s · ${inDigits(latest.reads)} reads/s`;
  };
}

async function showStatus(
  members: readonly Member[],
  { look, rates }: { readonly look: Look; readonly rates: () => Promise<string> },
  stopping: AbortSignal,
): Promise<void> {
  const status = new StatusLine(members);
  while (!stopping.aborted) {
    const states = await look();
    const latest = process.stdout.isTTY ? await rates() : '';
    if (!stopping.aborted) status.show(states, latest);
    if (!stopping.aborted && members.every(hasEnded)) {
      status.end();
      throw new Error('all nodes have ended, see their errors above');
    }
    await wait(STATUS_EVERY_MS, stopping);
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
  for (const member of members) if (!hasEnded(member)) member.process.kill(signal);
}
