/** Links and requests between nodes that are listed by host name. */

import { once } from 'node:events';
import { createServer } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { LOOKUP_TIMEOUT_MS, TICK_MS } from '../../../src/base/limits.ts';
import { MAX_HOST_NAMES, Resolver } from '../../../src/base/net/resolver.ts';
import type { LookupResult } from '../../../src/base/net/system-lookup.ts';
import { authority, type Given, identity, securityOf } from '../../base/security/credentials.ts';
import { FakeClock } from '../../fake-clock.ts';
import { downs, portOf, startNode, tick } from './nodes.ts';
import { quiet } from './traffic.ts';

const at = (...addresses: string[]): LookupResult => ({ found: addresses.map((address) => ({ address })) });

/** Lookups of names that aren't in `zone` are never answered. */
function resolverOf(zone: Map<string, LookupResult>, clock = new FakeClock()) {
  const [asked, logged]: [string[], string[]] = [[], []];
  const lookup = async (host: string) => {
    asked.push(host);
    return zone.get(host) ?? new Promise<never>(() => {});
  };
  const resolver = new Resolver((_, event) => void logged.push(event), clock, { lookup, close() {} });
  return { resolver, asked, logged };
}

/** a.test dials b.test. Time passes only in `run`. */
async function pair(t: ExecutionContext, given: Given = {}, hostOfB = '127.0.0.2') {
  const zone = new Map([
    ['a.test', at('127.0.0.1')],
    ['b.test', at(hostOfB)],
  ]);
  const clock = new FakeClock();
  const start = async (name: string, host: string) => {
    const dns = resolverOf(zone, clock);
    const node = await startNode(host, name, securityOf(given, { resolver: dns.resolver, clock }));
    t.teardown(node.kill);
    return { ...node, dns, node: `${name}:${portOf(node.server)}` };
  };
  const [a, b] = [await start('a.test', '127.0.0.1'), await start('b.test', hostOfB)];
  for (const { configure, node } of [a, b]) configure([a.node, b.node], { self: node });
  const run = async (holds: () => boolean) => {
    for (await quiet(); !holds(); await quiet()) {
      clock.advance(TICK_MS);
      tick(1, a, b);
    }
  };
  const linked = () => run(() => a.links.alive().size + b.links.alive().size === 2);
  return { a, b, zone, run, linked };
}

for (const code of ['no answer', 'EAI_AGAIN', 'ENOTFOUND']) {
  test(`a link reconnects to the last address that worked after ${code}`, async (t) => {
    const { a, b, zone, run, linked } = await pair(t);
    await linked();
    if (code === 'no answer') zone.clear();
    else zone.set('b.test', { code });
    const { length } = a.dns.asked;
    await run(() => a.dns.asked.length > length);
    b.cut();
    await run(() => downs(a).length > 0);
    await linked();
    if (code === 'no answer') t.is(a.dns.asked.length, length + 1);
    else t.deepEqual(a.dns.logged, ['dns lookup failed']);
  });
}

test('the side that does not dial reports a failing lookup until it recovers', async (t) => {
  const { a, b, zone, run, linked } = await pair(t);
  await linked();
  zone.set('a.test', { code: 'ENOTFOUND' });
  await run(() => b.links.lookupErrorOf(a.node) !== null);
  t.is(b.links.lookupErrorOf(a.node), 'the name does not exist (ENOTFOUND)');
  zone.set('a.test', at('127.0.0.1'));
  await run(() => b.links.lookupErrorOf(a.node) === null);
  t.deepEqual(b.dns.logged, ['dns lookup failed', 'dns lookup recovered']);
});

test('a link follows a changed address', async (t) => {
  const { a, zone, run, linked } = await pair(t);
  zone.set('b.test', at('127.0.0.3'));
  await run(() => a.dns.asked.length > 1);
  zone.set('b.test', at('127.0.0.2'));
  await linked();
  t.deepEqual(await a.links.resolve('b.test'), ['127.0.0.2']);
});

for (const [mode, given] of Object.entries({ plain: {}, secured: { secret: 'a'.repeat(32) } })) {
  test(`a ${mode} link skips addresses that refuse, hang or belong to another server`, async (t) => {
    const { a, b, zone, linked } = await pair(t, given);
    for (const [host, reply] of [
      ['127.0.0.4', ''],
      ['127.0.0.5', 'HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n'],
    ] as const) {
      const server = createServer((socket) =>
        socket.on('error', () => {}).on('data', () => socket.write(reply)),
      );
      await once(server.listen(portOf(b.server), host), 'listening');
      t.teardown(() => void server.close());
    }
    zone.set('b.test', at('::1', '127.0.0.3', '127.0.0.4', '127.0.0.5', '127.0.0.2'));
    await linked();
    t.is((await a.links.resolve('b.test'))[0], '127.0.0.2');
  });
}

test('a node that has never resolved a peer dials the address that its hello came from', async (t) => {
  const { a, b, zone, linked } = await pair(t, {}, '127.0.0.1');
  zone.set('b.test', { code: 'EAI_AGAIN' });
  await linked();
  t.is((await a.links.identify([b.node])).size, 0, 'a request cannot verify who responds');
});

test('a certificate is verified against the name, not the address', async (t) => {
  const statusWith = async (host: string) => {
    const { a, b } = await pair(t, { own: await identity(authority, [host]), ca: authority.certificate });
    return (await a.links.requestPeer(b.node, '/peer/nonce'))?.status;
  };
  t.deepEqual([await statusWith('b.test'), await statusWith('127.0.0.2')], [200, 403]);
});

test('callers share one lookup, and stop waiting when it is overdue', async (t) => {
  const clock = new FakeClock();
  const { resolver, asked, logged } = resolverOf(new Map(), clock);
  const fails = () => t.throwsAsync(resolver.addresses('a.test'), { message: /no answer within 2 s/ });
  const waiting = [fails(), fails()];
  clock.advance(LOOKUP_TIMEOUT_MS);
  await Promise.all(waiting);
  await fails();
  t.deepEqual([asked, logged], [['a.test'], ['dns lookup failed']]);
});

test('lookups in flight are bounded, and close() releases their callers', async (t) => {
  const { resolver, asked } = resolverOf(new Map());
  const waiting = Array.from({ length: MAX_HOST_NAMES + 1 }, (_, index) =>
    resolver.refresh(`n${index}.test`),
  );
  resolver.close();
  await Promise.all(waiting);
  t.is(asked.length, MAX_HOST_NAMES);
});
