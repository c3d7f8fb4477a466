import type { IncomingMessage, ServerResponse } from 'node:http';
import { mock } from 'node:test';
import test from 'ava';
import { nodeEndpoint } from '../../src/cluster/addresses.ts';
import { firstConfiguration } from '../../src/cluster/configuration.ts';
import {
  GOSSIP_DELAY_MS,
  GOSSIP_INTERVAL_MS,
  MAX_INVITATION_BODY,
  MAX_NODES,
  ticks,
} from '../../src/limits.ts';
import { linkTimings } from '../../src/transport/timings.ts';
import { link, startNode, tick, turn, until } from './nodes.ts';
import { type RawServer, serve } from './raw.ts';

interface Peer extends RawServer {
  readonly told: unknown[];
}

const INVITATION = '/peer/configuration';

/** A peer without a config: it refuses links, and answers each telling as told, or not at all. */
async function peerAt(host: string, answer: (response: ServerResponse) => void): Promise<Peer> {
  const told: unknown[] = [];
  const server = await serve(host, {
    asked(request, response) {
      if (request.method === 'POST' && request.url === INVITATION) {
        void body(request).then((text) => {
          told.push([request.headers['content-type'], JSON.parse(text)]);
          answer(response);
        });
      } else {
        response.writeHead(503).end('not configured\n');
      }
    },
  });
  return { ...server, told };
}

async function body(request: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of request) text += chunk;
  return text;
}

async function turns(times: number): Promise<void> {
  for (let time = 0; time < times; time += 1) await turn();
}

test('a peer whose link stays down is told the config, whichever of the two dials', async (t) => {
  const ok = (response: ServerResponse) => void response.writeHead(204).end();
  const [lower, higher] = await Promise.all([peerAt('127.0.0.1', ok), peerAt('127.0.0.3', ok)]);
  const b = await startNode('127.0.0.2');
  const nodes = [lower.node, b.node, higher.node];
  b.configure(nodes);
  tick(ticks(GOSSIP_DELAY_MS), b);
  await turns(20);
  t.deepEqual([lower.told, higher.told], [[], []], 'not yet');
  tick(1, b);
  await until(() => lower.told.length === 1 && higher.told.length === 1);
  const { configuration } = b;
  const invitation = {
    address: higher.node,
    configuration,
    stores: {},
    moves: {},
    drained: [],
    cluster: nodes,
  };
  t.deepEqual(lower.told, [['application/json', { ...invitation, address: lower.node }]]);
  t.deepEqual(higher.told, [['application/json', invitation]]);

  const answered = () => b.logged.filter(({ event }) => event === 'config told').length;
  await until(() => answered() === 2);
  tick(ticks(GOSSIP_INTERVAL_MS) - 1, b);
  await turns(20);
  t.deepEqual([lower.told.length, higher.told.length], [1, 1], 'not again so soon');
  tick(2, b);
  await until(() => lower.told.length === 2 && higher.told.length === 2);
  t.true(b.logged.every(({ level }) => level === 'debug' || level === 'info'));
  await b.kill();
  lower.close();
  higher.close();
});

test('a peer that has lost its link hears a hello within a second, unless the cluster is large', (t) => {
  t.true(linkTimings(5).gossipIntervalAfterLink <= ticks(1_000));
  const hellosASecond = (nodes: number) =>
    ((nodes - 1) * ticks(1_000)) / linkTimings(nodes).gossipIntervalAfterLink;
  for (const nodes of [2, 5, 21, MAX_NODES]) t.true(hellosASecond(nodes) <= 5, `${nodes} nodes`);
});

test.serial('only one invitation per peer is in flight, and close() aborts it', async (t) => {
  // With timers frozen the request cannot time out, so only an abort lets close() return.
  mock.timers.enable({ apis: ['setTimeout'] });
  t.teardown(() => mock.timers.reset());
  const mute = await peerAt('127.0.0.3', () => {});
  t.teardown(() => mute.close());
  const b = await startNode('127.0.0.2');
  b.configure([b.node, mute.node]);
  tick(ticks(GOSSIP_DELAY_MS) + 1, b);
  await until(() => mute.told.length === 1);
  tick(5 * ticks(GOSSIP_INTERVAL_MS), b);
  await turns(20);
  t.is(mute.told.length, 1);
  await b.kill();
});

test('a node without a config is handed the invitation, and its answer is the answer', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  a.configure([a.node, b.node]);
  await until(
    () => b.invitations.length > 0,
    () => tick(1, a),
  );
  const { configuration } = a;
  const news = { configuration, stores: {}, moves: {}, drained: [], cluster: [a.node, b.node] };
  t.deepEqual(b.invitations[0], { address: b.node, ...news });
  const told = () => a.logged.find(({ event }) => event === 'config told');
  await until(() => told() !== undefined);
  t.deepEqual(told()?.fields, { peer: b.node, status: 202 });
  await Promise.all([a.kill(), b.kill()]);
});

test('an invitation that is none is answered with what is wrong', async (t) => {
  const b = await startNode('127.0.0.2');
  const { host, port } = nodeEndpoint(b.node);
  const invite = async (body: string) => {
    const answer = await fetch(`http://${host}:${port}${INVITATION}`, { method: 'POST', body });
    return `${answer.status} ${await answer.text()}`;
  };
  const news = {
    configuration: firstConfiguration([b.node]),
    stores: {},
    moves: {},
    drained: [],
    cluster: [b.node],
  };
  t.regex(await invite('{'), /^400 configuration: expected JSON, found "\{"\n$/);
  t.regex(await invite(JSON.stringify(news)), /^400 configuration: expected a valid one \(address: /);
  t.regex(
    await invite(JSON.stringify({ address: b.node, ...news, cluster: ['010.0.0.1'] })),
    /^400 configuration: expected a valid one \(cluster\.0: expected the normalised address/,
  );
  t.regex(await invite(' '.repeat(MAX_INVITATION_BODY + 1)), /^413 /);
  t.deepEqual([b.invitations, b.failures], [[], []]);
  t.is(await invite(JSON.stringify({ address: b.node, ...news })), '202 taken\n');
  await b.kill();
});

test('an empty node at the address of a removed node is not invited', async (t) => {
  const ok = (response: ServerResponse) => void response.writeHead(204).end();
  const [removed, voter] = await Promise.all([peerAt('127.0.0.1', ok), peerAt('127.0.0.3', ok)]);
  const b = await startNode('127.0.0.2');
  b.configure([removed.node, b.node, voter.node]);
  b.configuration = { ...firstConfiguration([b.node, voter.node]), epoch: 2 };
  await until(
    () => voter.told.length > 1,
    () => tick(1, b),
  );
  t.deepEqual(removed.told, []);
  await b.kill();
  removed.close();
  voter.close();
});

test('peers with a link are not told', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  await link(a, b);
  for (let time = 0; time < 3 * ticks(GOSSIP_DELAY_MS); time += 1) {
    tick(1, a, b);
    await turns(5);
  }
  for (const { logged } of [a, b])
    t.deepEqual(
      logged.map(({ event }) => event),
      ['link up'],
    );
  await Promise.all([a.kill(), b.kill()]);
});

test('a peer that refuses the hello is not told the config; its reason is logged once', async (t) => {
  const asked: (string | undefined)[] = [];
  const greetings = () => asked.filter((path) => path === '/peer/hello').length;
  const other = await serve('127.0.0.3', {
    asked(request, response) {
      asked.push(request.url);
      response.writeHead(409).end('another set of nodes\n');
    },
  });
  const b = await startNode('127.0.0.2');
  b.configure([b.node, other.node]);
  tick(ticks(GOSSIP_DELAY_MS), b);
  for (let times = 1; times <= 3; times += 1) {
    await until(
      () => greetings() === times,
      () => tick(1, b),
    );
    await turns(20);
  }
  const warnings = b.logged.filter(({ level }) => level === 'warn');
  t.deepEqual(
    warnings.map(({ event, fields }) => [event, fields]),
    [['link refused', { peer: other.node, status: 409, reason: 'another set of nodes' }]],
  );
  t.false(asked.includes('/config'));
  await b.kill();
  other.close();
});

test('a node finds out which of the nodes it is, before any config', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2', 'other nonce')]);
  const same = await startNode('127.0.0.3', 'nonce of 127.0.0.1');
  const strange = await serve('127.0.0.4', {
    asked: (_, response) => void response.writeHead(500).end('nonce of 127.0.0.1'),
  });
  const closed = '127.0.0.5:9';
  t.deepEqual(await a.links.whoAmI([closed, b.node, strange.node, a.node]), [a.node]);
  t.deepEqual(await a.links.whoAmI([closed, b.node]), []);
  t.deepEqual(await a.links.whoAmI([same.node, a.node]), [same.node, a.node]);
  await Promise.all([a.kill(), b.kill(), same.kill()]);
  strange.close();
});

test('a node tells its id, with a config and without', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  const old = await serve('127.0.0.4', { asked: (_, response) => void response.writeHead(404).end('none') });
  const strange = await serve('127.0.0.4', { asked: (_, response) => void response.end('<p>\nhello') });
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

test('who does not answer is not this node', async (t) => {
  const mute = await serve('127.0.0.4', { asked: () => {} });
  const a = await startNode('127.0.0.1');
  t.deepEqual(await a.links.whoAmI([mute.node, a.node]), [a.node]);
  await a.kill();
  mute.close();
});
