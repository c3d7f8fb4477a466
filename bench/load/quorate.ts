import { LoadClient, type LoadResponse } from '../../src/app/cli/load-client.ts';
import { leaderAmong } from '../../testbed/cluster/metrics.ts';
import { eventually, grpcFlags, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import type { Tokens } from '../../testbed/cluster/tokens.ts';
import type { PeerClient, SummingPeer } from '../peers/peer.ts';
import { type Address, openCounting, type RunningResp } from '../peers/resp.ts';
import { Distance } from './distance.ts';

export type Durability = 'disk' | 'process';

export interface QuorateOptions {
  readonly nodes: number;
  /** The default is `disk`. */
  readonly durability?: Durability;
  /** Additional flags for each node. */
  readonly extraFlags?: readonly string[];
  readonly hasGrpc?: boolean;
  /** The milliseconds of a round trip between any two nodes. Clients still reach each node directly. */
  readonly roundTrip?: number;
  /** If set, the nodes require these tokens, and HTTP clients send one. */
  readonly tokens?: Tokens;
  /** The entry point of another checkout to run instead of this code. */
  readonly program?: string | undefined;
  /** A shell command for each node to run before it starts. */
  readonly before?: readonly string[];
}

/** Nodes serve the Redis protocol on this address, using the same port number as for HTTP on 127.0.0.1. */
const REDIS_HOST = '127.0.0.2';

function respAddressOf({ url }: NodeProcess): Address {
  return { host: REDIS_HOST, port: Number(new URL(url).port) };
}

/** The sum of one node's local values, or null while it cannot list them, as during a catch-up. */
export async function localSum(node: NodeProcess, prefix: string, token?: string): Promise<bigint | null> {
  const { status, body } = await node.request('GET', `/counters?sum&prefix=${prefix}`, undefined, token);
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

/** The body of a POST /config in which the nodes know each other by the addresses of their proxies. */
async function configAt(distance: Distance, { nodes }: ProcessCluster): Promise<string> {
  const ports = await Promise.all(nodes.map(({ url }) => distance.to(Number(new URL(url).port))));
  return JSON.stringify({ actors: ports.map((port) => `127.0.0.1:${port}`) });
}

export class RunningQuorate implements SummingPeer {
  readonly cluster: ProcessCluster;
  readonly #distance: Distance | null;
  readonly #token: string | undefined;

  private constructor(cluster: ProcessCluster, distance: Distance | null, token?: string) {
    this.cluster = cluster;
    this.#distance = distance;
    this.#token = token;
  }

  static async start(options: QuorateOptions): Promise<RunningQuorate> {
    const { nodes, durability = 'disk', extraFlags = [], tokens, program } = options;
    const flags = (port: number) => [
      ...['--durability', durability, '--log-level', 'warn'],
      // A write that outlasts a failover then has a known outcome, so the sums can be checked exactly.
      ...['--minority', 'accept'],
      ...['--redis', `${REDIS_HOST}:${port}`],
      ...(tokens?.flags ?? []),
      ...(options.hasGrpc ? grpcFlags(port) : []),
      ...extraFlags,
    ];
    const cluster = await ProcessCluster.spawn(nodes, flags, false, program, options.before);
    const distance = options.roundTrip === undefined ? null : new Distance(options.roundTrip);
    try {
      await cluster.configure(
        tokens?.admin,
        distance === null ? cluster.config : await configAt(distance, cluster),
      );
    } catch (error) {
      distance?.close();
      throw error;
    }
    return new RunningQuorate(cluster, distance, tokens?.client);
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
    return QuorateClient.open(this.node(index), this.#token);
  }

  http({ url }: NodeProcess): LoadClient {
    return new LoadClient(url, this.#token);
  }

  sum(prefix: string): Promise<bigint | null> {
    return localSum(this.node(0), prefix, this.#token);
  }

  /** Requires all nodes to be up. */
  async roles(): Promise<{ readonly leader: NodeProcess; readonly follower: NodeProcess }> {
    const { nodes } = this.cluster;
    const leader = this.node((await leaderAmong(nodes.map(({ url }) => url))) ?? 0);
    return { leader, follower: nodes.findLast((node) => node !== leader) ?? leader };
  }

  respAddress(index: number): Address {
    return respAddressOf(this.node(index));
  }

  /** The Redis protocol. Every client connects to the current leader, as the clients of a primary with replicas do. */
  async respAtLeader(): Promise<RunningResp> {
    const { leader } = await this.roles();
    const address = respAddressOf(leader);
    return {
      pids: this.pids,
      stop: () => this.stop(),
      address,
      connect: () => openCounting(address),
      sum: (prefix) => localSum(leader, prefix),
    };
  }

  stop(): Promise<void> {
    return this.cluster.dispose().finally(() => this.#distance?.close());
  }
}

export class QuorateClient implements PeerClient {
  readonly #client: LoadClient;

  private constructor(client: LoadClient) {
    this.#client = client;
  }

  static async open({ url }: Pick<NodeProcess, 'url'>, token?: string): Promise<QuorateClient> {
    return new QuorateClient(await LoadClient.open(url, token));
  }

  add(counter: string, amount: number): Promise<'counted' | 'recorded'> {
    return succeed(this.#client.post(`/counter/${counter}`, String(amount)));
  }

  read(counter: string): Promise<bigint> {
    return this.#get(`/counter/${counter}/consistent_value`);
  }

  /** A local read, which may be stale. */
  value(counter: string): Promise<bigint> {
    return this.#get(`/counter/${counter}/value`);
  }

  close(): void {
    this.#client.close();
  }

  async #get(path: string): Promise<bigint> {
    const { status, body } = await this.#client.get(path);
    if (status !== 200) throw new Error(`${path} returned ${status}: ${body}`);
    return BigInt(body);
  }
}

/** Returns `recorded` for a 202: the increment is durable, but no majority has applied it yet. Throws on an error. */
export async function succeed(response: Promise<LoadResponse>): Promise<'counted' | 'recorded'> {
  const { status, body } = await response;
  if (status !== 200 && status !== 202) throw new Error(`got ${status}: ${body}`);
  return status === 200 ? 'counted' : 'recorded';
}
