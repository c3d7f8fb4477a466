/** What the clients of a node see when it is restarted. */
import test, { type ExecutionContext } from 'ava';
import { SHOULD_RATE_LIMIT } from '../../src/protocols/grpc/methods.ts';
import {
  eventually,
  grpcFlags,
  type NodeProcess,
  ProcessCluster,
  REDIS_HOST,
  redisFlags,
} from '../../testbed/cluster/processes.ts';
import { framed, GrpcClient, hit } from '../../testbed/grpc-client.ts';
import { connectRaw } from '../base/net/raw-client.ts';

const portOf = ({ url }: NodeProcess) => Number(new URL(url).port);

/** The lower address dials, so all links of this node arrive at its HTTP port. */
function dialedByAll({ nodes }: ProcessCluster): NodeProcess {
  return nodes.toSorted((a, b) => (a.url < b.url ? -1 : 1)).at(-1) as NodeProcess;
}

test('a stopping node keeps its links until the requests on all of its ports have finished', async (t) => {
  const cluster = await ProcessCluster.start(3, grpcFlags);
  t.teardown(() => cluster.dispose());
  const node = dialedByAll(cluster);
  const client = new GrpcClient(node.grpcAddress);
  t.teardown(() => client.close());
  const { stream, reply } = client.open();
  // The node reads a connection in order, so it has then seen the open call too.
  t.like(await client.shouldRateLimit(), { code: 'OK' });
  const idle = await connectRaw(t, portOf(node));
  idle.write('GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n');
  await idle.received('ok');
  const stopped = node.stop('SIGTERM');
  await idle.closed();
  stream.end(framed(SHOULD_RATE_LIMIT.requestSerialize(hit())));
  t.like(await reply, { code: 'OK' });
  t.is(await stopped, 0);
});

/** Restarts `node`, and sends a command as soon as its port opens, like a client that reconnects and flushes its queue. */
async function firstReplyAfterRestart(t: ExecutionContext, node: NodeProcess): Promise<string> {
  await node.stop('SIGKILL');
  const started = node.start();
  const connect = () => connectRaw(t, portOf(node), REDIS_HOST).catch(() => null);
  const client = await eventually('the Redis port is open', connect);
  client.write('INCR a\r\n');
  client.endWriting();
  await started;
  return client.closed();
}

test('Redis commands wait for a restarted node to rejoin, but not for a majority that is down', async (t) => {
  const cluster = await ProcessCluster.start(3, redisFlags);
  t.teardown(() => cluster.dispose());
  const node = dialedByAll(cluster);
  for (const value of [1, 2, 3]) t.is(await firstReplyAfterRestart(t, node), `:${value}\r\n`);
  for (const other of cluster.nodes) if (other !== node) await other.stop('SIGKILL');
  t.regex(await firstReplyAfterRestart(t, node), /^-(CLUSTERDOWN|NOREPLICAS) /);
});

test('the other nodes stop naming a node as the Redis primary while it is still draining', async (t) => {
  const cluster = await ProcessCluster.start(3, (port) => [...redisFlags(port), ...grpcFlags(port)]);
  t.teardown(() => cluster.dispose());
  const topologyAt = async (node: NodeProcess) => {
    const client = await connectRaw(t, portOf(node), REDIS_HOST);
    client.write('CLUSTER NODES\r\nQUIT\r\n');
    const lines = (await client.closed()).split('\n');
    return (of: NodeProcess) => lines.find((line) => line.includes(`:${portOf(of)}@`))?.split(' ')[2];
  };
  const primary = await eventually('there is a primary', async () => {
    const roleOf = await topologyAt(cluster.nodes[0] as NodeProcess);
    const roles = cluster.nodes.map(roleOf);
    return roles.includes(undefined)
      ? null
      : (cluster.nodes.find((node) => roleOf(node)?.endsWith('master')) ?? null);
  });
  const client = new GrpcClient(primary.grpcAddress);
  t.teardown(() => client.close());
  client.open();
  await client.shouldRateLimit();
  const stopped = primary.stop('SIGTERM');
  const other = cluster.nodes.find((node) => node !== primary) as NodeProcess;
  const role = await eventually('its role changes', async () => {
    const found = (await topologyAt(other))(primary) ?? 'gone';
    return found === 'master' ? null : found;
  });
  t.is(role, 'slave');
  client.close();
  await stopped;
});
