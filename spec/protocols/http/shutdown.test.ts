import test, { type ExecutionContext } from 'ava';
import { MIN_IDLE_MS, TICK_MS } from '../../../src/base/limits.ts';
import { delayedWrites } from '../../app/node/test-service.ts';
import { until } from '../../until.ts';
import { connectRaw, echo, head, post, serve } from './harness.ts';

test('shutdown lets requests in flight finish and closes idle connections', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { port, service, send, stop } = await serve(t, { intercept });
  const { client: fresh } = await send('');
  const { client: idle, socket } = await send('GET /livez HTTP/1.1\r\nHost: quorate\r\n\r\n');
  await idle.received('\r\n\r\nok');
  const { client: busy } = await send(post('c', '1') + post('c', '2'));
  const [firstHalf = '', otherHalf = ''] = post('c', '1').split(/(?<=quo)/);
  const { client: partial } = await send(firstHalf);
  const { client: uploading } = await send(head(2, 'Expect: 100-continue'));
  await uploading.received('100 Continue');
  await arrived(2);

  const stopped = stop(60_000);
  t.is(stop(0), stopped, 'a second call changes nothing');
  await service.clock.elapse(MIN_IDLE_MS - 1);
  t.false(socket.destroyed, 'a request may be in transit');
  await service.clock.elapse(1);
  t.notRegex(await idle.closed(), /Connection: close/);
  t.is(await fresh.closed(), '');
  await t.throwsAsync(connectRaw(t, port), { code: 'ECONNREFUSED' });
  uploading.write('40');
  await arrived(3);
  partial.write(otherHalf);
  await arrived(4);
  release();
  t.regex(
    await busy.received(/\r\n\r\n1/),
    /\r\nConnection: keep-alive\r\n/,
    'another response follows on this connection',
  );
  release();
  t.regex(await busy.closed(), /\r\nConnection: close\r\n.*\r\n3$/s);
  release();
  t.regex(await uploading.closed(), /\r\nConnection: close\r\n.*\r\n43$/s);
  release();
  t.regex(await partial.closed(), /\r\nConnection: close\r\n.*\r\n44$/s);
  await service.clock.elapse(TICK_MS);
  t.deepEqual(await stopped, { cut: 0 });
  t.is(service.calls.length, 4);
});

test('shutdown serves a request that was already in transit, even after a stall', async (t) => {
  const { service, send, stop } = await serve(t);
  const { client, socket } = await send(post('c', '2'));
  await client.received(/\r\n\r\n2$/);
  void stop(60_000);
  // After a stall, the timer fires first, and the socket is read later in the same turn of the event loop.
  setImmediate(() => socket.emit('data', Buffer.from(post('c', '3'))));
  service.clock.advance(MIN_IDLE_MS);
  t.regex(await client.closed(), /\r\nConnection: close\r\n.*\r\n5$/s);
  await service.clock.elapse(TICK_MS);
});

// Its clients reconnect after `Connection: close`. Unlike a refusal, a reset would leave the outcome of their requests unknown.
test('shutdown refuses new connections before it closes the first open one', async (t) => {
  const { port, service, stop } = await serve(t);
  const stopped = stop(60_000);
  await t.throwsAsync(connectRaw(t, port), { code: 'ECONNREFUSED' });
  service.clock.advance(MIN_IDLE_MS);
  await stopped;
});

const BOUND_MS = 20 * TICK_MS;

/** A node that is stopping while its only request is still arriving. */
async function stopDuringUpload(t: ExecutionContext, start: string) {
  const { service, send, stop } = await serve(t);
  const { client: idle } = await send('');
  const { client, socket } = await send(post('c', '1') + start);
  await client.received(/\r\n\r\n1$/);
  const stopped = stop(BOUND_MS);
  service.clock.advance(MIN_IDLE_MS);
  await idle.closed();
  return { client, socket, stopped, clock: service.clock };
}

for (const [part, request] of Object.entries({
  body: post('c', '41'),
  'head, outside the fast path,':
    'PUT /counter/c HTTP/1.1\r\nHost: quorate\r\nContent-Encoding: identity\r\nContent-Length: 2\r\n\r\n42',
})) {
  const cut = part === 'body' ? -1 : -5;

  test(`shutdown waits for a request whose ${part} is still arriving`, async (t) => {
    const { client, stopped, clock } = await stopDuringUpload(t, request.slice(0, cut));
    client.write(request.slice(cut));
    t.regex(await client.closed(), /\r\nConnection: close\r\n.*\r\n42$/s);
    await clock.elapse(TICK_MS);
    t.deepEqual(await stopped, { cut: 0 });
  });

  test(`a request whose ${part} never arrives delays shutdown until its client leaves, or the deadline`, async (t) => {
    const leaving = await stopDuringUpload(t, request.slice(0, cut));
    leaving.client.reset();
    await until(() => leaving.socket.closed);
    await leaving.clock.elapse(TICK_MS);
    t.deepEqual(await leaving.stopped, { cut: 0 });

    const { socket, stopped, clock } = await stopDuringUpload(t, request.slice(0, cut));
    await clock.elapse(BOUND_MS - 1);
    t.false(socket.destroyed);
    await clock.elapse(1);
    t.deepEqual(await stopped, { cut: 1 });
  });
}

test('shutdown aborts the requests that are still in flight at its deadline', async (t) => {
  const { intercept, arrived } = delayedWrites();
  const { port, errors, drain } = await serve(t, { intercept });
  const client = await connectRaw(t, port);
  client.write(post('c', '1'));
  await arrived(1);
  t.deepEqual(await drain(), { cut: 1 });
  t.is(await client.closed(), '');
  t.deepEqual(errors, []);
});

test('during shutdown, no request is served after the final response of a connection', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { port, service, stop, drain } = await serve(t, { intercept });
  const first = await connectRaw(t, port);
  const other = await connectRaw(t, port);
  first.write(post('c', '1'));
  other.write(head(1, 'Expect: 100-continue'));
  await arrived(1);
  await other.received('100 Continue');
  void stop(60_000);
  first.write(post('c', '2'));
  other.write('4');
  await arrived(2);
  release();
  t.regex(await first.closed(), /\r\nConnection: close\r\n.*\r\n1$/s);
  release();
  await other.received(/\r\n\r\n5$/);
  await drain();
  t.deepEqual(service.calls, ['increment c 1', 'increment c 4']);
});

test('shutdown does not wait for upgraded connections, and closes them last', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  const { port, service, stop } = await serve(t, { intercept, upgrades: echo });
  const link = await connectRaw(t, port);
  link.write('GET /echo HTTP/1.1\r\nHost: quorate\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n');
  await link.received('101 Switching Protocols');
  const client = await connectRaw(t, port);
  client.write(post('c', '1'));
  await arrived(1);
  const stopped = stop(60_000);
  await service.clock.elapse(2 * MIN_IDLE_MS);
  link.write('frame');
  await link.received('frame');
  release();
  t.regex(await client.closed(), /\r\n\r\n1$/);
  await service.clock.elapse(TICK_MS);
  await link.closed();
  t.deepEqual(await stopped, { cut: 0 });
});
