import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:net';
import test from 'ava';
import * as fc from 'fast-check';
import { nodeEndpoint, normalizeNode } from '../../../src/consensus/cluster/addresses.ts';
import { HEARTBEAT } from '../../../src/consensus/codec/frame.ts';
import { encodeFrame } from '../../../src/consensus/codec/messages.ts';
import type { Run } from '../../../src/consensus/register/run.ts';
import { MAX_FRAME_BYTES } from '../../../src/consensus/transport/channel.ts';
import { until } from '../../until.ts';
import { BY_NAME } from '../codec/numbered.ts';
import { fields } from '../codec/written.ts';
import { run } from '../engine/messages.ts';
import { downs, numbered, portOf, received, startNode, type TestNode, tick, tickUntil } from './nodes.ts';
import { type Call, call, frame, helloOf, serve, welcome } from './raw.ts';

const caller = '127.0.0.1:9';

async function linkedCall(b: TestNode): Promise<Call> {
  const called = await call(b.node, '127.0.0.1', helloOf(caller, b.node, [caller, b.node]));
  const ups = b.events.length;
  called.socket.write(HEARTBEAT);
  await until(() => b.events.length > ups);
  return called;
}

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** A voter would store these bytes without decoding them again. */
function truncatedRun(): Buffer {
  const whole = run('t1.a/1', { x: 1, y: 2 }) as Run;
  return encodeFrame([{ ...whole, bytes: whole.bytes.subarray(0, -1) } as Run], BY_NAME).frame;
}

const garbage: readonly [string, Buffer, RegExp][] = [
  [
    'a truncated message',
    frame(fields(2, 'c', 1, 1, 1)),
    /^protocol error: ballot node: expected more bytes/,
  ],
  ['an unknown message', frame(fields(99, 'c')), /^protocol error: message code/],
  [
    'an unassigned node number',
    frame(fields(2, 'c', 1, 1, 1, 4)),
    /^protocol error: ballot node: expected an assigned number, found 1/,
  ],
  ['a run whose last state is truncated', truncatedRun(), /^protocol error: .*: expected more bytes/],
  ['an oversized frame', uint32(MAX_FRAME_BYTES + 1), /^protocol error: a frame has 16777217 bytes/],
  ['text', Buffer.from('GET / HTTP/1.1\r\n\r\n'), /^protocol error: a frame has 1195725856 bytes/],
];

for (const [what, bytes, reason] of garbage) {
  test(`a dialing peer that sends ${what} is disconnected with a reason`, async (t) => {
    const b = await startNode('127.0.0.2');
    b.configure([caller, b.node]);
    const called = await linkedCall(b);
    called.socket.write(Buffer.concat([bytes, encodeFrame([numbered(1)], BY_NAME).frame]));
    await until(() => downs(b).length > 0);
    t.regex(downs(b)[0] ?? '', reason);
    await called.closed;
    t.deepEqual(received(b), [], 'later messages are discarded');
    await b.kill();
  });

  test(`an accepting peer that sends ${what} is disconnected with a reason`, async (t) => {
    const a = await startNode('127.0.0.1');
    let cut = false;
    const stub = await serve('127.0.0.2', {
      onUpgrade: (request, socket) => {
        welcome(request, socket, nodes);
        socket.resume().once('close', () => {
          cut = true;
        });
        void until(() => a.links.alive().size === 1).then(() => socket.write(bytes));
      },
    });
    const nodes = [a.node, stub.node];
    a.configure(nodes);
    tick(1, a);
    await until(() => downs(a).length > 0 && cut);
    t.regex(downs(a)[0] ?? '', reason);
    await a.kill();
    stub.close();
  });
}

test('a peer that sends data before confirming the link is disconnected', async (t) => {
  const b = await startNode('127.0.0.2');
  b.configure([caller, b.node]);
  const called = await call(b.node, '127.0.0.1', helloOf(caller, b.node, [caller, b.node]));
  called.socket.write(frame(Buffer.from([0x90])));
  await called.closed;
  t.deepEqual(b.events, []);
  await b.kill();
});

test('frames that arrive in the same chunk as the link confirmation are delivered', async (t) => {
  const b = await startNode('127.0.0.2');
  b.configure([caller, b.node]);
  const called = await call(b.node, '127.0.0.1', helloOf(caller, b.node, [caller, b.node]));
  let isCut = false;
  void called.closed.then(() => {
    isCut = true;
  });
  const messages = Array.from({ length: 5_000 }, (_, index) => numbered(index));
  called.socket.write(Buffer.concat([HEARTBEAT, encodeFrame(messages, BY_NAME).frame]));
  await until(() => isCut || b.events.length > 1);
  assert.deepEqual(received(b), messages);
  t.deepEqual(downs(b), []);
  called.socket.destroy();
  await b.kill();
});

test('random bytes after the handshake do not affect the next link', async (t) => {
  const b = await startNode('127.0.0.2');
  b.configure([caller, b.node]);
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 1, maxLength: 64 }), async (bytes) => {
      const called = await linkedCall(b);
      called.socket.end(bytes);
      await called.closed;
      await until(() => b.links.alive().size === 0);
      return downs(b).every((reason) => reason !== '');
    }),
    { numRuns: 50 },
  );
  (await linkedCall(b)).socket.destroy();
  t.deepEqual(b.failures, []);
  await b.kill();
});

const replies: readonly [string, string][] = [
  ['a server that is not a node', 'HTTP/1.1 404 Not Found\r\nContent-Length: 9\r\n\r\nNot Found'],
  ['a non-HTTP response', 'SSH-2.0-OpenSSH_9.2\r\n'],
  ['truncated headers', 'HTTP/1.1 200 O'],
  [
    'a redirect',
    'HTTP/1.1 303 See Other\r\nLocation: /elsewhere\r\nConnection: close\r\nContent-Length: 0\r\n\r\n',
  ],
  ['invalid chunked encoding', 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n'],
  [
    'an upgrade to another protocol',
    'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n',
  ],
  ['an empty 200 response', 'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n'],
  [
    'an oversized rejection',
    `HTTP/1.1 403 Forbidden\r\nContent-Length: 1000000\r\n\r\n${'no '.repeat(5_000)}`,
  ],
];
for (const [what, reply] of replies) {
  test(`a dialer survives ${what}, and retries`, async (t) => {
    let calls = 0;
    const paths = new Set<string>();
    const server = createServer((socket) => {
      socket.on('error', () => {});
      socket.once('data', (head) => {
        paths.add(head.toString().split(' ')[1] ?? '');
        calls += 1;
        socket.write(reply);
        if (what === 'truncated headers') socket.end();
      });
    });
    server.listen(0, '127.0.0.2');
    await once(server, 'listening');
    const a = await startNode('127.0.0.1');
    const peer = normalizeNode({ host: '127.0.0.2', port: portOf(server) });
    t.is(nodeEndpoint(peer).port, portOf(server));
    a.configure([a.node, peer]);
    await tickUntil(() => calls === 3, a);
    t.deepEqual(a.events, []);
    t.is(a.logged.length, 1);
    t.deepEqual([...paths], ['/peer/link']);
    await a.kill();
    server.close();
  });
}
