import { isDeepStrictEqual } from 'node:util';
import { Redis } from 'ioredis';
import { eventually } from '../../../../testbed/cluster/processes.ts';

/** The nodes that CLUSTER SLOTS lists, starting with the primary. */
async function topologyAt(host: string, port: number) {
  // A node without a majority rejects the handshake or the command, and the survivors of a kill can lack one for a moment.
  const client = new Redis(port, host, { retryStrategy: () => null }).on('error', () => {});
  const [[, , ...listed] = []] = await client.cluster('SLOTS').catch(() => []);
  client.disconnect();
  return listed;
}

/**
 * Waits until `nodes` report one topology that lists exactly them, and returns its primary. They can differ for some seconds after one was
 * slow, but must then agree, because valkey-glide waits for a majority of equal topologies.
 */
export function primaryAmong<Node>(
  nodes: readonly Node[],
  host: string,
  portOf: (node: Node) => number,
): Promise<Node> {
  return eventually('the nodes agree on the topology', async () => {
    const [first = [], ...others] = await Promise.all(nodes.map((node) => topologyAt(host, portOf(node))));
    if (first.length !== nodes.length || !others.every((other) => isDeepStrictEqual(other, first)))
      return null;
    return nodes.find((node) => portOf(node) === first[0]?.[1]) ?? null;
  });
}
