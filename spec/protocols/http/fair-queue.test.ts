import type { Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import test, { type ExecutionContext } from 'ava';
import { nextTurn } from '../../../src/base/overload/turns.ts';
import {
  ALL_HTTP_BYTES_PER_TURN,
  HTTP_TURN_MS,
  HttpConnections,
} from '../../../src/protocols/http/wire/fast-path.ts';
import { FakeClock } from '../../fake-clock.ts';

const REQUEST_BYTES = 1_024;
const PER_TURN = ALL_HTTP_BYTES_PER_TURN / REQUEST_BYTES;
const [LIGHT, BUSY] = [{}, {}];
const HEAD = 'GET /counter/a/value HTTP/1.1\r\nHost: a\r\nX-Padding: ';
const REQUEST = Buffer.from(`${HEAD.padEnd(REQUEST_BYTES - 4, 'x')}\r\n\r\n`);

/** A node so slow that each request takes longer than the queue's time limit. */
function slowNode(t: ExecutionContext) {
  const clock = new FakeClock();
  const [served, light] = [new Set<Socket>(), new Set<Socket>()];
  const connections = new HttpConnections({
    serveFast(_request, _done, socket) {
      clock.advance(2 * HTTP_TURN_MS);
      served.add(socket);
    },
    tokenOf: (socket) => (light.has(socket) ? LIGHT : BUSY),
    connectHttp: () => t.fail(),
    busy: () => {},
    idle: () => {},
    clock,
  });
  t.teardown(() => connections.close());
  const send = (count: number, isLight = false) =>
    Array.from({ length: count }, () => {
      const socket = duplexPair()[0] as Socket;
      if (isLight) light.add(socket);
      connections.accept(socket);
      socket.emit('data', REQUEST);
      return socket;
    });
  return { send, unserved: (sockets: Socket[]) => sockets.filter((one) => !served.has(one)).length };
}

const turn = () => new Promise<void>(nextTurn);

for (const share of [0.9, 1])
  test(`connections that wait for a turn are not starved by new requests that take ${share} of each`, async (t) => {
    const { send, unserved } = slowNode(t);
    const first = send(3 * PER_TURN);
    t.is(unserved(first), 2 * PER_TURN);
    for (let turns = 0; turns < 5; turns += 1) {
      await turn();
      send(Math.floor(share * PER_TURN));
    }
    t.is(unserved(first), 0);
  });

test('the queue and new requests split a turn, which gets no longer', async (t) => {
  const { send, unserved } = slowNode(t);
  const first = send(3 * PER_TURN);
  await turn();
  t.is(unserved(first), 1.5 * PER_TURN);
  // The queue's first request was within its time limit.
  t.is(unserved(send(PER_TURN)), 0.5 * PER_TURN - 1);
});

test('without new requests, the queue keeps to its time limit', async (t) => {
  const { send, unserved } = slowNode(t);
  const first = send(3 * PER_TURN);
  await turn();
  const before = unserved(first);
  await turn();
  t.is(unserved(first), before - 1);
});

test("a token with little load doesn't wait behind the connections of a busy one", async (t) => {
  const { send, unserved } = slowNode(t);
  send(4 * PER_TURN);
  const light = send(1, true);
  t.is(unserved(light), 1);
  await turn();
  t.is(unserved(light), 0);
});
