import { LoadClient } from '../../src/cli/load-client.ts';
import type { Peer, PeerClient } from '../peers/peer.ts';
import { endChild, startChild } from './child.ts';

/** Stateless servers that accept the same requests as Quorate and return a constant. */
export function bareKoa(servers: number): Peer {
  return {
    name: servers === 1 ? 'a bare Koa server' : `${servers} bare Koa servers`,
    guarantees: 'none (stateless)',
    version: async () => ({ version: 'this commit' }),
    async start() {
      const children = await Promise.all(Array.from({ length: servers }, () => startChild('koa-server.ts')));
      return {
        pids: children.map(({ pid }) => pid),
        isStateless: true,
        connect: (index) => KoaClient.open(children[index % servers]?.port ?? 0),
        async stop() {
          await Promise.all(children.map(endChild));
        },
      };
    },
  };
}

class KoaClient implements PeerClient {
  readonly #client: LoadClient;

  private constructor(client: LoadClient) {
    this.#client = client;
  }

  static async open(port: number): Promise<KoaClient> {
    return new KoaClient(await LoadClient.open(`http://127.0.0.1:${port}`));
  }

  async add(counter: string, amount: number): Promise<void> {
    await this.#client.post(`/counter/${counter}`, String(amount));
  }

  async read(counter: string): Promise<bigint> {
    return BigInt((await this.#client.get(`/counter/${counter}/consistent_value`)).body);
  }

  close(): void {
    this.#client.close();
  }
}
