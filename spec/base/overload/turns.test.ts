import { connect, createServer } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { Scheduler, TimeSlice } from '../../../src/base/overload/scheduler.ts';
import { ACCEPT_SLICES, ACCEPTS, acceptInBursts, nextTurn } from '../../../src/base/overload/turns.ts';
import { bind } from '../../../src/base/security/listener.ts';
import { FakeClock } from '../../fake-clock.ts';
import { serveGrpc } from '../../protocols/grpc/serve.ts';
import { serve } from '../../protocols/http/harness.ts';
import { serveResp } from '../../protocols/resp/harness.ts';
import { rawClient } from '../net/raw-client.ts';

/** Within the smallest default of net.core.somaxconn. */
const BURST = 100;

for (const [protocol, start] of Object.entries({ HTTP: serve, Redis: serveResp, gRPC: serveGrpc }))
  test(`a busy node accepts a burst of ${protocol} connections within a few turns (libuv/libuv#3696)`, async (t) => {
    const { port } = await start(t);
    const before = ACCEPTS.count();
    let turns = 0;
    const sockets = Array.from({ length: BURST }, () => connect(port, '127.0.0.1').on('error', () => {}));
    while (ACCEPTS.count() < before + BURST) {
      await new Promise<void>(nextTurn);
      if (ACCEPTS.count() > before) turns += 1;
    }
    for (const socket of sockets) socket.destroy();
    t.true(turns < BURST / 10, `it took ${turns} turns`);
  });

test('requests wait while connections keep arriving, but not for long', async (t) => {
  const clock = new FakeClock();
  const ran: string[] = [];
  const slice = new TimeSlice(new Scheduler({ perConnection: 1, perTurn: 1 }, clock), () =>
    ran.push('request'),
  );
  const server = createServer();
  acceptInBursts(server, clock);
  const accept = async () => {
    server.emit('connection');
    await setImmediate();
  };
  await accept();
  t.false(slice.isAvailable());
  nextTurn(() => ran.push('engine'));
  for (let count = 0; count < 5; count += 1) await accept();
  t.deepEqual(ran, []);
  clock.advance(ACCEPT_SLICES.first);
  await accept();
  t.deepEqual(ran, ['request', 'engine']);
  await setImmediate();
  t.true(slice.isAvailable());
});

/** The turns of work during a burst in which every iteration of the event loop takes a whole slice. */
async function turnsOfSlowBurst(t: ExecutionContext, onAccept = () => {}): Promise<number> {
  const clock = new FakeClock();
  let [accepted, turns] = [0, 0];
  const server = createServer((socket) => {
    socket.destroy();
    accepted += 1;
    onAccept();
    clock.advance(ACCEPT_SLICES.first);
  });
  t.teardown(() => void server.close());
  const { port } = await bind(server, clock, 0, '127.0.0.1');
  for (let count = 0; count < BURST; count += 1) connect(port, '127.0.0.1').on('error', () => {});
  while (accepted < BURST) {
    await new Promise<void>(nextTurn);
    if (accepted > 0) turns += 1;
  }
  await new Promise<void>(nextTurn);
  return turns;
}

test('a lasting backlog drains within a few turns even if many open connections are busy', async (t) => {
  const turns = await turnsOfSlowBurst(t);
  t.true(turns < BURST / 5, `it took ${turns} turns`);
});

test('in a reconnect storm, a lasting backlog gets no longer slices', async (t) => {
  const turns = await turnsOfSlowBurst(t, () => ACCEPTS.drop(Infinity));
  t.true(turns > BURST / 4, `it took ${turns} turns`);
});

test('a backlog is dropped only if it is old enough, and the port then accepts again', async (t) => {
  const clock = new FakeClock();
  let served = 0;
  const server = createServer((socket) => {
    socket.end('served');
    if (++served !== 1 && served !== 5) return;
    if (served === 5) clock.advance(200);
    ACCEPTS.drop(100);
  });
  t.teardown(() => void server.close());
  const { port } = await bind(server, clock, 0, '127.0.0.1');
  const ask = () => rawClient(t, connect(port, '127.0.0.1')).closed();
  const replies = await Promise.all(Array.from({ length: 20 }, ask));
  t.is(replies.filter((reply) => reply === 'served').length, 5);
  await setImmediate();
  await setImmediate();
  t.is(await ask(), 'served');
});

test('urgent connections take every other place in the queue', async (t) => {
  const scheduler = new Scheduler({ perConnection: 1, perTurn: 4 }, new FakeClock());
  const ran: string[] = [];
  const resume = (name: string) => () => {
    ran.push(name);
    scheduler.spend(1);
  };
  for (const name of ['a', 'b', 'c', 'd', 'X', 'Y', 'Z']) scheduler.enqueue(resume(name), name < 'a');
  await new Promise<void>(nextTurn);
  t.deepEqual(ran.toSorted(), ['X', 'Y', 'a', 'b']);
  await new Promise<void>(nextTurn);
  t.is(ran.length, 7);
});
