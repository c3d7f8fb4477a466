import test from 'ava';
import { MIN_IDLE_MS } from '../../../src/base/limits.ts';
import {
  ConnectionLimits,
  maxClients,
  SPARE_CONNECTIONS,
} from '../../../src/base/overload/connection-limits.ts';
import { delayedWrites } from '../../app/node/test-service.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ask, connectRaw, echo, post, serve } from './harness.ts';

const UPGRADE = 'GET /echo HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n';

test('at the connection limit, the longest-idle connection is closed for a new one', async (t) => {
  const clock = new FakeClock();
  let warnings = 0;
  const { port } = await serve(t, {
    clients: new ConnectionLimits({ limit: 2, full: () => (warnings += 1) }, clock),
  });
  const [leaked, used] = [await connectRaw(t, port), await connectRaw(t, port)];
  for (const [client, amount] of [
    [used, '2'],
    [leaked, '3'],
    [used, '4'],
  ] as const) {
    clock.advance(MIN_IDLE_MS);
    client.write(post(`c${amount}`, amount));
    await client.received((text) => text.endsWith(`\r\n\r\n${amount}`));
  }
  clock.advance(MIN_IDLE_MS);
  t.is((await ask(port, 'POST', '/counter/new', { body: '1' })).status, 200);
  await leaked.closed();
  used.write(post('c5', '5'));
  await used.received((text) => text.endsWith('\r\n\r\n5'));
  t.is(warnings, 1);
});

test('if no connection is idle, new clients are rejected, but peers and health checks get through', async (t) => {
  const clock = new FakeClock();
  const { intercept, arrived, release } = delayedWrites();
  let warnings = 0;
  const clients = new ConnectionLimits({ limit: 1, full: () => (warnings += 1) }, clock);
  const { port } = await serve(t, { intercept, upgrades: echo, clients });
  const busy = await connectRaw(t, port);
  busy.write(post('a', '1'));
  await arrived(1);
  clock.advance(MIN_IDLE_MS);

  const rejected = await ask(port, 'POST', '/counter/b', { body: '1' });
  t.is(rejected.status, 503);
  t.like(rejected.headers, { connection: 'close', 'retry-after': '1', 'counter-outcome': 'not-counted' });
  t.regex(rejected.text, /reached its connection limit/);
  t.is((await ask(port, 'GET', '/livez')).status, 200);
  const peer = await connectRaw(t, port);
  peer.write(`${UPGRADE}hello`);
  await peer.received('hello');

  release();
  await busy.received(/1$/);
  clock.advance(MIN_IDLE_MS);
  t.is((await ask(port, 'GET', '/counter/a/value')).status, 200);
  peer.write('still there');
  await peer.received('still there');
  t.is(warnings, 1);
});

test('the spare connections beyond the limit are also bounded', async (t) => {
  const { port } = await serve(t, {
    clients: new ConnectionLimits({ limit: 1, full: () => {} }, new FakeClock()),
  });
  for (let count = 0; count < 1 + SPARE_CONNECTIONS; count += 1) await connectRaw(t, port);
  const last = await connectRaw(t, port);
  t.is(await last.closed(), '');
});

test('the connection limit reserves file descriptors for files and peer links', (t) => {
  t.deepEqual([64, 1_024, 1_048_576, Infinity].map(maxClients), [32, 768, 65_536, 65_536]);
});
