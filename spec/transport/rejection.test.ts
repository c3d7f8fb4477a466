import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { nodeEndpoint } from '../../src/cluster/addresses.ts';
import { beat } from '../../src/codec/frame.ts';
import { type Hello, LINK_PROTOCOL, PROTOCOLS } from '../../src/transport/hello.ts';
import { startNode, type TestNode, tick, turn, until } from './nodes.ts';
import { call, helloOf, serve, welcome } from './raw.ts';

const caller = '127.0.0.2:9';
const outsider = '127.0.0.9:9';

/** A node that two others may call: 127.0.0.2:9 and 127.0.0.3:9. */
async function accepting(): Promise<{ node: TestNode; nodes: string[] }> {
  const node = await startNode('127.0.0.5');
  const nodes = [caller, '127.0.0.3:9', node.node];
  node.configure(nodes);
  return { node, nodes };
}

async function refused(t: ExecutionContext, node: TestNode, host: string, hello: string) {
  const { response, text, closed } = await call(node.node, host, hello);
  const reason = await text;
  await closed;
  t.true(reason.endsWith('\n') && reason.split('\n').length === 2, 'one line');
  t.deepEqual(node.happened, []);
  return `${response.statusCode} ${reason.trim()}`;
}

test('refused before this node is configured', async (t) => {
  const node = await startNode('127.0.0.5');
  const hello = helloOf(caller, node.node, [caller, node.node]);
  t.is(await refused(t, node, '127.0.0.2', hello), '503 not configured');
  await node.kill();
});

test('refused: a hello that is none', async (t) => {
  const { node } = await accepting();
  for (const said of [
    '',
    '[',
    '7',
    '[]',
    '["1"]',
    '{}',
    '{"protocols":[9]}',
    JSON.stringify({ protocols: PROTOCOLS }),
    JSON.stringify({ ...JSON.parse(helloOf(caller, node.node, [caller])), incarnation: -1 }),
  ]) {
    t.regex(await refused(t, node, '127.0.0.2', said), /^400 .*expected/, said);
  }
  await node.kill();
});

test('refused: only later protocols, or only earlier ones', async (t) => {
  const { node } = await accepting();
  const [oldest, latest] = PROTOCOLS;
  for (const protocols of [
    [latest + 1, latest + 3],
    [1, oldest - 1],
  ]) {
    const said = await refused(t, node, '127.0.0.2', JSON.stringify({ protocols, what: 'ever' }));
    t.regex(said, /^409 the peer supports protocols \d+ to \d+ and this node .* `quorate export`/);
  }
  await node.kill();
});

test('a later version that still speaks this protocol is welcome, whatever else it says', async (t) => {
  const { node, nodes } = await accepting();
  const said = JSON.parse(helloOf(caller, node.node, nodes));
  const later = { ...said, protocols: [PROTOCOLS[0], PROTOCOLS[1] + 3], more: ['what', 'ever'] };
  const { response } = await call(node.node, '127.0.0.2', JSON.stringify(later));
  t.is(response.statusCode, 101);
  await node.kill();
});

test('refused: another cluster', async (t) => {
  const { node, nodes } = await accepting();
  const hello = helloOf(caller, node.node, [...nodes, outsider]);
  t.is(
    await refused(t, node, '127.0.0.2', hello),
    `409 the first configs of the two nodes list different nodes: ${node.node} has ${nodes.join(', ')}`,
  );
  await node.kill();
});

test('the order in which the nodes are listed makes no other cluster', async (t) => {
  const { node, nodes } = await accepting();
  const { response } = await call(node.node, '127.0.0.2', helloOf(caller, node.node, nodes.toReversed()));
  t.is(response.statusCode, 101);
  await node.kill();
});

test('refused: who is no node', async (t) => {
  const { node, nodes } = await accepting();
  const hello = helloOf(outsider, node.node, nodes);
  t.is(await refused(t, node, '127.0.0.9', hello), `403 127.0.0.9:9 is not in the config of ${node.node}`);
  await node.kill();
});

test('refused: who meant somebody else', async (t) => {
  const { node, nodes } = await accepting();
  const hello = helloOf(caller, '127.0.0.3:9', nodes);
  t.is(
    await refused(t, node, '127.0.0.2', hello),
    `409 the hello is for 127.0.0.3:9, but this node is ${node.node}`,
  );
  await node.kill();
});

test('refused: who should be dialed instead', async (t) => {
  const node = await startNode('127.0.0.5');
  const higher = '127.0.0.6:9';
  node.configure([node.node, higher]);
  const hello = helloOf(higher, node.node, [node.node, higher]);
  t.is(
    await refused(t, node, '127.0.0.6', hello),
    `409 ${node.node} opens the link to ${higher}, not the reverse`,
  );
  await node.kill();
});

test('refused: who is not admitted; asked with all that it said', async (t) => {
  const { node, nodes } = await accepting();
  const asked: Hello[] = [];
  node.admit = (hello) => {
    asked.push(hello);
    return 'it lost its disk';
  };
  const hello = helloOf(caller, node.node, nodes, { incarnation: 4, identity: 'new disk' });
  t.is(await refused(t, node, '127.0.0.2', hello), '410 it lost its disk');
  t.like(asked, [{ from: caller, to: node.node, incarnation: 4, identity: 'new disk' }]);
  await node.kill();
});

/** Dials as a node that nobody knows, by hand. */
async function strangerTo({ node }: TestNode): Promise<Socket> {
  const socket = connect({ ...nodeEndpoint(node), localAddress: '127.0.0.9', allowHalfOpen: true });
  await once(socket, 'connect');
  socket.write(
    `GET /peer/link HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: ${LINK_PROTOCOL}\r\n\r\n`,
  );
  return socket;
}

test('who is refused keeps no connection, whether it closes its end or not', async (t) => {
  const { node } = await accepting();
  const stranger = await strangerTo(node);
  await once(stranger.resume(), 'end');
  t.false(stranger.destroyed, 'its end is open');
  const connections = promisify(node.server.getConnections.bind(node.server));
  while ((await connections()) > 0) await turn();
  stranger.destroy();
  await node.kill();
});

test('who resets its connection before it can be refused harms nobody', async (t) => {
  const { node, nodes } = await accepting();
  for (let times = 0; times < 5; times += 1) (await strangerTo(node)).resetAndDestroy();
  const { response } = await call(node.node, '127.0.0.2', helloOf(caller, node.node, nodes));
  t.is(response.statusCode, 101);
  await node.kill();
});

test('a dialer logs a refusal once for each reason, and keeps trying', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  const nodes = [a.node, b.node];
  let asked = 0;
  a.configure(nodes);
  const refusals = () => a.logged.filter(({ event }) => event === 'link refused');
  await until(
    () => refusals().length === 1,
    () => a.links.tick(),
  );
  b.admit = () => {
    asked += 1;
    return asked < 4 ? 'first reason' : asked < 8 ? 'second reason' : null;
  };
  b.configure(nodes);
  await until(
    () => a.links.alive().size === 1 && b.links.alive().size === 1,
    () => a.links.tick(),
  );
  t.deepEqual(
    refusals().map(({ level, fields }) => ({ level, ...fields })),
    [
      { level: 'info', peer: b.node, status: 503, reason: 'not configured' },
      { level: 'warn', peer: b.node, status: 410, reason: 'first reason' },
      { level: 'warn', peer: b.node, status: 410, reason: 'second reason' },
    ],
  );
  t.is(asked, 9, 'admitted at its hello, and again as the link comes up');
  await Promise.all([a.kill(), b.kill()]);
});

test('who is not admitted by its dialer never has a link up', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  let asked = 0;
  a.admit = () => {
    asked += 1;
    return asked <= 3 ? 'it lost its disk' : null;
  };
  const nodes = [a.node, b.node];
  a.configure(nodes);
  b.configure(nodes);
  await until(
    () => b.links.alive().size === 1,
    () => a.links.tick(),
  );
  t.deepEqual(
    [...a.happened, ...b.happened].map(({ kind }) => kind),
    ['up', 'up'],
  );
  t.is(asked, 4);
  t.like(
    a.logged.find(({ event }) => event === 'link refused'),
    { fields: { reason: 'it lost its disk' } },
  );
  await Promise.all([a.kill(), b.kill()]);
});

test('refused: who runs on a copy of the data of this node', async (t) => {
  const { node, nodes } = await accepting();
  const hello = helloOf(caller, node.node, nodes, { id: node.node });
  const reason = `409 ${caller} and ${node.node} run on copies of the same data`;
  t.is(await refused(t, node, '127.0.0.2', hello), reason);
  await node.kill();
});

test('who was removed hears that, though its address is in the config no more', async (t) => {
  const { node, nodes } = await accepting();
  node.admit = ({ id }) => (id === 'removed' ? 'it was removed from the cluster' : null);
  const hello = helloOf(outsider, node.node, nodes, { id: 'removed' });
  t.is(await refused(t, node, '127.0.0.9', hello), '410 it was removed from the cluster');
  await node.kill();
});

const answers: readonly [string, (nodes: readonly string[]) => Partial<Hello>, RegExp][] = [
  ['as somebody else', () => ({ from: '127.0.0.3' }), /but 127\.0\.0\.3 answered/],
  ['to somebody else', () => ({ to: '127.0.0.3' }), /the hello is for 127\.0\.0\.3/],
  ['for another cluster', () => ({ cluster: 'other' }), /list different nodes/],
];
for (const [how, other, reason] of answers) {
  test(`a dialer refuses who answers ${how}`, async (t) => {
    const a = await startNode('127.0.0.1');
    const stub = await serve('127.0.0.2', {
      called: (request, socket) => {
        welcome(request, socket, nodes, { other: other(nodes) });
      },
    });
    const nodes = [a.node, stub.node];
    a.configure(nodes);
    await until(
      () => a.logged.length > 0,
      () => tick(1, a),
    );
    t.regex(String(a.logged[0]?.fields.reason), reason);
    t.deepEqual(a.happened, []);
    await a.kill();
    stub.close();
  });
}

test('refused after all: who was admitted, but another store of that node was before its link is up', async (t) => {
  const { node, nodes } = await accepting();
  const first = await call(node.node, '127.0.0.2', helloOf(caller, node.node, nodes));
  const second = await call(
    node.node,
    '127.0.0.2',
    helloOf(caller, node.node, nodes, { identity: 'another store' }),
  );
  t.deepEqual([first.response.statusCode, second.response.statusCode], [101, 101]);
  first.socket.write(beat);
  await until(() => node.happened.length === 1);
  node.admit = ({ identity }) => (identity === 'another store' ? 'its store is another' : null);
  second.socket.write(beat);
  await second.closed;
  t.deepEqual(
    node.happened.map(({ kind }) => kind),
    ['up'],
  );
  await node.kill();
});
