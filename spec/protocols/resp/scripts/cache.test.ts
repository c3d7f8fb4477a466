import test from 'ava';
import { MalformedError } from '../../../../src/base/bytes.ts';
import { MAX_ARGUMENT_BYTES } from '../../../../src/base/limits.ts';
import type { ApplicationMessage } from '../../../../src/consensus/cluster/messages.ts';
import { HEADER_BYTES } from '../../../../src/consensus/codec/frame.ts';
import { applicationFrame, decodeFrame } from '../../../../src/consensus/codec/messages.ts';
import {
  SCRIPT_MESSAGES_PER_SECOND,
  SCRIPT_SYNC_BYTES,
  ScriptCache,
  scriptOf,
} from '../../../../src/protocols/resp/scripts/cache.ts';
import {
  SCRIPT_CACHE_BYTES,
  SCRIPT_OVERHEAD_BYTES,
} from '../../../../src/protocols/resp/scripts/fair-lru.ts';
import type { ScriptMessage } from '../../../../src/protocols/resp/scripts/peer-messages.ts';
import {
  decodeScriptMessage,
  encodeScriptMessage,
} from '../../../../src/protocols/resp/scripts/peer-messages.ts';
import { ScriptMetrics } from '../../../../src/service/statistics/metrics.ts';
import { BY_NAME } from '../../../consensus/codec/numbered.ts';
import { IGNORING } from '../../../consensus/transport/messages.ts';
import { FakeClock } from '../../../fake-clock.ts';

const CAPACITY = SCRIPT_CACHE_BYTES / SCRIPT_OVERHEAD_BYTES;
const MINE = scriptOf('return "\0\xff"');

function throughCodec(message: ScriptMessage, script: (decoded: ScriptMessage) => void): void {
  const frame = applicationFrame(encodeScriptMessage(message));
  const application = (received: ApplicationMessage) => script(decodeScriptMessage(received));
  decodeFrame(frame.subarray(HEADER_BYTES), BY_NAME, { ...IGNORING, application });
}

test('every message is decoded as it was sent', (t) => {
  const messages: ScriptMessage[] = [
    { type: 'storeScript', request: 1, source: 'return 1', token: 'shop', isReferenced: true },
    { type: 'fetchScript', request: 2, sha: 'a'.repeat(40) },
    { type: 'flushScripts', request: 3 },
    { type: 'scriptReply', request: 4, source: 'return 1' },
    { type: 'scriptReply', request: 5, source: null },
  ];
  t.plan(messages.length);
  for (const message of messages) throughCodec(message, (decoded) => t.deepEqual(decoded, message));
});

/** Three caches whose messages arrive at once. Time stands still unless the test advances `clock`. */
function cluster() {
  const clock = new FakeClock();
  const [down, silent] = [new Set<string>(), new Set<string>()];
  const sent: (ScriptMessage & { readonly to: string })[] = [];
  const caches = new Map<string, ScriptCache>();
  const start = (self: string) => {
    const alive = () => new Set([...caches.keys()].filter((node) => node !== self && !down.has(node)));
    const send = (to: string, message: ScriptMessage) => {
      sent.push({ ...message, to });
      if (!silent.has(to)) throughCodec(message, (decoded) => caches.get(to)?.receive(self, decoded));
    };
    const cache = new ScriptCache({ alive, send }, new ScriptMetrics(), clock);
    caches.set(self, cache);
    return cache;
  };
  const holders = ({ sha } = MINE) => [...caches].flatMap(([node, cache]) => (cache.get(sha) ? node : []));
  const count = (type: string) => sent.filter((message) => message.type === type).length;
  return { a: start('a'), b: start('b'), c: start('c'), start, down, silent, sent, count, clock, holders };
}

function* generated(count: number, length = 0) {
  for (let at = 0; at < count; at += 1) yield scriptOf(`return ${at}`.padEnd(length));
}

for (const add of ['addEvaluated', 'addReferenced'] as const) {
  test(`${add} pushes a script to all reachable nodes, once`, async (t) => {
    const { a, b, down, count, holders } = cluster();
    down.add('c');
    for (const cache of [a, a, b]) await cache[add](MINE, 'app');
    t.deepEqual([holders(), b.get(MINE.sha), count('storeScript')], [['a', 'b'], MINE, 1]);
  });

  test(`${add} is bounded by count and by size`, (t) => {
    const { a, b } = cluster();
    for (const script of generated(2 * CAPACITY)) void a[add](script, 'app');
    t.true(a.metrics.cached > CAPACITY * 0.9 && a.metrics.cached <= CAPACITY);
    t.is(a.metrics.evicted, 2 * CAPACITY - a.metrics.cached);
    for (const script of generated(200, 60_000)) void b[add](script, 'app');
    t.true(b.metrics.cachedBytes > SCRIPT_CACHE_BYTES * 0.9 && b.metrics.cachedBytes <= SCRIPT_CACHE_BYTES);
  });

  test(`${add} evicts the least recently used script`, (t) => {
    const { a } = cluster();
    for (const script of generated(2 * CAPACITY)) for (const one of [MINE, script]) void a[add](one, 'app');
    t.is(a.get(scriptOf('return 0').sha), undefined);
    t.is(a.metrics.evicted, 2 * CAPACITY + 1 - a.metrics.cached);
  });

  test(`with ${add}, a token cannot evict a script of another, even one that it added first`, (t) => {
    const { a } = cluster();
    for (const token of ['flood', 'app']) void a[add](MINE, token);
    for (const script of generated(2 * CAPACITY)) void a[add](script, 'flood');
    t.deepEqual(a.get(MINE.sha), MINE);
  });
}

test('a flood of EVALs evicts no script that EVALSHA has used, on any node', (t) => {
  const { a, b, clock, holders } = cluster();
  a.addEvaluated(MINE, 'app');
  void a.addReferenced(MINE, 'app');
  for (const script of generated(CAPACITY + 1)) {
    clock.advance(1_000);
    a.addEvaluated(script, 'app');
  }
  t.true(b.metrics.evicted > 0);
  t.deepEqual(holders(), ['a', 'b', 'c']);
});

test('pushes are limited per token and purpose, and a script is pushed when it is used again', (t) => {
  const { a, count, clock, holders } = cluster();
  for (const script of generated(1_000)) a.addEvaluated(script, 'flood');
  t.is(count('storeScript'), 2 * SCRIPT_MESSAGES_PER_SECOND);
  for (const script of generated(100, 60_000)) void a.addReferenced(script, 'flood');
  t.is(count('storeScript'), 2 * (SCRIPT_MESSAGES_PER_SECOND + 7));
  void a.addReferenced(MINE, 'flood');
  t.deepEqual(holders(), ['a']);
  void a.addReferenced(scriptOf('return'), 'app');
  t.deepEqual(holders(scriptOf('return')), ['a', 'b', 'c']);
  clock.advance(1_000);
  void a.addReferenced(MINE, 'flood');
  t.deepEqual(holders(), ['a', 'b', 'c']);
});

test('concurrent misses share one request, which ends with the first node that has the script', async (t) => {
  const { a, start, silent, count } = cluster();
  await a.addReferenced(MINE, 'app');
  const c = start('c');
  silent.add('b');
  t.deepEqual(await Promise.all([c.fetch(MINE.sha, 'app'), c.fetch(MINE.sha, 'other')]), [MINE, MINE]);
  t.deepEqual([count('fetchScript'), c.metrics.misses], [2, { fetched: 2, 'not-found': 0 }]);
});

test('random SHAs cause a limited number of messages, and do not affect other tokens', async (t) => {
  const { a, start, count } = cluster();
  await a.addReferenced(MINE, 'app');
  const c = start('c');
  for (const { sha } of generated(1_000)) await c.fetch(sha, 'flood');
  t.deepEqual([count('fetchScript'), c.metrics.misses['not-found']], [2 * SCRIPT_MESSAGES_PER_SECOND, 1_000]);
  t.deepEqual(await c.fetch(MINE.sha, 'app'), MINE);
});

test('a fetched script must have the requested SHA-1', async (t) => {
  const { a, silent, sent } = cluster();
  silent.add('b');
  const fetching = a.fetch(MINE.sha, 'app');
  a.receive('b', { type: 'scriptReply', request: sent[0]?.request ?? 0, source: 'return 2' });
  t.is(await fetching, undefined);
});

test('a load waits for every reachable node', async (t) => {
  const { a, silent, sent } = cluster();
  silent.add('b');
  const loading = a.addReferenced(MINE, 'app')?.then(() => 'loaded');
  t.is(await Promise.race([loading, new Promise((resolve) => setImmediate(resolve, 'waiting'))]), 'waiting');
  a.receive('b', { type: 'scriptReply', request: sent[0]?.request ?? 0, source: null });
  t.is(await Promise.race([loading, new Promise((resolve) => setImmediate(resolve, 'waiting'))]), 'loaded');
});

test('a node that never replies only delays a load, a miss and a flush', async (t) => {
  const { a, silent, clock } = cluster();
  silent.add('b');
  const all = Promise.all([a.addReferenced(MINE, 'app'), a.fetch('0'.repeat(40), 'app'), a.flush()]);
  clock.advance(500);
  const [, found] = await all;
  t.is(found, undefined);
});

test('a flush empties all reachable nodes, which can then load the script again', async (t) => {
  const { a, b, c, holders } = cluster();
  await a.addReferenced(MINE, 'app');
  a.addEvaluated(MINE, 'app');
  await b.flush();
  t.deepEqual([holders(), c.metrics.cached, c.metrics.cachedBytes], [[], 0, 0]);
  await a.addReferenced(MINE, 'app');
  t.deepEqual(holders(), ['a', 'b', 'c']);
});

test('a restarted node gets a limited number of recent scripts, including those of every token', (t) => {
  const { a, start } = cluster();
  void a.addReferenced(MINE, 'app');
  for (const script of generated(1_000)) void a.addReferenced(script, 'flood');
  const c = start('c');
  a.linkUp('c');
  t.deepEqual(c.get(MINE.sha), MINE);
  t.truthy(c.get(scriptOf('return 999').sha));
  t.true(c.metrics.cached <= SCRIPT_SYNC_BYTES / SCRIPT_OVERHEAD_BYTES);
});

test('a script that is longer than any command is malformed', (t) => {
  const reply = (length: number) =>
    ({ type: 'scriptReply', request: 1, source: 'x'.repeat(length) }) as const;
  throughCodec(reply(MAX_ARGUMENT_BYTES), (decoded) => t.deepEqual(decoded, reply(MAX_ARGUMENT_BYTES)));
  t.throws(() => throughCodec(reply(MAX_ARGUMENT_BYTES + 1), () => {}), { instanceOf: MalformedError });
});
