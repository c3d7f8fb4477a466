/** How commands report a failing node. */

import { mock } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { bench } from '../../../src/app/cli/bench.ts';
import { add } from '../../../src/app/cli/counters.ts';
import { resize } from '../../../src/app/cli/holds.ts';
import { addMembers } from '../../../src/app/cli/members.ts';
import { UnavailableError, withRetries } from '../../../src/app/cli/request.ts';
import { usage } from '../../../src/app/cli/usage.ts';
import type { Clock } from '../../../src/base/clock.ts';
import { FakeClock } from '../../fake-clock.ts';
import { fakeNode } from './fake-node.ts';

/** A clock whose timeouts never expire, and whose pauses end at once. Each pause takes `pauseMs`, and so can `skip`. */
function skippingClock(pauseMs = 0): Clock & { skip(ms: number): void } {
  let now = 1_000_000;
  const skip = (ms: number) => {
    now += ms;
  };
  return { ...new FakeClock(), monotonic: () => now, pause: () => nextTurn(skip(pauseMs)), skip };
}

/** Nothing listens on these ports. The nodes with the numbers in `down` are unreachable. */
function transferOf(size: number, down: readonly number[]) {
  const nodes = Array.from({ length: size }, (_, at) => ({
    address: `127.0.0.1:${at + 1}`,
    id: `${at + 1}`,
    carriedOver: 0.5,
    ...(down.includes(at + 1) && { unreachableSince: '2026-12-30T00:00:00Z' }),
  }));
  return { actors: nodes.map(({ address }) => address), epoch: 2, nodes, leavers: [] };
}

for (const [lost, during] of [
  ['the new majority', transferOf(4, [3, 4])],
  ['the old majority', transferOf(5, [2, 3])],
  ['all nodes', null],
] as const)
  test(`a membership change stops waiting for a transfer that has lost ${lost}`, async (t) => {
    let report: object | null = transferOf(3, []);
    const node = await fakeNode(t, ({ method, socket }, response) => {
      if (report === null) return void socket.destroy();
      response.writeHead(method === 'POST' ? 202 : 200).end(JSON.stringify(report));
      if (method === 'POST') report = during;
    });
    const clock = skippingClock(60_000);
    const message = during === null ? /has stalled\./ : /has stalled.* unreachable: .*127.0.0.1:3/;
    const failure = await t.throwsAsync(addMembers(['127.0.0.1:4'], { node: [node], clock }), { message });
    t.like(failure, { kind: 'unknown' });
  });

test('a rejected node may be configured together with the member that rejected it', async (t) => {
  const empty = { actors: [], epoch: 0, nodes: [], leavers: [] };
  const node = await fakeNode(t, ({ method, url }, response) => {
    if (method === 'POST') response.writeHead(409).end('the node has decided');
    else response.end(JSON.stringify(url === '/readyz' ? { rejectedBy: '127.0.0.1:1' } : empty));
  });
  await t.throwsAsync(addMembers([node, '127.0.0.1:1'], { node: [node], clock: skippingClock() }), {
    message: 'the node has decided',
  });
});

test('it keeps waiting while the nodes copy keys, which shows no progress', async (t) => {
  let polls = 0;
  const node = await fakeNode(t, ({ method }, response) => {
    const nodes = [{ address: 'a', id: 'a', carriedOver: ++polls < 6 ? 0.99 : 1 }];
    response
      .writeHead(method === 'POST' ? 202 : 200)
      .end(JSON.stringify({ actors: ['a'], epoch: 2, nodes, leavers: [] }));
  });
  const clock = skippingClock(60_000);
  const log = mock.method(console, 'log', () => {});
  t.teardown(() => log.mock.restore());
  await t.notThrowsAsync(addMembers(['a'], { node: [node], json: true, clock }));
});

test('creating a cluster waits for nodes that take seconds to connect', async (t) => {
  const clock = skippingClock();
  const start = clock.monotonic();
  let isPosted = false;
  const node = await fakeNode(t, ({ method }, response) => {
    isPosted ||= method === 'POST';
    if (isPosted) clock.skip(1_000);
    const report = isPosted
      ? transferOf(2, clock.monotonic() - start < 6_000 ? [2] : [])
      : { ...transferOf(0, []), epoch: 0 };
    response.end(JSON.stringify(report));
  });
  const log = mock.method(console, 'log', () => {});
  t.teardown(() => log.mock.restore());
  await addMembers([node], { node: [node], json: true, clock });
  t.deepEqual(JSON.parse(log.mock.calls[0]?.arguments[0]), transferOf(2, []));
});

test('a command gives a node on another continent time to connect and respond', async (t) => {
  const clock = new FakeClock();
  let writes = 0;
  const distant = () =>
    fakeNode(t, async ({ method }, response) => {
      if (method === 'POST') writes += 1;
      await clock.elapse(700);
      response.writeHead(400).end();
    });
  const node = [await distant(), await distant()];
  await t.throwsAsync(add('a', 1n, { node, timeout: 60_000, clock }), { message: /returned 400/ });
  t.is(writes, 1);
});

test('attempts that are slow to fail are retried for minutes, not for half an hour', async (t) => {
  let attempts = 0;
  const clock = skippingClock(60_000);
  const attempt = () => Promise.reject(new UnavailableError(`attempt ${++attempts}`));
  await t.throwsAsync(withRetries(attempt, new Set(), clock));
  t.true(attempts > 1 && attempts <= 5, `${attempts} attempts`);
});

test('bench reports an unknown outcome if its node dies', async (t) => {
  const node = await fakeNode(t, ({ method, url, headers, socket }, response) => {
    if (method === 'POST') socket.destroy();
    else response.end(url === '/config' ? JSON.stringify({ nodes: [{ address: headers.host }] }) : '0');
  });
  const failure = await t.throwsAsync(
    bench({ node: [node], seconds: 1, clients: 1, counters: 1, clock: new FakeClock() }),
  );
  t.like(failure, { kind: 'unknown' });
});

test('hints for the command line depend on the error code, not on the message', async (t) => {
  for (const [code, status, message] of [
    ['not-configured', 503, /quorate members add ADDRESS…\n.*quorate restore/],
    ['min-required', 400, /--min 0.$/],
    ['token-needed', 401, /Set QUORATE_TOKEN/],
  ] as const) {
    const clock = skippingClock();
    const node = await fakeNode(t, (_, response) => {
      // A 503 is retried until the timeout.
      if (status === 503) clock.skip(3_000);
      response.writeHead(status, { 'Quorate-Error': code }).end('any text');
    });
    await t.throwsAsync(add('a', 1n, { node: [node], timeout: 3_000, clock }), { message });
  }
});

test('a failed write reports every listed node', async (t) => {
  const clock = skippingClock();
  const failing = (code: string, reason: string) =>
    fakeNode(t, (_, response) => {
      clock.skip(300);
      response.writeHead(503, { 'Quorate-Error': code }).end(reason);
    });
  const node = [
    await fakeNode(t, ({ socket }) => socket.destroy()),
    await failing('not-configured', 'any text'),
    await failing('unavailable', 'no majority'),
  ];
  const { message } = await t.throwsAsync(add('a', 1n, { node, timeout: 300, clock }));
  const [, ...lines] = message.split('\n  ');
  t.deepEqual(
    lines.map((line) => line.split(' ')[0]),
    node,
  );
});

test('a route that an older node lacks is not blamed on a slash in the name', async (t) => {
  const old = await fakeNode(t, ({ url }, response) =>
    response
      .writeHead(404, { 'Quorate-Error': 'not-found' })
      .end(`no such path: "${url}"; if the hold's ID contains "/", encode it as %2F: "…"`),
  );
  const options = { node: [old], timeout: 60_000, clock: new FakeClock() };
  const message = /^[^%]*needs an upgrade[^%]*$/;
  await t.throwsAsync(resize('a', 'h', 3n, { ...options, revision: 1n }), { message });
  await t.throwsAsync(usage('a', options), { message });
});

test('usage rejects a name that would change the path', async (t) => {
  await t.throwsAsync(usage('..', { node: ['127.0.0.1:9'] }), { message: /name cannot be "\.\."/ });
});
