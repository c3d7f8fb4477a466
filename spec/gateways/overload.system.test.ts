/** No recipe may multiply the load of overloaded nodes, or take them for dead. A gateway that is not installed is skipped. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import {
  eventually,
  grpcFlags,
  type NodeProcess,
  type ProcessCluster,
} from '../../testbed/cluster/processes.ts';
import { overload, startCluster } from '../../testbed/gateways/faults.ts';
import { needsOf, PROXIES, runProxy, snippetOf } from '../../testbed/gateways/proxies.ts';
import { GATEWAYS, startGateway } from '../../testbed/gateways/recipes.ts';
import { GrpcClient } from '../../testbed/grpc-client.ts';
import { needing } from '../needs.ts';

const REQUESTS = 60;

const stack = new AsyncDisposableStack();
let cluster: ProcessCluster;
let users = 0;

test.before(async () => {
  cluster = await startCluster({ teardown: (stop) => stack.defer(stop) }, grpcFlags);
});
test.after.always(() => stack.disposeAsync());

/** Starts a relay for each node. `attempts` has the node of each request other than a health check. */
async function startRelays(t: ExecutionContext) {
  const attempts: NodeProcess[] = [];
  const addresses = cluster.nodes.map(async (node) => {
    const server = createServer({ noDelay: true }, (socket) => {
      const upstream = connect({ port: Number(new URL(node.url).port), host: '127.0.0.1', noDelay: true });
      socket.on('data', (chunk) => /^\w+ \/(gateway|counter)\//.test(`${chunk}`) && attempts.push(node));
      socket.pipe(upstream).pipe(socket);
      for (const end of [socket, upstream]) end.on('error', () => [socket.destroy(), upstream.destroy()]);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => server.close());
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  t.teardown(() => overload(cluster, []));
  return { attempts, addresses: await Promise.all(addresses) };
}

/** The distinct statuses of REQUESTS requests. */
async function statusesOf(send: () => Promise<{ status: number | undefined }>) {
  const statuses = new Set<number | undefined>();
  for (let sent = 0; sent < REQUESTS; sent += 1) statuses.add((await send()).status);
  return [...statuses];
}

for (const gateway of GATEWAYS)
  for (const variants of [[], ['failing open']] as const)
    needing(needsOf(gateway), test)(
      `${[gateway.name, ...variants].join(' ')} fails over from one overloaded node, but not among several`,
      async (t) => {
        const { attempts, addresses } = await startRelays(t);
        const { send, received } = await startGateway(t, gateway, addresses, { variants });
        const check = () => send({ headers: { 'X-Api-Key': `user-${users++}` }, body: 'pears' });
        const first = cluster.nodes[0] as NodeProcess;

        await overload(cluster, [first]);
        t.deepEqual(await statusesOf(check), [200]);
        t.true(attempts.filter((node) => node !== first).length >= REQUESTS, 'other nodes made the checks');

        await overload(cluster, cluster.nodes);
        attempts.length = 0;
        t.deepEqual(await statusesOf(check), [variants.length === 0 ? 503 : 200]);
        t.true(attempts.length <= 1.25 * REQUESTS, `${attempts.length} attempts`);
        if (variants.length > 0) t.is((await check()).text, 'app pears');

        await overload(cluster, []);
        attempts.length = 0;
        t.deepEqual(await statusesOf(check), [200]);
        t.true(attempts.includes(first), 'the first node is still in use');
        t.notRegex(JSON.stringify(received), /quorate-overload/);
      },
    );

for (const proxy of PROXIES)
  needing(needsOf(proxy), test)(
    `${proxy.name} as a load balancer passes on the 503 of an overloaded node, and keeps using that node`,
    async (t) => {
      const { attempts, addresses } = await startRelays(t);
      const snippet = snippetOf('operate/load-balancers.md', proxy).replace(
        /10\.0\.0\.(\d):7777/g,
        (_, at) => `${addresses[at - 1]}`,
      );
      const { port } = await runProxy(t, proxy, snippet, cluster.directory);
      const read = async () => {
        const response = await fetch(`http://127.0.0.1:${port}/counter/a/consistent_value`);
        await response.text();
        return response;
      };
      await eventually('the proxy serves', async () => (await read().catch(() => null))?.ok || null);
      for (const [victims, status] of [
        [cluster.nodes, 503],
        [[], 200],
      ] as const) {
        await overload(cluster, victims);
        attempts.length = 0;
        t.deepEqual(await statusesOf(read), [status]);
        t.deepEqual([attempts.length, new Set(attempts).size], [REQUESTS, 3]);
      }
    },
  );

test('a gRPC call says not to retry only if several nodes are overloaded', async (t) => {
  t.teardown(() => overload(cluster, []));
  const [first, second] = cluster.nodes as [NodeProcess, NodeProcess];
  const [one, other] = [new GrpcClient(first.grpcAddress), new GrpcClient(second.grpcAddress)];
  t.teardown(() => [one.close(), other.close()]);
  await overload(cluster, [first]);
  t.like(await one.shouldRateLimit(), { code: 'UNAVAILABLE', fields: { 'x-envoy-ratelimited': undefined } });
  await overload(cluster, [first, second]);
  const reply = await eventually('the nodes have heard from each other', async () => {
    await other.shouldRateLimit();
    const reply = await one.shouldRateLimit();
    return reply.fields['x-envoy-ratelimited'] === undefined ? null : reply;
  });
  t.like(reply, { code: 'UNAVAILABLE', fields: { 'grpc-retry-pushback-ms': '-1' } });
});
