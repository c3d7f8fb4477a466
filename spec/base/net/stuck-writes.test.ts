/** `npm run fuzz` found that in Node.js 26.10.0, a write to a TLS socket can stay pending forever, without an error. */

import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { mock } from 'node:test';
import test from 'ava';
import { LINGER_MS, SEND_TIMEOUT_MS } from '../../../src/base/limits.ts';
import { ConnectionLimits, UNLIMITED } from '../../../src/base/overload/connection-limits.ts';
import { OPEN, type Security } from '../../../src/base/security/security.ts';
import { LinkAcceptor } from '../../../src/consensus/transport/accept.ts';
import type { PeerRegistry } from '../../../src/consensus/transport/hello.ts';
import { problem } from '../../../src/protocols/http/response.ts';
import { rejectConnection } from '../../../src/protocols/http/wire/malformed.ts';
import { Output } from '../../../src/protocols/resp/output.ts';
import { FakeClock } from '../../fake-clock.ts';
import { serveResp } from '../../protocols/resp/harness.ts';
import { identity, securityOf } from '../security/credentials.ts';

const own = await identity();

/** A socket whose writes complete only when the test says so. */
function stuckSocket() {
  const pending: (() => void)[] = [];
  const socket = new Duplex({ read() {}, write: (_bytes, _encoding, done) => void pending.push(done) });
  return { socket: socket as Socket, completeWrite: () => pending.shift()?.() };
}

const REJECTIONS: Record<string, (socket: Socket, clock: FakeClock) => void> = {
  'HTTP request': (socket, clock) => rejectConnection(socket, problem('not-implemented', 'no'), clock),
  link(socket, clock) {
    const security = { rejectionReason: () => 'no certificate' } as unknown as Security;
    const acceptor = new LinkAcceptor(() => null, {} as PeerRegistry, security, clock);
    acceptor.accept({ socket } as IncomingMessage, socket, Buffer.alloc(0));
  },
};

for (const [what, reject] of Object.entries(REJECTIONS)) {
  test(`the connection of a rejected ${what} is closed even if the response is never sent`, (t) => {
    const clock = new FakeClock();
    const { socket } = stuckSocket();
    reject(socket, clock);
    t.false(socket.destroyed);
    clock.advance(LINGER_MS);
    t.true(socket.destroyed);
  });
}

test('a Redis connection that is ending is closed once its replies stop being sent', (t) => {
  const clock = new FakeClock();
  const { socket, completeWrite } = stuckSocket();
  const output = new Output(socket, clock, () => {});
  output.write('+first\r\n');
  output.write('+second\r\n');
  output.end();
  completeWrite();
  clock.advance(SEND_TIMEOUT_MS);
  t.false(socket.destroyed);
  clock.advance(SEND_TIMEOUT_MS);
  t.true(socket.destroyed);
});

for (const [error, limits, security] of [
  ['max number of clients reached', { ...UNLIMITED, limit: 0 }, OPEN],
  ['this port requires TLS', UNLIMITED, securityOf({ own })],
] as const) {
  test(`the node closes a Redis connection that stays open after "${error}"`, async (t) => {
    const enter = mock.method(ConnectionLimits.prototype, 'enter');
    t.teardown(() => enter.mock.restore());
    const { client, service } = await serveResp(t, {}, limits, security);
    client.write('PING\r\n');
    await client.received(error);
    const socket = enter.mock.calls[0]?.arguments[0];
    t.false(socket?.destroyed);
    service.clock.advance(LINGER_MS);
    t.true(socket?.destroyed);
  });
}
