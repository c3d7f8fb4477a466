import { type ChannelListener, subscribe, unsubscribe } from 'node:diagnostics_channel';
import { connect, type Socket } from 'node:net';
import test from 'ava';
import { DEFAULT_PEER_TIMEOUT_MS, ticks, UNSCALED_NODES } from '../../../src/base/limits.ts';
import { nodeEndpoint } from '../../../src/consensus/cluster/addresses.ts';
import { HEARTBEAT } from '../../../src/consensus/codec/frame.ts';
import { encodeFrame } from '../../../src/consensus/codec/messages.ts';
import { NO_ACKS } from '../../../src/consensus/register/acks.ts';
import { HELLO_HEADER, LINK_PROTOCOL } from '../../../src/consensus/transport/hello.ts';
import { MAX_DIAL_BACKOFF_MS } from '../../../src/consensus/transport/timings.ts';
import { counterVote } from '../../../src/counter/machine.ts';
import { zero } from '../../../src/counter/state/state.ts';
import { until } from '../../until.ts';
import { BY_NAME } from '../codec/numbered.ts';
import {
  downs,
  link,
  linked,
  numbered,
  received,
  startNode,
  type TestNode,
  tick,
  tickUntil,
  turn,
} from './nodes.ts';
import { ask, call, helloOf, serve, welcome } from './raw.ts';
import { quiet } from './traffic.ts';

const numbers = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, index) => numbered(from + index));

test("a link comes up on both sides, and each receives the other's hello", async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  const nodes = [b.node, a.node];
  a.configure(nodes, { incarnation: 7, identity: 'disk of a' });
  b.configure([a.node, b.node], { incarnation: 8, identity: 'disk of b' });
  // One tick starts the dial. The rest of the handshake needs no timer.
  a.links.tick();
  await until(() => a.events.length > 0 && b.events.length > 0);
  const [atA, atB] = [a.events[0], b.events[0]];
  if (atA?.kind !== 'up' || atB?.kind !== 'up') return t.fail();
  t.is(atA.peer, b.node);
  t.is(atB.peer, a.node);
  t.like(atA.hello, { from: b.node, to: a.node, incarnation: 8, identity: 'disk of b' });
  t.like(atB.hello, { from: a.node, to: b.node, incarnation: 7, identity: 'disk of a' });
  t.deepEqual([...a.links.alive()], [b.node]);
  await Promise.all([a.kill(), b.kill()]);
});

test('messages arrive in order in both directions, with one frame per send()', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  await link(a, b);
  for (let first = 0; first < 1_000; first += 10) {
    a.links.send(b.node, numbers(first, first + 10), NO_ACKS);
    b.links.send(a.node, numbers(first, first + 10), NO_ACKS);
    if (first % 100 === 0) await turn();
  }
  await until(() => received(a).length >= 1_000 && received(b).length >= 1_000);
  t.deepEqual(received(a), numbers(0, 1_000));
  t.deepEqual(received(b), numbers(0, 1_000));
  t.is(a.events.filter(({ kind }) => kind === 'receive').length, 100);
  await Promise.all([a.kill(), b.kill()]);
});

test('send() hands the frame to the operating system before it returns', async (t) => {
  const sockets: Socket[] = [];
  const dialed = ({ socket }: { readonly socket: Socket }) => void sockets.push(socket);
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  t.teardown(() => Promise.all([a.kill(), b.kill()]));
  for (const { server } of [a, b]) server.on('connection', (socket) => void sockets.push(socket));
  const channel = 'net.client.socket';
  subscribe(channel, dialed as ChannelListener);
  t.teardown(() => unsubscribe(channel, dialed as ChannelListener));
  await link(a, b);
  await until(() => sockets.every(({ writableCorked }) => writableCorked === 0));
  const written = () =>
    sockets.reduce((sum, { bytesWritten, writableLength }) => sum + bytesWritten - writableLength, 0);
  for (const [from, to] of [
    [a, b],
    [b, a],
  ] as const) {
    const before = written();
    from.links.send(to.node, numbers(0, 10), NO_ACKS);
    t.true(written() > before);
    t.deepEqual(
      sockets.map(({ writableLength }) => writableLength),
      sockets.map(() => 0),
    );
  }
});

test('node IDs decode correctly even if the two sides list the nodes in a different order', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  const absent = '127.0.0.3:9';
  a.configure([a.node, b.node, absent]);
  b.configure([absent, b.node, a.node]);
  await tickUntil(() => a.links.alive().size === 1 && b.links.alive().size === 1, a);
  const messages = [a.node, b.node, absent, '127.0.0.4'].map(
    (node) =>
      ({
        type: 'counter',
        counter: 'c',
        message: { type: 'prepare', ballot: { epoch: 1, term: 1, round: 1, node } },
      }) as const,
  );
  a.links.send(b.node, messages, NO_ACKS);
  b.links.send(a.node, messages, NO_ACKS);
  await until(() => received(a).length === 4 && received(b).length === 4);
  t.deepEqual(received(a), messages);
  t.deepEqual(received(b), messages);
  await Promise.all([a.kill(), b.kill()]);
});

test('frames that arrive in the same chunk as the upgrade request or response are delivered', async (t) => {
  const frame = encodeFrame([numbered(7)], BY_NAME).frame;
  const b = await startNode('127.0.0.2');
  const caller = '127.0.0.1:9';
  b.configure([caller, b.node]);
  const { host, port } = nodeEndpoint(b.node);
  const socket = connect({ host, port, localAddress: '127.0.0.1' });
  const hello = helloOf(caller, b.node, [caller, b.node]);
  const head = `GET /peer/link HTTP/1.1\r\nHost: b\r\nConnection: Upgrade\r\nUpgrade: ${LINK_PROTOCOL}\r\n${HELLO_HEADER}: ${hello}\r\n\r\n`;
  socket.write(Buffer.concat([Buffer.from(head), HEARTBEAT, frame]));
  await until(() => received(b).length === 1);
  t.deepEqual(received(b), [numbered(7)]);
  socket.destroy();
  await b.kill();

  const a = await startNode('127.0.0.1');
  const stub = await serve('127.0.0.2', {
    onUpgrade: (request, response) => {
      welcome(request, response, nodes, { early: frame });
    },
  });
  const nodes = [a.node, stub.node];
  a.configure(nodes);
  await tickUntil(() => received(a).length === 1, a);
  t.deepEqual(received(a), [numbered(7)]);
  await a.kill();
  stub.close();
});

test('a link request without an Upgrade header gets a 426', async (t) => {
  const b = await startNode('127.0.0.2');
  const response = await ask(b.node, '/peer/link');
  t.deepEqual([response.status, response.headers.upgrade], [426, LINK_PROTOCOL]);
  t.is(response.headers['quorate-error'], 'peer-rejected');
  await b.kill();
});

test('a message of several megabytes is delivered', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  await link(a, b);
  const vote = counterVote({ epoch: 1, term: 1, round: 0, node: a.node }, 1, zero);
  const votes = Array.from({ length: 10_000 }, (_, index) => ({
    counter: `${index}`.padStart(400, '.'),
    vote,
  }));
  const message = {
    type: 'advance' as const,
    ballot: vote.ballot,
    from: 0,
    to: 10_000,
    asSent: [],
    runs: [],
    votes,
    entries: [],
  };
  a.links.send(b.node, [message], NO_ACKS);
  b.links.send(a.node, [message, numbered(1)], NO_ACKS);
  await until(() => received(a).length === 2 && received(b).length === 1);
  t.deepEqual(received(b), [message]);
  t.deepEqual(received(a), [message, numbered(1)]);
  await Promise.all([a.kill(), b.kill()]);
});

test('the listener gets the ack numbers of each send, and a new link starts with all of them', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  await link(a, b);
  const floor = { ballot: { epoch: 1, term: 1, round: 0, node: a.node }, slot: 3 };
  const acks = {
    origins: [{ origin: a.node, number: { incarnation: 1, sequence: 7 } }],
    horizon: 5,
    closed: [{ era: 1, time: 9 }],
    floor,
  };
  a.links.send(b.node, [numbered(1)], acks);
  await until(() => received(b).length === 1);
  a.links.drop(b.node, 'test');
  await until(() => downs(b).length === 1);
  await linked(a, b);
  a.links.send(b.node, [numbered(2)], acks);
  await until(() => received(b).length === 2);
  t.deepEqual(
    b.events.flatMap((event) => (event.kind === 'receive' ? [event.acks] : [])),
    [acks, acks],
  );
  await Promise.all([a.kill(), b.kill()]);
});

test('three nodes open one link per pair', async (t) => {
  const nodes = await Promise.all(['127.0.0.1', '127.0.0.2', '127.0.0.3'].map((host) => startNode(host)));
  await link(...nodes);
  for (const from of nodes)
    for (const to of nodes) from.links.send(to.node, [numbered(1, from.node)], NO_ACKS);
  await until(() => nodes.every((each) => received(each).length === 2));
  for (const each of nodes) {
    const others = nodes.filter((other) => other !== each).map(({ node }) => node);
    t.deepEqual(
      each.events
        .filter(({ kind }) => kind === 'up')
        .map(({ peer }) => peer)
        .sort(),
      others,
    );
    t.deepEqual(
      received(each)
        .map((message) => message.type === 'readPage' && message.after)
        .sort(),
      others,
    );
  }
  await Promise.all(nodes.map((each) => each.kill()));
});

test('link requests work over IPv6', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('::1')]);
  t.true(a.node < b.node);
  const unconfigured = await call(b.node, '::1', helloOf('[::1]:1', b.node, ['[::1]:1', b.node]));
  t.is(unconfigured.response.statusCode, 503);
  b.admit = () => 'admit was called';
  b.configure(['[::1]:1', b.node]);
  const admitted = await call(b.node, '::1', helloOf('[::1]:1', b.node, ['[::1]:1', b.node]));
  t.is(await admitted.text, 'admit was called\n');
  await Promise.all([a.kill(), b.kill()]);
});

test('a broken link goes down immediately on both sides, and reconnects', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  await link(a, b);
  b.cut();
  // No ticks from here on, so the failure cannot be detected by a heartbeat timeout.
  await until(() => downs(a).length > 0 && downs(b).length > 0);
  t.deepEqual([...a.links.alive(), ...b.links.alive()], []);
  a.links.send(b.node, [numbered(1)], NO_ACKS);
  b.links.send(a.node, [numbered(1)], NO_ACKS);
  await linked(a, b);
  a.links.send(b.node, [numbered(2)], NO_ACKS);
  b.links.send(a.node, [numbered(2)], NO_ACKS);
  await until(() => received(a).length > 0 && received(b).length > 0);
  for (const each of [a, b]) {
    t.deepEqual(received(each), [numbered(2)], 'messages sent while the link was down are lost');
    const kinds = each.events.map(({ kind }) => kind);
    t.deepEqual(kinds, ['up', 'down', 'up', 'receive']);
  }
  await Promise.all([a.kill(), b.kill()]);
});

test('the dial backoff resets only after a link has stayed up for a while', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  let rejections = 5;
  b.admit = () => (rejections-- > 0 ? 'not yet' : null);
  await link(a, b);
  const ups = () => b.events.filter(({ kind }) => kind === 'up').length;
  const cut = async (times: number) => {
    b.cut();
    await until(() => downs(a).length === times && downs(b).length === times);
    tick(2, a);
  };
  await cut(1);
  await quiet();
  t.is(ups(), 1);
  await tickUntil(() => ups() === 2, a);
  tick(ticks(MAX_DIAL_BACKOFF_MS), a);
  await cut(2);
  await until(() => ups() === 3);
  t.pass();
  await Promise.all([a.kill(), b.kill()]);
});

test('a killed peer goes down immediately, whichever side dialed', async (t) => {
  const nodes = await Promise.all(['127.0.0.1', '127.0.0.2', '127.0.0.3'].map((host) => startNode(host)));
  await link(...nodes);
  const [first, second, third] = nodes;
  if (first === undefined || second === undefined || third === undefined) return t.fail();
  await second.kill();
  await until(() => downs(first).length > 0 && downs(third).length > 0);
  t.deepEqual([...first.links.alive()], [third.node]);
  t.deepEqual([...third.links.alive()], [first.node]);
  await Promise.all([first.kill(), third.kill()]);
});

test('a new link from a peer replaces its old one', async (t) => {
  const b = await startNode('127.0.0.2');
  const a = '127.0.0.1:9';
  b.configure([a, b.node]);
  const ups = () => b.events.filter(({ kind }) => kind === 'up').length;
  const older = await call(b.node, '127.0.0.1', helloOf(a, b.node, [a, b.node]));
  older.socket.write(HEARTBEAT);
  await until(() => ups() === 1);

  const rejected = await call(b.node, '127.0.0.1', helloOf(a, b.node, [a]));
  t.is(rejected.response.statusCode, 409);
  const newer = await call(b.node, '127.0.0.1', helloOf(a, b.node, [a, b.node], { incarnation: 2 }));
  t.is(newer.response.statusCode, 101);
  t.deepEqual(
    b.events.map(({ kind }) => kind),
    ['up'],
    'a rejected or unconfirmed link replaces nothing',
  );

  newer.socket.write(HEARTBEAT);
  await until(() => ups() === 2);
  t.deepEqual(
    b.events.map(({ kind }) => kind),
    ['up', 'down', 'up'],
  );
  t.deepEqual(downs(b), ['replaced by a new link']);
  await older.closed;
  b.links.send(a, [numbered(5)], NO_ACKS);
  await until(() => newer.payloads.length === 1);
  t.deepEqual([...b.links.alive()], [a]);
  await b.kill();
  await newer.closed;
});

test('configuring a different cluster closes all links, and repeating the same one does not', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  await link(a, b);
  a.configure([a.node, b.node]);
  t.deepEqual(downs(a), []);
  a.configure([a.node]);
  t.deepEqual(downs(a), ['this node was reconfigured']);
  await until(() => downs(b).length === 1);
  a.links.send(b.node, [numbered(1)], NO_ACKS);
  await Promise.all([a.kill(), b.kill()]);
});

test('a membership change keeps existing links, opens new ones and closes those to removed nodes', async (t) => {
  const nodes = await Promise.all(['127.0.0.1', '127.0.0.2', '127.0.0.3'].map((host) => startNode(host)));
  const [a, b, c] = nodes;
  if (a === undefined || b === undefined || c === undefined) return t.fail();
  const cluster = [a.node, b.node];
  const settings = (each: TestNode) => ({ cluster, id: `id of ${each.node}` });
  for (const each of [a, b]) each.configure(cluster, settings(each));
  await linked(a, b);
  // The node list may or may not include the node itself.
  a.configure([b.node, c.node], settings(a));
  b.configure([c.node, b.node, a.node], settings(b));
  c.configure([a.node, b.node], settings(c));
  await linked(a, b, c);
  t.deepEqual([downs(a), downs(b)], [[], []]);
  t.deepEqual([...c.links.alive()].sort(), [`id of ${a.node}`, `id of ${b.node}`]);

  a.configure([b.node], settings(a));
  t.deepEqual(downs(a), ['removed from the cluster']);
  t.deepEqual([...a.links.alive()], [`id of ${b.node}`]);
  t.deepEqual([...a.links.helloResults.keys()], [b.node]);
  await until(() => downs(c).length === 1);
  a.links.send(`id of ${b.node}`, [numbered(1)], NO_ACKS);
  await until(() => received(b).length === 1);
  t.deepEqual(downs(b), []);
  a.configure([b.node], { ...settings(a), cluster: [a.node] });
  t.deepEqual(downs(a).slice(1), ['this node was reconfigured']);
  await Promise.all(nodes.map((each) => each.kill()));
});

test('a peer that is removed before it confirms the link gets no link', async (t) => {
  const b = await startNode('127.0.0.2');
  const a = '127.0.0.1:9';
  const cluster = [a, b.node];
  b.configure(cluster);
  const called = await call(b.node, '127.0.0.1', helloOf(a, b.node, cluster));
  b.configure([b.node], { cluster });
  called.socket.write(HEARTBEAT);
  await called.closed;
  t.deepEqual(b.events, []);
  await b.kill();
});

test('the heartbeat timeout of an open link scales with the current cluster size', async (t) => {
  const b = await startNode('127.0.0.2');
  const a = '127.0.0.1:9';
  const cluster = [a, b.node];
  b.configure(cluster);
  const called = await call(b.node, '127.0.0.1', helloOf(a, b.node, cluster));
  called.socket.write(HEARTBEAT);
  await until(() => b.links.alive().size === 1);
  const others = Array.from({ length: 2 * UNSCALED_NODES - 2 }, (_, at) => `127.0.1.${at}:9`);
  b.configure([...cluster, ...others], { cluster });
  tick(2 * ticks(DEFAULT_PEER_TIMEOUT_MS) - 1, b);
  t.deepEqual(downs(b), []);
  tick(1, b);
  t.deepEqual(downs(b), ['heartbeat timeout']);
  await b.kill();
});

test('if a node connects from two addresses, the newer link wins', async (t) => {
  const b = await startNode('127.0.0.3');
  const [previous, current] = ['127.0.0.1:9', '127.0.0.2:9'];
  const nodes = [previous, current, b.node];
  b.configure(nodes);
  const older = await call(b.node, '127.0.0.1', helloOf(previous, b.node, nodes, { id: 'a' }));
  older.socket.write(HEARTBEAT);
  await until(() => b.links.alive().size === 1);
  const newer = await call(b.node, '127.0.0.2', helloOf(current, b.node, nodes, { id: 'a' }));
  newer.socket.write(HEARTBEAT);
  await older.closed;
  t.deepEqual(
    b.events.map(({ kind, peer }) => [kind, peer]),
    [
      ['up', 'a'],
      ['down', 'a'],
      ['up', 'a'],
    ],
  );
  b.links.send('a', [numbered(5)], NO_ACKS);
  await until(() => newer.payloads.length === 1);
  await b.kill();
});

test('broken links are not reported as HTTP server errors', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  for (let round = 0; round < 5; round += 1) {
    await link(a, b);
    if (round % 2 === 0) b.cut();
    else a.configure([a.node]);
    await until(() => downs(a).length === round + 1 && downs(b).length === round + 1);
  }
  await Promise.all([a.kill(), b.kill()]);
  await turn();
  t.deepEqual([...a.failures, ...b.failures], []);
});
