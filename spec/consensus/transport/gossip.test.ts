import type { IncomingMessage, ServerResponse } from 'node:http';
import test from 'ava';
import { GOSSIP_INTERVAL_MS, MAX_NODES, ticks } from '../../../src/base/limits.ts';
import { firstConfiguration } from '../../../src/consensus/cluster/configuration.ts';
import { peerTimeouts } from '../../../src/consensus/cluster/peer-timeouts.ts';
import { INVITATION_PATH, MAX_INVITATION_BODY } from '../../../src/consensus/transport/peer-routes.ts';
import { GOSSIP_DELAY_MS, linkTimings } from '../../../src/consensus/transport/timings.ts';
import { until } from '../../until.ts';
import { link, startNode, tick, tickSlowly, tickUntil } from './nodes.ts';
import { ask, type RawServer, serve } from './raw.ts';
import { quiet } from './traffic.ts';

interface Peer extends RawServer {
  readonly invitations: unknown[];
}

/** An unconfigured peer: it rejects links, and passes each invitation's response to `respond`. */
async function peerAt(host: string, respond: (response: ServerResponse) => void): Promise<Peer> {
  const invitations: unknown[] = [];
  const server = await serve(host, {
    onRequest(request, response) {
      if (request.method === 'POST' && request.url === INVITATION_PATH) {
        void body(request).then((text) => {
          invitations.push([request.headers['content-type'], JSON.parse(text)]);
          respond(response);
        });
      } else {
        response.writeHead(503).end('not configured\n');
      }
    },
  });
  return { ...server, invitations };
}

async function body(request: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of request) text += chunk;
  return text;
}

test('a peer without a link is sent the configuration, whichever side dials', async (t) => {
  const ok = (response: ServerResponse) => void response.writeHead(204).end();
  const [lower, higher] = await Promise.all([peerAt('127.0.0.1', ok), peerAt('127.0.0.3', ok)]);
  const b = await startNode('127.0.0.2');
  const nodes = [lower.node, b.node, higher.node];
  b.configure(nodes);
  tick(ticks(GOSSIP_DELAY_MS), b);
  await quiet();
  t.deepEqual([lower.invitations, higher.invitations], [[], []], 'not yet');
  tick(1, b);
  await until(() => lower.invitations.length === 1 && higher.invitations.length === 1);
  const { configuration } = b;
  const invitation = {
    address: higher.node,
    from: b.node,
    configuration,
    stores: {},
    moves: {},
    drained: [],
    cluster: nodes,
  };
  t.deepEqual(lower.invitations, [['application/json', { ...invitation, address: lower.node }]]);
  t.deepEqual(higher.invitations, [['application/json', invitation]]);

  const sentCount = () => b.logged.filter(({ event }) => event === 'configuration sent').length;
  await until(() => sentCount() === 2);
  tick(ticks(GOSSIP_INTERVAL_MS) - 1, b);
  await quiet();
  t.deepEqual([lower.invitations.length, higher.invitations.length], [1, 1], 'not again so soon');
  tick(2, b);
  await until(() => lower.invitations.length === 2 && higher.invitations.length === 2);
  t.true(b.logged.every(({ level }) => level === 'debug' || level === 'info'));
  await b.kill();
  lower.close();
  higher.close();
});

test('a peer that lost its link gets a hello within one second, except in large clusters', (t) => {
  t.true(linkTimings(5).gossipIntervalAfterLink <= ticks(1_000));
  const hellosPerSecond = (nodes: number) =>
    ((nodes - 1) * ticks(1_000)) / linkTimings(nodes).gossipIntervalAfterLink;
  for (const nodes of [2, 5, 21, MAX_NODES]) t.true(hellosPerSecond(nodes) <= 5, `${nodes} nodes`);
});

test('only one invitation per peer is in flight, and close() aborts it', async (t) => {
  // The clock stands still, so only an abort lets close() return.
  const mute = await peerAt('127.0.0.3', () => {});
  t.teardown(() => mute.close());
  const b = await startNode('127.0.0.2');
  b.configure([b.node, mute.node]);
  tick(ticks(GOSSIP_DELAY_MS) + 1, b);
  await until(() => mute.invitations.length === 1);
  tick(5 * ticks(GOSSIP_INTERVAL_MS), b);
  await quiet();
  t.is(mute.invitations.length, 1);
  await b.kill();
});

test('an unconfigured node receives the invitation, and the sender logs its response', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  a.configure([a.node, b.node]);
  await tickUntil(() => b.invitations.length > 0, a);
  const { configuration } = a;
  const state = { configuration, stores: {}, moves: {}, drained: [], cluster: [a.node, b.node] };
  t.deepEqual(b.invitations[0], { address: b.node, from: a.node, ...state });
  const sent = () => a.logged.find(({ event }) => event === 'configuration sent');
  await until(() => sent() !== undefined);
  t.deepEqual(sent()?.fields, { peer: b.node, status: 202 });
  await Promise.all([a.kill(), b.kill()]);
});

test('a malformed invitation is rejected with the reason', async (t) => {
  const b = await startNode('127.0.0.2');
  const invite = async (body: string) => {
    // Otherwise the node would close the connection while a large body is still being written.
    const { status, text } = await ask(b.node, INVITATION_PATH, body, { connection: 'keep-alive' });
    return `${status} ${text}`;
  };
  const state = {
    configuration: firstConfiguration([b.node]),
    stores: {},
    moves: {},
    drained: [],
    cluster: [b.node],
  };
  t.regex(await invite('{'), /^400 configuration: expected JSON, found "\{"\n$/);
  t.regex(await invite(JSON.stringify(state)), /^400 configuration: expected a valid value \(address: /);
  t.regex(
    await invite(JSON.stringify({ address: b.node, ...state, cluster: ['010.0.0.1'] })),
    /^400 configuration: expected a valid value \(cluster\.0: expected a normalized node address/,
  );
  t.regex(await invite(' '.repeat(MAX_INVITATION_BODY + 1)), /^413 /);
  t.deepEqual([b.invitations, b.failures], [[], []]);
  t.is(await invite(JSON.stringify({ address: b.node, ...state })), '202 taken\n');
  await b.kill();
});

test('an empty node at the address of a removed node is not invited', async (t) => {
  const ok = (response: ServerResponse) => void response.writeHead(204).end();
  const [removed, voter] = await Promise.all([peerAt('127.0.0.1', ok), peerAt('127.0.0.3', ok)]);
  const b = await startNode('127.0.0.2');
  b.configure([removed.node, b.node, voter.node]);
  b.configuration = { ...firstConfiguration([b.node, voter.node]), epoch: 2 };
  await tickUntil(() => voter.invitations.length > 1, b);
  t.deepEqual(removed.invitations, []);
  await b.kill();
  removed.close();
  voter.close();
});

test('peers with a link are not sent the configuration', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  await link(a, b);
  await tickSlowly(3 * ticks(GOSSIP_DELAY_MS), a, b);
  for (const { logged } of [a, b])
    t.deepEqual(
      logged.map(({ event }) => event),
      ['link up'],
    );
  await Promise.all([a.kill(), b.kill()]);
});

test('a peer that rejects the hello is not sent the configuration, and its reason is logged once', async (t) => {
  const asked: (string | undefined)[] = [];
  const hellos = () => asked.filter((path) => path === '/peer/hello').length;
  const other = await serve('127.0.0.3', {
    onRequest(request, response) {
      asked.push(request.url);
      response.writeHead(409, { 'quorate-hello': '{}' }).end('another set of nodes\n');
    },
  });
  const b = await startNode('127.0.0.2');
  b.configure([b.node, other.node]);
  tick(ticks(GOSSIP_DELAY_MS), b);
  for (let times = 1; times <= 3; times += 1) {
    await tickUntil(() => hellos() === times, b);
    await quiet();
  }
  const warnings = b.logged.filter(({ level }) => level === 'warn');
  t.deepEqual(
    warnings.map(({ event, fields }) => [event, fields]),
    [['link rejected', { peer: other.node, status: 409, reason: 'another set of nodes' }]],
  );
  t.false(asked.includes('/config'));
  await b.kill();
  other.close();
});

test('an unconfigured node finds its own address in a node list', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2', 'other nonce')]);
  const same = await startNode('127.0.0.3', 'nonce of 127.0.0.1');
  const strange = await serve('127.0.0.4', {
    onRequest: (_, response) => void response.writeHead(500).end('nonce of 127.0.0.1'),
  });
  const closed = '127.0.0.5:9';
  t.deepEqual(await a.links.whoAmI([closed, b.node, strange.node, a.node]), [a.node]);
  t.deepEqual(await a.links.whoAmI([closed, b.node]), []);
  t.deepEqual(await a.links.whoAmI([same.node, a.node]), [same.node, a.node]);
  await Promise.all([a.kill(), b.kill(), same.kill()]);
  strange.close();
});

test('a node reports its ID with or without a configuration', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  const old = await serve('127.0.0.4', {
    onRequest: (_, response) => void response.writeHead(404).end('none'),
  });
  const strange = await serve('127.0.0.4', { onRequest: (_, response) => void response.end('<p>\nhello') });
  b.configure([b.node]);
  t.deepEqual(
    [...(await a.links.identify([a.node, b.node, old.node, strange.node, '127.0.0.5:9']))],
    [
      [a.node, 'id at 127.0.0.1'],
      [b.node, 'id at 127.0.0.2'],
    ],
  );
  await Promise.all([a.kill(), b.kill()]);
  old.close();
  strange.close();
});

test('whoAmI skips an address that does not respond', async (t) => {
  const mute = await serve('127.0.0.4', { onRequest: () => {} });
  const a = await startNode('127.0.0.1');
  const found = a.links.whoAmI([mute.node, a.node]);
  await quiet();
  a.clock.advance(peerTimeouts().request);
  t.deepEqual(await found, [a.node]);
  await a.kill();
  mute.close();
});
