/** WAIT, WAITAOF, ROLE, and the health that INFO and CLUSTER INFO report. */
import test, { type ExecutionContext } from 'ava';
import { unavailable } from '../../../src/service/api/reasons.ts';
import type { Isolation } from '../../../src/service/api/service.ts';
import type { Settings } from '../../../src/service/settings.ts';
import type { Intercept, TestServiceOptions } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { command, replies, serveResp } from './harness.ts';

function clusterOf(size: number): TestServiceOptions {
  const addresses = Array.from({ length: size }, (_, index) => `10.0.0.${index + 1}`);
  const nodes = addresses.map((address) => ({
    address,
    id: address,
    carriedOver: 1,
    redis: `${address}:6379`,
  }));
  return {
    cluster: TestCluster.led([...'abcde'].slice(0, size)),
    node: 'a',
    self: '10.0.0.1',
    configuration: () => ({ actors: [], epoch: 1, nodes, leavers: [] }),
  };
}

async function send(
  t: ExecutionContext,
  options: TestServiceOptions,
  lines: readonly string[],
  durability?: Settings['durability'],
): Promise<string> {
  const { client } = await serveResp(t, options, undefined, undefined, undefined, undefined, durability);
  client.write([...lines, 'QUIT'].map(command).join(''));
  return replies(await client.closed()).replace(/ \+OK$/, '');
}

const WAITS = ['WAIT 1 0', 'WAITAOF 1 1 0'];

test('WAIT and WAITAOF count a majority, and return at once if more is asked for', async (t) => {
  t.is(await send(t, clusterOf(1), WAITS), ':0 *2 :1 :0');
  t.is(await send(t, clusterOf(3), [...WAITS, 'WAIT 2 0']), ':1 *2 :1 :1 :1');
  t.is(await send(t, clusterOf(5), WAITS), ':2 *2 :1 :2');
});

for (const [before, after, during, afterward] of [
  ['a', 'abc', ':0', ':1'],
  ['abc', 'abd', ':1', ':1'],
  ['abc', 'abcde', ':1', ':2'],
  ['abcde', 'abc', ':1', ':1'],
] as const)
  test(`while ${before} becomes ${after}, WAIT counts the smaller majority`, async (t) => {
    const cluster = TestCluster.led([...before]);
    const deliver = cluster.delay((_, __, { type }) => type === 'promiseAll');
    cluster.change('a', [...after]);
    cluster.connectAll();
    t.is(await send(t, { cluster, node: 'a' }, ['WAIT 1 0']), during);
    deliver();
    cluster.settle();
    t.is(await send(t, { cluster, node: 'a' }, ['WAIT 1 0']), afterward);
  });

test('WAIT and WAITAOF count nothing if the majority is lost during an earlier write', async (t) => {
  let isolation: Isolation | null = null;
  const intercept: Intercept = ({ respond }) =>
    void setImmediate(() => {
      isolation = { reason: 'no majority', isLasting: false };
      respond({ type: 'unknown' });
    });
  const options = { ...clusterOf(3), isolation: () => isolation, intercept };
  t.regex(await send(t, options, ['SET a 1', ...WAITS]), /not at all :0 \*2 :0 :0$/);
});

test('with --durability process, no write is reported as flushed', async (t) => {
  const lines = [...WAITS, 'WAITAOF 0 1 0', 'CONFIG GET appendfsync'];
  t.regex(await send(t, clusterOf(3), lines, 'process'), /^:1 -ERR .* not disk \*2 :0 :0 .* no$/);
});

test('WAIT and WAITAOF validate their arguments', async (t) => {
  for (const line of ['WAIT x 0', 'WAIT 0 -1', 'WAITAOF 2 0 0', 'WAITAOF 0 -1 0', 'WAITAOF 0 0 x'])
    t.regex(await send(t, clusterOf(1), [line]), /^-ERR /, line);
});

test('ROLE reports this node as the primary, and the others as its replicas', async (t) => {
  t.is(await send(t, clusterOf(2), ['ROLE']), '*3 $6 master :0 *1 *3 $8 10.0.0.2 $4 6379 $1 0');
});

test('INFO counts only the peers that are reachable', async (t) => {
  const nodes = [{ reachableSince: '' }, { reachableSince: '' }, { unreachableSince: '' }].map(
    (link, index) => ({ address: `10.0.0.${index + 1}`, id: `${index}`, carriedOver: 1, ...link }),
  );
  const configuration = () => ({ actors: [], epoch: 1, nodes, leavers: [] });
  const reply = await send(t, { configuration }, ['INFO replication', 'CLUSTER INFO']);
  t.regex(reply, /connected_slaves:1 .* cluster_known_nodes:3 /);
});

test('INFO reports the number of TTLs and their average', async (t) => {
  const lines = ['SET a 1', 'SET b 1 EX 1', 'SET c 1 EX 3', 'INFO'];
  t.regex(await send(t, {}, lines), /db0:keys=3,expires=2,avg_ttl=2000\b/);
});

test('a node that is not ready reports no keys and no working slots', async (t) => {
  const reason = 'no majority';
  const options = {
    ...clusterOf(3),
    readiness: () => ({ ready: false, reason }),
    list: () => unavailable(reason),
  };
  const reply = await send(t, options, ['INFO all', 'CLUSTER INFO']);
  t.regex(reply, /redis_version.* cluster_slots_ok:0 cluster_slots_fail:16384 /);
  t.notRegex(reply, /db0/);
});
