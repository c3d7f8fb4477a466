import test from 'ava';
import { eventually, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { fullTest } from '../extent.ts';
import { traceCheck } from '../trace/examine.ts';

test('a node returns 503 with a reason until it is configured, and serves afterward', async (t) => {
  const cluster = await ProcessCluster.spawn(1, [], traceCheck());
  t.teardown(() => cluster.dispose());
  const [node] = cluster.nodes;
  if (node === undefined) throw new RangeError('no node');
  for (const path of ['/counter/a/value', '/counter/a/consistent_value', '/readyz']) {
    const { status, body } = await node.request('GET', path);
    t.is(status, 503);
    t.regex(body, /not configured.*quorate members add/);
  }
  t.is((await node.request('GET', '/livez')).status, 200);
  t.is((await node.request('POST', '/config', cluster.config)).status, 200);
  await node.ready();
  t.is((await node.request('POST', '/counter/a', '5')).body, '5');
  t.is((await node.request('GET', '/counter/a/value')).body, '5');
});

test('a node that was never configured learns the configuration from a peer and persists it', async (t) => {
  const cluster = await ProcessCluster.spawn(3, [], traceCheck());
  t.teardown(() => cluster.dispose());
  const [first, second, third] = cluster.nodes;
  if (first === undefined || second === undefined || third === undefined)
    throw new RangeError('too few nodes');
  await third.stop('SIGKILL');
  t.is((await second.request('POST', '/config', cluster.config)).status, 200);
  await first.ready();
  t.is((await first.request('POST', '/counter/a', '7')).body, '7');
  await third.start();
  await third.ready();
  t.is((await third.request('GET', '/counter/a/consistent_value')).body, '7');
  await eventually('the late node catches up', async () =>
    (await third.request('GET', '/counter/a/value')).body === '7' ? true : null,
  );
  await Promise.all(cluster.nodes.map((node) => node.stop('SIGKILL')));
  await Promise.all(cluster.nodes.map((node) => node.start()));
  await Promise.all(cluster.nodes.map((node) => node.ready()));
  t.is((await first.request('GET', '/counter/a/consistent_value')).body, '7');
});

fullTest(
  'posting the same list in any order is a no-op, and a different list changes the membership',
  async (t) => {
    const cluster = await ProcessCluster.start(3, [], traceCheck());
    t.teardown(() => cluster.dispose());
    const [first] = cluster.nodes;
    if (first === undefined) throw new RangeError('no node');
    const reversed = JSON.stringify({ actors: cluster.nodes.map(({ node }) => node).reverse() });
    t.is((await first.request('POST', '/config', reversed)).status, 200);
    t.is((await first.request('POST', '/counter/a', '1')).status, 200);
    const late = JSON.stringify({ actors: [first.node], epoch: 7 });
    const rejected = await first.request('POST', '/config', late);
    t.is(rejected.status, 409);
    t.regex(rejected.body, /the epoch is 1, not 7; nothing was changed/);
    t.is((await first.request('POST', '/config', JSON.stringify({ actors: [first.node] }))).status, 428);
    t.is(
      (await first.request('POST', '/config', JSON.stringify({ actors: [first.node], epoch: 1 }))).status,
      200,
    );
    t.is((await first.request('POST', '/counter/a', '1')).body, '2');
    for (const node of cluster.nodes.slice(1))
      t.is(await node.exited(), 0, 'a removed node exits on its own');
  },
);

test('a configuration that does not list the node is rejected and changes nothing', async (t) => {
  const cluster = await ProcessCluster.spawn(1, [], traceCheck());
  t.teardown(() => cluster.dispose());
  const [node] = cluster.nodes;
  if (node === undefined) throw new RangeError('no node');
  const none = await node.request('POST', '/config', '{"actors": ["127.0.0.1:1", "127.0.0.1:2"]}');
  t.is(none.status, 400);
  t.regex(none.body, /none of .* is this node, which listens on port/);
  t.is((await node.request('GET', '/readyz')).status, 503);
  t.is((await node.request('POST', '/config', cluster.config)).status, 200);
});

fullTest('?nodes=all requires every node; without it, the read reports the unreachable ones', async (t) => {
  // A read can query the nodes again after up to 2 s. With a shorter timeout, a live node could have no time left to respond.
  const cluster = await ProcessCluster.start(3, ['--read-timeout', '3s'], traceCheck());
  t.teardown(() => cluster.dispose());
  const [first, , third] = cluster.nodes;
  if (first === undefined || third === undefined) throw new RangeError('too few nodes');
  t.is((await first.request('POST', '/counter/a', '3')).status, 200);
  const all = await first.request('GET', '/counter/a/consistent_value?nodes=all');
  t.is(all.body, '3');
  t.is(all.headers.get('counter-unreachable'), null);
  await third.stop('SIGKILL');
  await eventually('the first node notices', async () => {
    const { status, headers } = await first.request('GET', '/counter/a/consistent_value');
    t.is(status, 200);
    return headers.get('counter-unreachable') === third.node ? true : null;
  });
  const rejected = await first.request('GET', '/counter/a/consistent_value?nodes=all');
  t.is(rejected.status, 503);
  t.is(rejected.body, `this read needs every node; no response from ${third.node}\n`);
  // Only a node without a majority sends its clients elsewhere.
  t.not(rejected.headers.get('connection'), 'close');
  t.truthy(rejected.headers.get('retry-after'));
  await cluster.nodes[1]?.stop('SIGKILL');
  await eventually(
    'it loses its majority',
    async () => (await first.request('GET', '/readyz')).status === 503 || null,
  );
  const isolated = await first.request('GET', '/counter/a/consistent_value?nodes=all');
  t.is(isolated.headers.get('connection'), 'close');
});

test('a minority returns 503, or 202 if it is configured to accept increments', async (t) => {
  for (const [flags, status] of [
    [['--minority', 'accept'], 202],
    [[], 503],
  ] as const) {
    const cluster = await ProcessCluster.start(3, [...flags, '--read-timeout', '300ms'], traceCheck());
    t.teardown(() => cluster.dispose());
    const [first, second, third] = cluster.nodes;
    if (first === undefined || second === undefined || third === undefined)
      throw new RangeError('too few nodes');
    t.is((await first.request('POST', '/counter/a', '3')).status, 200);
    await Promise.all([second.stop('SIGKILL'), third.stop('SIGKILL')]);
    await eventually('the node notices that it has no majority', async () =>
      (await first.request('GET', '/readyz')).status === 503 ? true : null,
    );
    t.is((await first.request('POST', '/counter/a', '4')).status, status);
    t.is((await first.request('GET', '/counter/a/consistent_value')).status, 503);
    t.is((await first.request('GET', '/counter/a/value')).body, '3');
    // An increment that got a 202 survives a crash.
    await first.stop('SIGKILL');
    await Promise.all(cluster.nodes.map((node) => node.start()));
    await Promise.all(cluster.nodes.map((node) => node.ready()));
    const expected = status === 202 ? '7' : '3';
    for (const node of cluster.nodes) {
      // A node is ready once it reaches a majority, so its last link may not be up yet.
      const value = await eventually('all nodes respond', async () => {
        const { status, body } = await node.request('GET', '/counter/a/consistent_value?nodes=all');
        return status === 200 ? body : null;
      });
      t.is(value, expected);
    }
  }
});
