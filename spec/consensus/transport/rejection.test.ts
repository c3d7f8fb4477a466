import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { nodeEndpoint } from '../../../src/consensus/cluster/addresses.ts';
import { HEARTBEAT } from '../../../src/consensus/codec/frame.ts';
import { type Hello, LINK_PROTOCOL, PEER_PROTOCOL } from '../../../src/consensus/transport/hello.ts';
import { until } from '../../until.ts';
import { startNode, type TestNode, tickUntil, turn } from './nodes.ts';
import { call, helloOf, serve, welcome } from './raw.ts';

const caller = '127.0.0.2:9';
const outsider = '127.0.0.9:9';

/** A node that accepts links from 127.0.0.2:9 and 127.0.0.3:9. */
async function accepting(): Promise<{ node: TestNode; nodes: string[] }> {
  const node = await startNode('127.0.0.5');
  const nodes = [caller, '127.0.0.3:9', node.node];
  node.configure(nodes);
  return { node, nodes };
}

async function rejection(t: ExecutionContext, node: TestNode, host: string, hello: string) {
  const { response, text, closed } = await call(node.node, host, hello);
  const reason = await text;
  await closed;
  t.true(reason.endsWith('\n') && reason.split('\n').length === 2, 'one line');
  t.deepEqual(node.events, []);
  return `${response.statusCode} ${reason.trim()}`;
}

test('a link is rejected while this node has no configuration', async (t) => {
  const node = await startNode('127.0.0.5');
  const hello = helloOf(caller, node.node, [caller, node.node]);
  t.is(await rejection(t, node, '127.0.0.2', hello), '503 not configured');
  await node.kill();
});

test('a malformed hello is rejected', async (t) => {
  const { node } = await accepting();
  for (const text of [
    '',
    '[',
    '7',
    '[]',
    '["1"]',
    '{}',
    '{"protocols":[9]}',
    JSON.stringify({ protocols: [PEER_PROTOCOL, PEER_PROTOCOL] }),
    JSON.stringify({ ...JSON.parse(helloOf(caller, node.node, [caller])), incarnation: -1 }),
  ]) {
    t.regex(await rejection(t, node, '127.0.0.2', text), /^400 .*expected/, text);
  }
  await node.kill();
});

test('a peer with a newer or an older protocol gets advice, even from an unconfigured node', async (t) => {
  for (const node of [(await accepting()).node, await startNode('127.0.0.5')]) {
    t.teardown(() => node.kill());
    const replyTo = (...protocols: number[]) =>
      rejection(t, node, '127.0.0.2', JSON.stringify({ protocols }));
    for (const other of [PEER_PROTOCOL + 1, PEER_PROTOCOL - 1])
      t.regex(await replyTo(other, other), /^409 .* different peer protocols.* Finish upgrading/);
  }
});

test('a newer release with this protocol is accepted, even with unknown fields', async (t) => {
  const { node, nodes } = await accepting();
  const text = JSON.parse(helloOf(caller, node.node, nodes));
  const later = { ...text, more: ['what', 'ever'] };
  const { response } = await call(node.node, '127.0.0.2', JSON.stringify(later));
  t.is(response.statusCode, 101);
  await node.kill();
});

test('a peer from another cluster is rejected', async (t) => {
  const { node, nodes } = await accepting();
  const hello = helloOf(caller, node.node, [...nodes, outsider]);
  t.is(
    await rejection(t, node, '127.0.0.2', hello),
    `409 the two nodes were bootstrapped with different node lists: ${node.node} has ${nodes.join(', ')}`,
  );
  await node.kill();
});

test('the order of the initial node list does not affect the cluster identity', async (t) => {
  const { node, nodes } = await accepting();
  const { response } = await call(node.node, '127.0.0.2', helloOf(caller, node.node, nodes.toReversed()));
  t.is(response.statusCode, 101);
  await node.kill();
});

test('a peer that is not in the configuration is rejected', async (t) => {
  const { node, nodes } = await accepting();
  const hello = helloOf(outsider, node.node, nodes);
  t.is(
    await rejection(t, node, '127.0.0.9', hello),
    `403 127.0.0.9:9 is not in the configuration of ${node.node}`,
  );
  await node.kill();
});

test('a hello addressed to another node is rejected', async (t) => {
  const { node, nodes } = await accepting();
  const hello = helloOf(caller, '127.0.0.3:9', nodes);
  t.is(
    await rejection(t, node, '127.0.0.2', hello),
    `409 the hello is for 127.0.0.3:9, but this node is ${node.node}`,
  );
  await node.kill();
});

test('a link from a peer that this node should dial is rejected', async (t) => {
  const node = await startNode('127.0.0.5');
  const higher = '127.0.0.6:9';
  node.configure([node.node, higher]);
  const hello = helloOf(higher, node.node, [node.node, higher]);
  t.is(
    await rejection(t, node, '127.0.0.6', hello),
    `409 ${node.node} dials ${higher}, not the other way around`,
  );
  await node.kill();
});

test('the admit callback receives the full handshake, and can reject the peer', async (t) => {
  const { node, nodes } = await accepting();
  const calls: Hello[] = [];
  node.admit = (hello) => {
    calls.push(hello);
    return 'it lost its disk';
  };
  const hello = helloOf(caller, node.node, nodes, { incarnation: 4, identity: 'new disk' });
  t.is(await rejection(t, node, '127.0.0.2', hello), '410 it lost its disk');
  t.like(calls, [{ from: caller, to: node.node, incarnation: 4, identity: 'new disk' }]);
  await node.kill();
});

/** Sends a link request without a hello, from an unknown address. */
async function outsiderTo({ node }: TestNode): Promise<Socket> {
  const socket = connect({ ...nodeEndpoint(node), localAddress: '127.0.0.9', allowHalfOpen: true });
  await once(socket, 'connect');
  socket.write(
    `GET /peer/link HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: ${LINK_PROTOCOL}\r\n\r\n`,
  );
  return socket;
}

test('a rejected peer is disconnected even if it keeps its end open', async (t) => {
  const { node } = await accepting();
  const socket = await outsiderTo(node);
  await once(socket.resume(), 'end');
  t.false(socket.destroyed, 'its end is open');
  const connections = promisify(node.server.getConnections.bind(node.server));
  while ((await connections()) > 0) await turn();
  socket.destroy();
  await node.kill();
});

test('a peer that resets its connection before the rejection does no harm', async (t) => {
  const { node, nodes } = await accepting();
  for (let times = 0; times < 5; times += 1) (await outsiderTo(node)).resetAndDestroy();
  const { response } = await call(node.node, '127.0.0.2', helloOf(caller, node.node, nodes));
  t.is(response.statusCode, 101);
  await node.kill();
});

test('a dialer logs each rejection reason once, and keeps retrying', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  const nodes = [a.node, b.node];
  let calls = 0;
  a.configure(nodes);
  const rejections = () => a.logged.filter(({ event }) => event === 'link rejected');
  await tickUntil(() => rejections().length === 1, a);
  b.admit = () => {
    calls += 1;
    return calls < 4 ? 'first reason' : calls < 8 ? 'second reason' : null;
  };
  b.configure(nodes);
  await tickUntil(() => a.links.alive().size === 1 && b.links.alive().size === 1, a);
  t.deepEqual(
    rejections().map(({ level, fields }) => ({ level, ...fields })),
    [
      { level: 'info', peer: b.node, status: 503, reason: 'not configured' },
      { level: 'warn', peer: b.node, status: 410, reason: 'first reason' },
      { level: 'warn', peer: b.node, status: 410, reason: 'second reason' },
    ],
  );
  t.is(calls, 9, 'admit is called for the hello, and again when the link opens');
  await Promise.all([a.kill(), b.kill()]);
});

test('a link never comes up if the dialer rejects the accepting peer', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  let calls = 0;
  a.admit = () => {
    calls += 1;
    return calls <= 3 ? 'it lost its disk' : null;
  };
  const nodes = [a.node, b.node];
  a.configure(nodes);
  b.configure(nodes);
  await tickUntil(() => b.links.alive().size === 1, a);
  t.deepEqual(
    [...a.events, ...b.events].map(({ kind }) => kind),
    ['up', 'up'],
  );
  t.is(calls, 4);
  t.like(
    a.logged.find(({ event }) => event === 'link rejected'),
    { fields: { reason: 'it lost its disk' } },
  );
  await Promise.all([a.kill(), b.kill()]);
});

test("a peer that runs on a copy of this node's data is rejected", async (t) => {
  const { node, nodes } = await accepting();
  const hello = helloOf(caller, node.node, nodes, { id: node.node });
  const reason = `409 ${caller} and ${node.node} run on copies of the same data`;
  t.is(await rejection(t, node, '127.0.0.2', hello), reason);
  await node.kill();
});

test('a removed node learns of its removal, even though its address is no longer configured', async (t) => {
  const { node, nodes } = await accepting();
  node.admit = ({ id }) => (id === 'removed' ? 'it was removed from the cluster' : null);
  const hello = helloOf(outsider, node.node, nodes, { id: 'removed' });
  t.is(await rejection(t, node, '127.0.0.9', hello), '410 it was removed from the cluster');
  await node.kill();
});

const responses: readonly [string, (nodes: readonly string[]) => Partial<Hello>, RegExp][] = [
  ['from another address', () => ({ from: '127.0.0.3' }), /but 127\.0\.0\.3 responded/],
  ['addressed to another node', () => ({ to: '127.0.0.3' }), /the hello is for 127\.0\.0\.3/],
  ['from another cluster', () => ({ cluster: 'other' }), /different node lists/],
];
for (const [how, other, reason] of responses) {
  test(`a dialer rejects a hello ${how}`, async (t) => {
    const a = await startNode('127.0.0.1');
    const stub = await serve('127.0.0.2', {
      onUpgrade: (request, socket) => {
        welcome(request, socket, nodes, { other: other(nodes) });
      },
    });
    const nodes = [a.node, stub.node];
    a.configure(nodes);
    await tickUntil(() => a.logged.length > 0, a);
    t.regex(String(a.logged[0]?.fields.reason), reason);
    t.deepEqual(a.events, []);
    await a.kill();
    stub.close();
  });
}

test('an admitted peer is rejected if another store of the same node completes its link first', async (t) => {
  const { node, nodes } = await accepting();
  const first = await call(node.node, '127.0.0.2', helloOf(caller, node.node, nodes));
  const second = await call(
    node.node,
    '127.0.0.2',
    helloOf(caller, node.node, nodes, { identity: 'another store' }),
  );
  t.deepEqual([first.response.statusCode, second.response.statusCode], [101, 101]);
  first.socket.write(HEARTBEAT);
  await until(() => node.events.length === 1);
  node.admit = ({ identity }) => (identity === 'another store' ? 'its store is another' : null);
  second.socket.write(HEARTBEAT);
  await second.closed;
  t.deepEqual(
    node.events.map(({ kind }) => kind),
    ['up'],
  );
  await node.kill();
});
