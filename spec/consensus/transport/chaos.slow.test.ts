import test from 'ava';
import * as fc from 'fast-check';
import { nodeEndpoint } from '../../../src/consensus/cluster/addresses.ts';
import { NO_ACKS } from '../../../src/consensus/register/acks.ts';
import { LINK_PATH } from '../../../src/consensus/transport/hello.ts';
import { isDisconnect } from '../../../src/protocols/http/errors.ts';
import { linked, numbered, startNode, type TestNode, tick, turn } from './nodes.ts';
import { type Cable, type RawServer, startProxy } from './raw.ts';

interface Proxied {
  readonly node: TestNode;
  readonly proxy: Cable & RawServer;
}

/** A node that its peers reach through a proxy. */
async function proxied(host: string): Promise<Proxied> {
  const [proxy, inner] = await Promise.all([startProxy(host), startNode(host)]);
  proxy.target = nodeEndpoint(inner.node);
  return { node: { ...inner, node: proxy.node }, proxy };
}

const which = fc.nat(2);
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({ kind: fc.constant<'turns'>('turns'), times: fc.integer({ min: 1, max: 12 }) }),
  },
  {
    weight: 6,
    arbitrary: fc.record({ kind: fc.constant<'tick'>('tick'), times: fc.integer({ min: 1, max: 8 }) }),
  },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant<'send'>('send'), which, bytes: fc.nat(200_000) }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant<'destroy'>('destroy'), which, socket: fc.nat(5) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant<'reset'>('reset'), which, socket: fc.nat(5) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant<'cut'>('cut'), which }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant<'drop'>('drop'), which }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant<'silence'>('silence') }) },
);

type Step = typeof step extends fc.Arbitrary<infer S> ? S : never;

async function perform(step: Step, all: readonly Proxied[]): Promise<void> {
  const nodes = all.map(({ node }) => node);
  const chosen = 'which' in step ? all[step.which] : undefined;
  switch (step.kind) {
    case 'turns':
      for (let time = 0; time < step.times; time += 1) await turn();
      return;
    case 'tick':
      tick(step.times, ...nodes);
      return;
    case 'send': {
      const messages = Array(Math.ceil(step.bytes / 500)).fill(numbered(0, 'x'.repeat(500)));
      for (const { node } of nodes) chosen?.node.links.send(node, messages, NO_ACKS);
      return;
    }
    case 'destroy':
    case 'reset': {
      const socket = [...(chosen?.proxy.sockets ?? [])][step.socket];
      if (step.kind === 'reset') socket?.resetAndDestroy();
      else socket?.destroy();
      return;
    }
    case 'cut':
      chosen?.proxy.cut('both');
      return;
    case 'drop':
      chosen?.node.cut();
      return;
    case 'silence':
      tick(50, ...nodes);
      return;
    default: {
      const missing: never = step;
      throw new Error(`no step: ${String(missing)}`);
    }
  }
}

/** For each peer, up and down must alternate, starting with up, and messages may arrive only while it is up. */
function consistent({ events, links }: TestNode): boolean {
  const up = new Set<string>();
  for (const { kind, peer } of events) {
    if (kind === 'up' && up.has(peer)) return false;
    if (kind !== 'up' && !up.has(peer)) return false;
    if (kind === 'up') up.add(peer);
    if (kind === 'down') up.delete(peer);
  }
  return [...links.alive()].every((peer) => up.has(peer)) && links.alive().size === up.size;
}

test('links stay consistent under random connection failures, and all recover afterward', async (t) => {
  const all = await Promise.all(['127.0.0.1', '127.0.0.2', '127.0.0.3'].map(proxied));
  const nodes = all.map(({ node }) => node);
  t.teardown(async () => {
    await Promise.all(nodes.map((each) => each.kill()));
    for (const { proxy } of all) proxy.close();
  });
  const names = nodes.map(({ node }) => node);
  for (const { links, node } of nodes) {
    const instance = { incarnation: 1, identity: node, boot: node };
    links.configure({
      self: node,
      id: node,
      initialAddress: node,
      nodes: names,
      cluster: names,
      ...instance,
    });
  }
  let downs = 0;
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), async (steps) => {
      for (const each of steps) await perform(each, all);
      await linked(...nodes);
      downs += nodes.flatMap(({ events }) => events.filter(({ kind }) => kind === 'down')).length;
      const fine = nodes.every(consistent);
      for (const { events, links } of nodes) {
        const ups = [...links.alive()].map((peer) =>
          events.findLast((each) => each.kind === 'up' && each.peer === peer),
        );
        events.splice(0, events.length, ...ups.flatMap((each) => each ?? []));
      }
      return fine;
    }),
    { numRuns: 60, endOnFailure: true },
  );
  t.true(downs > 50, `only ${downs} links were cut`);
  // A reset can hit a gossip request in flight, which the server doesn't treat as an error. A link must never reach Koa.
  const failures = nodes.flatMap((node) => node.failures);
  t.deepEqual(
    failures.filter(({ path, error }) => path === LINK_PATH || !isDisconnect(error)),
    [],
  );
});
