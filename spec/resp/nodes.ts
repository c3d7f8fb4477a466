import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { configOf, freePorts, NodeProcess } from '../cluster/processes.ts';
import { createDirectory } from '../store/temporary.ts';

interface RedisNode {
  readonly process: NodeProcess;
  readonly redisPort: number;
}

/** Three nodes that serve the Redis protocol. Like a load balancer, `port` forwards to the first running node. */
export class RedisCluster {
  readonly nodes: readonly RedisNode[];
  readonly port: number;
  readonly #directory: string;
  readonly #balancer: Server;

  private constructor(nodes: readonly RedisNode[], port: number, directory: string, balancer: Server) {
    this.nodes = nodes;
    this.port = port;
    this.#directory = directory;
    this.#balancer = balancer;
  }

  static async start(): Promise<RedisCluster> {
    const directory = await createDirectory();
    const [port = 0, ...ports] = await freePorts(7);
    const nodes = [0, 1, 2].map((index) => {
      const [http = 0, redisPort = 0] = ports.slice(2 * index);
      const flags = ['--redis', `127.0.0.1:${redisPort}`];
      return { process: new NodeProcess(String(index + 1), http, directory, flags), redisPort };
    });
    const balancer = createServer((client) => {
      client.on('error', () => {}).pause();
      forward(
        client,
        nodes.map(({ redisPort }) => redisPort),
      );
    }).listen(port, '127.0.0.1');
    await once(balancer, 'listening');
    const cluster = new RedisCluster(nodes, port, directory, balancer);
    const processes = nodes.map(({ process }) => process);
    try {
      await Promise.all(processes.map((node) => node.start()));
      await processes[0]?.request('POST', '/config', configOf(processes));
      await Promise.all(processes.map((node) => node.ready()));
    } catch (error) {
      await cluster.dispose();
      throw error;
    }
    return cluster;
  }

  async dispose(): Promise<void> {
    this.#balancer.close();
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
  const node = connect(port, '127.0.0.1');
  const next = () => forward(client, others);
  node.once('error', next).once('connect', () => {
    node.off('error', next).on('error', () => {});
    client.pipe(node);
    node.pipe(client);
    client.on('close', () => node.destroy());
    node.on('close', () => client.destroy());
  });
}
