/** Links over paths that are long, or that drop large packets. */

import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { TICK_MS, ticks } from '../../../src/base/limits.ts';
import { nodeEndpoint } from '../../../src/consensus/cluster/addresses.ts';
import { authority, type Given, identity, securityOf } from '../../base/security/credentials.ts';
import { downs, portOf, startNode, tick } from './nodes.ts';
import { quiet } from './traffic.ts';

const SECURED = { own: await identity(), ca: authority.certificate, secret: 'a'.repeat(32) };

interface Path {
  readonly roundTripMs?: number;
  /** The direction in which a connection stalls at its first full-size packet. */
  drops?: 'requests' | 'responses' | null;
  /** New connections are never answered, even after the partition heals. */
  isCut?: boolean;
}

/** Two nodes, of which `a` dials `b` over `path`. Time passes only in `run`. */
async function pair(t: ExecutionContext, path: Path, given: Given = {}) {
  const oneWay = (path.roundTripMs ?? 0) / 2 / TICK_MS;
  const due: (() => void)[][] = [];
  const after = (delay: number, act: () => void) => {
    due[delay] = [...(due[delay] ?? []), act];
  };
  const dialing = securityOf(given);
  const open = dialing.open.bind(dialing);
  // A proxy can't delay the TCP handshake.
  dialing.open = async (to, options) => {
    await new Promise<void>((resolve) => path.isCut || after(2 * oneWay, resolve));
    return open(to, options);
  };
  const a = await startNode('127.0.0.1', 'a', dialing);
  const b = await startNode('127.0.0.2', 'b', securityOf(given));
  const forward = (from: Socket, to: Socket, direction: Path['drops']) => {
    let isStalled = false;
    t.teardown(() => void from.destroy());
    from.setNoDelay().on('error', () => {});
    from.on('close', () => isStalled || after(oneWay, () => to.destroy()));
    from.on('data', (chunk: Buffer) => {
      isStalled ||= path.drops === direction && chunk.length > 1_500;
      if (!isStalled) after(oneWay, () => to.write(chunk));
    });
  };
  const proxy = createServer((caller) => {
    const target = connect(nodeEndpoint(b.node));
    forward(caller, target, 'requests');
    forward(target, caller, 'responses');
  });
  await once(proxy.listen(0, '127.0.0.2'), 'listening');
  const far = `127.0.0.2:${portOf(proxy)}`;
  a.configure([a.node, far]);
  b.configure([a.node, far], { self: far });
  t.teardown(async () => void (await Promise.all([a.kill(), b.kill(), proxy.close()])));
  const step = () => {
    for (const act of due.shift() ?? []) act();
    tick(1, a, b);
    a.clock.advance(TICK_MS);
  };
  const run = async (milliseconds: number) => {
    for (let left = ticks(milliseconds); left > 0; left -= 1) {
      step();
      await quiet();
    }
  };
  const warnings = () => a.logged.filter(({ level }) => level === 'warn').map(({ event }) => event);
  const isLinked = () => [a, b].every(({ logged }) => logged.some(({ event }) => event === 'link up'));
  return { a, b, far, run, warnings, isLinked };
}

for (const roundTripMs of [200, 600]) {
  for (const [mode, given] of Object.entries({ plain: {}, secured: SECURED })) {
    test(`a ${mode} link comes up and stays up over a round trip of ${roundTripMs} ms`, async (t) => {
      const { a, b, run, warnings, isLinked } = await pair(t, { roundTripMs }, given);
      await run(10 * roundTripMs);
      t.true(isLinked());
      t.deepEqual([downs(a), downs(b), warnings()], [[], [], []]);
    });
  }
}

test('a request to a peer succeeds although its round trips add up to more than the timeout', async (t) => {
  const { a, far, run } = await pair(t, { roundTripMs: 220 }, SECURED);
  const found = a.links.identify([far]);
  await run(3_000);
  t.is((await found).size, 1);
});

test('an attempt that a partition has swallowed does not delay the link once it heals', async (t) => {
  for (const duration of [200, 1_000, 2_600]) {
    const path = { isCut: true };
    const { run, isLinked } = await pair(t, path);
    await run(duration);
    t.false(isLinked());
    path.isCut = false;
    await run(400);
    t.true(isLinked());
  }
});

for (const drops of ['requests', 'responses'] as const) {
  test(`a link stays down while large ${drops} are dropped, with one warning about the MTU`, async (t) => {
    const path: Path = { drops };
    const { a, b, run, warnings, isLinked } = await pair(t, path);
    await run(10_000);
    t.deepEqual([a.events, b.events, warnings()], [[], [], ['link handshake stalls']]);
    path.drops = null;
    await run(600);
    t.true(isLinked());
  });
}
