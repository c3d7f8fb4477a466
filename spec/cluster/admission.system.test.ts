import { cp, rm } from 'node:fs/promises';
import test, { type ExecutionContext } from 'ava';
import { diagnose } from '../../dashboard/health.ts';
import { Model } from '../../dashboard/model.ts';
import {
  configOf,
  eventually,
  freePorts,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { fullTest } from '../extent.ts';

toleratePauses();

async function three(t: ExecutionContext): Promise<[ProcessCluster, NodeProcess, NodeProcess, NodeProcess]> {
  const cluster = await ProcessCluster.start(3);
  t.teardown(() => cluster.dispose());
  const [a, b, c] = cluster.nodes;
  if (a === undefined || b === undefined || c === undefined) throw new RangeError('too few nodes');
  return [cluster, a, b, c];
}

async function wipe(cluster: ProcessCluster, node: NodeProcess): Promise<void> {
  await node.stop('SIGTERM');
  await cluster.lose(node);
  await node.start();
}

/** Asserts that the node rejects all reads and writes, and gives `reason` in every response and in its log. */
async function expectRejected(t: ExecutionContext, node: NodeProcess, reason: RegExp): Promise<void> {
  await eventually(`node ${node.id} reports that it was rejected`, async () =>
    reason.test((await node.request('GET', '/readyz')).body) ? true : null,
  );
  for (const [method, path] of [
    ['GET', '/readyz'],
    ['POST', '/counter/a'],
    ['GET', '/counter/a/value'],
    ['GET', '/counter/a/consistent_value'],
  ] as const) {
    const { status, body } = await node.request(method, path, method === 'POST' ? '1' : undefined);
    t.is(status, 503, path);
    t.regex(body, reason, path);
  }
  t.regex(node.log, reason);
}

test('a node that lost its data is rejected until the configuration is posted again, then joins as a new node', async (t) => {
  const [cluster, a, b, c] = await three(t);
  t.is((await a.request('POST', '/counter/a', '1000')).body, '1000');
  await wipe(cluster, c);
  await expectRejected(t, c, /has lost its store/);
  t.is((await a.request('POST', '/counter/a', '1')).body, '1001');
  // A stale startup script must not undo a membership change.
  const other = await c.request(
    'POST',
    '/config',
    JSON.stringify({ actors: [a, c].map(({ node }) => node) }),
  );
  t.is(other.status, 409);
  t.regex(other.body, /has lost its store/);
  t.is((await c.request('POST', '/config', cluster.config)).status, 200);
  await c.ready();
  t.is((await c.request('POST', '/counter/a', '1')).body, '1002');

  await wipe(cluster, b);
  await expectRejected(t, b, /has lost its store/);
  t.is((await a.request('POST', '/config', cluster.config)).status, 200);
  // A node is ready with one peer. If that peer were `a`, the next increment would only get a 202.
  await eventually('b reaches both peers', async () =>
    (await b.request('GET', '/readyz')).body.includes('3 of 3 nodes') ? true : null,
  );
  await a.stop('SIGKILL');
  t.is((await b.request('POST', '/counter/a', '1')).body, '1003');
  t.is((await c.request('GET', '/counter/a/consistent_value')).body, '1003');
});

test('a wiped node that reaches no peer rejects writes, even after it is configured', async (t) => {
  const [cluster, a, b, c] = await three(t);
  await Promise.all([a.stop('SIGTERM'), b.stop('SIGTERM')]);
  await wipe(cluster, c);
  t.is((await c.request('POST', '/config', cluster.config)).status, 200);
  const { status, body } = await c.request('POST', '/counter/a', '1');
  t.is(status, 503);
  t.regex(body, /no peer has responded since this node was created/);
  await a.start();
  await expectRejected(t, c, /has lost its store/);
});

fullTest('a node that runs on an old copy of its data is rejected', async (t) => {
  const [cluster, a, , c] = await three(t);
  const copy = `${cluster.home(c)}.copy`;
  await c.stop('SIGTERM');
  await cp(cluster.home(c), copy, { recursive: true });
  await c.start();
  await c.ready();
  t.is((await c.request('POST', '/counter/a', '5')).body, '5');
  await c.stop('SIGTERM');
  await rm(cluster.home(c), { recursive: true });
  await cp(copy, cluster.home(c), { recursive: true });
  await c.start();
  await expectRejected(t, c, /runs on an old copy of its data/);
  t.is((await a.request('GET', '/counter/a/consistent_value')).body, '5');
});

test('a node on an old copy of its data stays rejected even though the configuration that it receives lists it', async (t) => {
  const cluster = await ProcessCluster.start(3, ['--log-level', 'debug']);
  t.teardown(() => cluster.dispose());
  const [a, b, c] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  // After a membership change, the configuration identifies nodes by ID.
  t.is((await a.request('POST', '/config', configOf([a, c]))).status, 200);
  await b.exited();
  const copy = `${cluster.home(c)}.copy`;
  await c.stop('SIGTERM');
  await cp(cluster.home(c), copy, { recursive: true });
  await c.start();
  await c.ready();
  await c.stop('SIGTERM');
  await rm(cluster.home(c), { recursive: true });
  await cp(copy, cluster.home(c), { recursive: true });
  const configsSent = () =>
    a.log.split('\n').filter((line) => /configuration sent/.test(line) && line.includes(c.node)).length;
  const before = configsSent();
  await c.start();
  await expectRejected(t, c, /runs on an old copy of its data/);
  await eventually('it receives the configuration', async () => (configsSent() > before ? true : null));
  t.is(c.log.match(/"message":"rejected"/g)?.length, 1);
  await c.stop('SIGTERM');
  await c.start();
  await expectRejected(t, c, /runs on an old copy of its data/);
});

fullTest(
  'a node on an old copy of its data is rejected even if the copy was started more often than the original',
  async (t) => {
    const [cluster, a, b, c] = await three(t);
    const copy = `${cluster.home(c)}.copy`;
    await c.stop('SIGTERM');
    await cp(cluster.home(c), copy, { recursive: true });
    await c.start();
    await c.ready();
    t.is((await c.request('POST', '/counter/a', '5')).body, '5');
    // Restart the peers, because a new link makes them request all of the node's changes.
    for (const peer of [a, b]) {
      await peer.stop('SIGTERM');
      await peer.start();
      await peer.ready();
    }
    await Promise.all([a, b, c].map((node) => node.stop('SIGTERM')));
    await rm(cluster.home(c), { recursive: true });
    await cp(copy, cluster.home(c), { recursive: true });
    for (let times = 0; times < 3; times += 1) {
      await c.start();
      await c.stop('SIGTERM');
    }
    await Promise.all([a, b, c].map((node) => node.start()));
    await expectRejected(t, c, /runs on an old copy of its data/);
    t.is((await a.request('GET', '/counter/a/consistent_value')).body, '5');
  },
);

fullTest('a clone that is started next to the original does not replace it', async (t) => {
  const [cluster, a, b, c] = await three(t);
  t.is((await c.request('POST', '/counter/a', '5')).body, '5');
  await Promise.all([a, b, c].map((node) => node.stop('SIGTERM')));
  const [copy, later] = [
    cluster.another('copy', await freePort()),
    cluster.another('later', await freePort()),
  ];
  for (const each of [copy, later]) await cp(cluster.home(c), cluster.home(each), { recursive: true });
  t.teardown(() => Promise.all([copy, later].map((each) => each.stop('SIGKILL'))));
  // Give this clone a higher incarnation than any that the peers have seen.
  for (let times = 0; times < 2; times += 1) {
    await later.start();
    await later.stop('SIGTERM');
  }
  await Promise.all([a, b, c].map((node) => node.start()));
  await Promise.all([a, b, c].map((node) => node.ready()));
  await t.throwsAsync(copy.start(), { message: /another process is already running as/ });
  await t.throwsAsync(later.start(), { message: /another process is already running as/ });
  t.is((await c.request('POST', '/counter/a', '5')).body, '10');
});

fullTest(
  'posting the enlarged configuration to the joining node does not create a second database',
  async (t) => {
    const [cluster, a, b, c] = await three(t);
    t.is((await a.request('POST', '/counter/a', '5')).body, '5');
    const joining = cluster.another('4', await freePort());
    t.teardown(() => joining.stop('SIGKILL'));
    await joining.start();
    const config = JSON.stringify({ actors: [a, b, c, joining].map(({ node }) => node) });
    const { status, body } = await joining.request('POST', '/config', config);
    t.is(status, 409);
    t.regex(
      body,
      /holds counters of another cluster.*to add this node to that cluster, POST the new node list to/,
    );
    t.is((await joining.request('POST', '/counter/a', '1')).status, 503);
    t.is((await a.request('POST', '/config', config)).status, 200);
    await joining.ready();
    t.is((await joining.request('POST', '/counter/a', '1')).body, '6');
  },
);

fullTest('a new cluster can reuse the address of a lost node of another cluster', async (t) => {
  const [cluster, , , c] = await three(t);
  await wipe(cluster, c);
  await expectRejected(t, c, /has lost its store/);
  t.is((await c.request('POST', '/config', JSON.stringify({ actors: [c.node] }))).status, 200);
  t.is((await c.request('POST', '/counter/a', '1')).body, '1');
});

async function freePort(): Promise<number> {
  const [port] = await freePorts(1);
  if (port === undefined) throw new RangeError('no port');
  return port;
}

fullTest('the advice after a lost disk leads back to a healthy cluster', async (t) => {
  const [cluster, a, , c] = await three(t);
  const finding = (headline: RegExp) =>
    eventually(`${headline}`, async () => {
      const [first] = diagnose(
        new Model().update(JSON.parse((await a.request('GET', '/dashboard/nodes')).body), 0),
      );
      return headline.test(first.headline) ? first : null;
    });
  const follow = async (advice: string | null) => {
    const [, args = ''] = /run: quorate (.*)/.exec(`${advice}`) ?? [];
    t.like(await quorate(...args.split(' ')), { code: 0 }, `${advice}`);
  };
  await finding(/^All 3/);
  await wipe(cluster, c);
  await finding(/is running, but rejected/);
  t.regex((await quorate('status', '--node', c.node)).output, /^This node was rejected.*\n.*members replace/);
  await c.stop('SIGKILL');
  await finding(/is unreachable/);
  await c.start();
  await follow((await finding(/is running, but rejected/)).advice);
  await finding(/^All 3/);
});
