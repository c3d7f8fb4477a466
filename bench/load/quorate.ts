import { eventually, grpcFlags, type NodeProcess, ProcessCluster } from '../../spec/cluster/processes.ts';
import { begin, type Operation } from '../../spec/history/operation.ts';
import { LoadClient } from '../../src/cli/load-client.ts';
import type { Peer, PeerClient, RunningPeer } from '../peers/peer.ts';
import { type Address, openCounting, type RunningResp } from '../peers/resp.ts';
import { leaderAmong } from './metrics.ts';
import type { Tokens } from './tokens.ts';

export type Durability = 'disk' | 'process';

export interface QuorateOptions {
  readonly nodes: number;
  readonly durability: Durability;
  /** Whether to record node traces and client responses, which `examine` checks against the specification. */
  readonly isTraced?: boolean;
  /** Additional flags for each node. */
  readonly extraFlags?: readonly string[];
  readonly hasGrpc?: boolean;
  /** If set, the nodes require these tokens, and HTTP clients send one. */
  readonly tokens?: Tokens;
  /** The entry point of another checkout to run instead of this code. */
  readonly program?: string | undefined;
}

/** Nodes serve the Redis protocol on this address, using the same port number as for HTTP on 127.0.0.1. */
const REDIS_HOST = '127.0.0.2';

function respAddressOf({ url }: NodeProcess): Address {
  return { host: REDIS_HOST, port: Number(new URL(url).port) };
}

/** The sum of one node's local values, or null while it cannot list them, as during a catch-up. */
export async function localSum(node: NodeProcess, prefix: string): Promise<bigint | null> {
  const { status, body } = await node.request('GET', `/counters?sum&prefix=${prefix}`);
  if (status === 200) return BigInt(body);
  if (status === 503) return null;
  throw new Error(`the sum of ${prefix} at node ${node.id} returned ${status}: ${body}`);
}

/** Catching up on millions of counters takes longer than a test would wait. */
const CATCH_UP_TIMEOUT_MS = 900_000;

/** Waits until the node is ready and serves lists, which it does only after it has caught up. */
export async function caughtUp(node: NodeProcess): Promise<void> {
  const isCaughtUp = async () =>
    (await node.request('GET', '/readyz')).status === 200 && (await localSum(node, 'unused:')) !== null;
  await eventually(
    `node ${node.id} has caught up`,
    async () => (await isCaughtUp()) || null,
    CATCH_UP_TIMEOUT_MS,
  );
}

export class RunningQuorate implements RunningPeer {
  readonly cluster: ProcessCluster;
  readonly #operations: Operation[] | null;
  readonly #token: string | undefined;

  constructor(cluster: ProcessCluster, isTraced: boolean, token?: string) {
    this.cluster = cluster;
    this.#token = token;
    this.#operations = isTraced ? [] : null;
  }

  get pids(): readonly number[] {
    return this.cluster.nodes.map(({ pid }) => pid);
  }

  node(index: number): NodeProcess {
    const { nodes } = this.cluster;
    const node = nodes[index % nodes.length];
    if (node === undefined) throw new RangeError('there are no nodes');
    return node;
  }

  connect(index: number): Promise<QuorateClient> {
    return QuorateClient.open(this.node(index), this.#operations, this.#token);
  }

  /** Requires all nodes to be up. */
  async roles(): Promise<{ readonly leader: NodeProcess; readonly follower: NodeProcess }> {
    // In versions with a leader per counter, the node with the lowest address leads new counters under load.
    const nodes = this.cluster.nodes.toSorted((a, b) => (a.node < b.node ? -1 : 1));
    const leader = nodes[(await leaderAmong(nodes.map(({ url }) => url))) ?? 0] ?? this.node(0);
    return { leader, follower: nodes.findLast((node) => node !== leader) ?? leader };
  }

  respAddress(index: number): Address {
    return respAddressOf(this.node(index));
  }

  /** The same nodes, accessed through the Redis protocol. */
  get resp(): RunningPeer {
    return {
      pids: this.pids,
      connect: (index) => openCounting(this.respAddress(index)),
      stop: () => this.stop(),
    };
  }

  /** Like `resp`, but every client connects to the current leader, as the clients of a primary with replicas do. */
  async respAtLeader(): Promise<RunningResp> {
    const { leader } = await this.roles();
    const address = respAddressOf(leader);
    return {
      ...this.resp,
      address,
      connect: () => openCounting(address),
      sum: (prefix) => localSum(leader, prefix),
    };
  }

  /** Stops all nodes, and returns the violations in their traces and responses. Does nothing if tracing is off. */
  async examine(): Promise<readonly string[]> {
    return this.#operations === null ? [] : this.cluster.examineTraces(this.#operations);
  }

  stop(): Promise<void> {
    return this.cluster.dispose();
  }
}

export class QuorateClient implements PeerClient {
  readonly #client: LoadClient;
  readonly #node: string;
  readonly #operations: Operation[] | null;

  private constructor(client: LoadClient, node: string, operations: Operation[] | null) {
    this.#client = client;
    this.#node = node;
    this.#operations = operations;
  }

  static async open(
    { url, node }: Pick<NodeProcess, 'url' | 'node'>,
    operations: Operation[] | null = null,
    token?: string,
  ) {
    return new QuorateClient(await LoadClient.open(url, token), node, operations);
  }

  /** Returns `recorded` for a 202: the increment is durable, but no majority has applied it yet. */
  async add(counter: string, amount: number): Promise<'counted' | 'recorded'> {
    return (await this.#request('increment', counter, amount)) === null ? 'recorded' : 'counted';
  }

  async read(counter: string): Promise<bigint> {
    return (await this.#request('read', counter, 0)) ?? 0n;
  }

  /** A local read, which may be stale. */
  async value(counter: string): Promise<bigint> {
    return (await this.#request('value', counter, 0)) ?? 0n;
  }

  close(): void {
    this.#client.close();
  }

  /** Returns null for a 202, which has no value. */
  async #request(kind: Operation['kind'], counter: string, amount: number): Promise<bigint | null> {
    const operation = this.#begin(kind, counter, amount);
    const path = PATHS[kind](counter);
    const pending = kind === 'increment' ? this.#client.post(path, String(amount)) : this.#client.get(path);
    const { status, body } = await pending;
    if (status !== 200 && status !== 202) {
      throw new Error(`${kind} of ${counter} returned ${status}: ${body}`);
    }
    const value = status === 200 ? BigInt(body) : null;
    if (operation !== null) {
      operation.end = performance.now();
      operation.outcome = value === null ? 'recorded' : kind === 'increment' ? 'counted' : 'read';
      operation.value = value ?? 0n;
    }
    return value;
  }

  #begin(kind: Operation['kind'], counter: string, amount: number): Operation | null {
    if (this.#operations === null) return null;
    const about = { kind, node: this.#node, counter, amount: BigInt(amount) };
    const operation = begin({ ...about, start: performance.now() });
    this.#operations.push(operation);
    return operation;
  }
}

const PATHS: Readonly<Record<Operation['kind'], (counter: string) => string>> = {
  increment: (counter) => `/counter/${counter}`,
  read: (counter) => `/counter/${counter}/consistent_value`,
  value: (counter) => `/counter/${counter}/value`,
};

const GUARANTEES: Readonly<Record<Durability, string>> = {
  disk: 'linearizable; flushed to disk on a majority',
  process: 'linearizable; written on a majority, but not flushed',
};

export function quorate(options: QuorateOptions) {
  const { nodes, durability, isTraced = false, extraFlags = [], tokens, program } = options;
  const flags = (port: number) => [
    ...['--durability', durability, '--log-level', 'warn'],
    ...['--redis', `${REDIS_HOST}:${port}`],
    ...(tokens?.flags ?? []),
    ...(options.hasGrpc ? grpcFlags(port) : []),
    ...extraFlags,
  ];
  return {
    name: durability === 'disk' ? 'Quorate' : `Quorate, durability ${durability}`,
    guarantees: GUARANTEES[durability],
    version: async () => ({ version: 'this commit' }),
    // ProcessCluster creates its own temporary directory.
    async start() {
      const cluster = await ProcessCluster.spawn(nodes, flags, isTraced, program);
      return new RunningQuorate(await cluster.configure(tokens?.admin), isTraced, tokens?.client);
    },
  } satisfies Peer;
}
