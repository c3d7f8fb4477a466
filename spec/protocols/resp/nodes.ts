import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { configOf, freePorts, NodeProcess } from '../../../testbed/cluster/processes.ts';
import { createDirectory } from '../../consensus/store/temporary.ts';

interface RedisNode {
  readonly process: NodeProcess;
  readonly redisPort: number;
  /** Forwards to this node, or to the next running one while it is down. */
  readonly failoverPort: number;
}

/** Three nodes that serve the Redis protocol. Like a load balancer, `port` forwards to the first running node. */
export class RedisCluster {
  readonly nodes: readonly RedisNode[];
  readonly port: number;
  readonly #directory: string;
  readonly #balancers: readonly Server[];

  private constructor(nodes: readonly RedisNode[], directory: string, balancers: readonly Server[]) {
    this.nodes = nodes;
    this.port = nodes[0]?.failoverPort ?? 0;
    this.#directory = directory;
    this.#balancers = balancers;
  }

  static async start(extraFlags: readonly string[] = [], token?: string): Promise<RedisCluster> {
    const directory = await createDirectory();
    const ports = await freePorts(9);
    const nodes = [0, 1, 2].map((index) => {
      const [http = 0, redisPort = 0, failoverPort = 0] = ports.slice(3 * index);
      const flags = ['--redis', `127.0.0.1:${redisPort}`, ...extraFlags];
      return { process: new NodeProcess(String(index + 1), http, directory, flags), redisPort, failoverPort };
    });
    const balancers = nodes.map(({ failoverPort }, first) => {
      const order = [...nodes.slice(first), ...nodes.slice(0, first)].map(({ redisPort }) => redisPort);
      return createServer({ noDelay: true }, (client) => {
        client.on('error', () => {}).pause();
        forward(client, order);
      }).listen(failoverPort, '127.0.0.1');
    });
    await Promise.all(balancers.map((balancer) => once(balancer, 'listening')));
    const cluster = new RedisCluster(nodes, directory, balancers);
    const processes = nodes.map(({ process }) => process);
    try {
      await Promise.all(processes.map((node) => node.start()));
      await processes[0]?.request('POST', '/config', configOf(processes), token);
      await Promise.all(processes.map((node) => node.ready()));
    } catch (error) {
      await cluster.dispose();
      throw error;
    }
    return cluster;
  }

  async dispose(): Promise<void> {
    for (const balancer of this.#balancers) balancer.close();
    await Promise.all(this.nodes.map(({ process }) => process.stop('SIGKILL')));
    await rm(this.#directory, { recursive: true, force: true });
  }
}

/** Forwards the client to the first port that accepts a connection. */
function forward(client: Socket, [port, ...others]: readonly number[]): void {
  if (port === undefined) {
    client.destroy();
    return;
  }
  const node = connect({ port, host: '127.0.0.1', noDelay: true });
  const next = () => forward(client, others);
  node.once('error', next).once('connect', () => {
    node.off('error', next).on('error', () => {});
    client.pipe(node);
    node.pipe(client);
    client.on('close', () => node.destroy());
    node.on('close', () => client.destroy());
  });
}
