import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { adopt, connect, receive, stopReceiving } from '../../../src/base/net/sockets.ts';

/** Both ends of a connection, each reading into the shared buffer. */
async function pair(t: ExecutionContext, allowHalfOpen = true) {
  const server = createServer({ allowHalfOpen });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const accepting = once(server, 'connection') as Promise<[Socket]>;
  const dialed = connect({ host: '127.0.0.1', port });
  const accepted = adopt((await accepting)[0]);
  if (dialed.connecting) await once(dialed, 'connect');
  t.teardown(() => {
    dialed.destroy();
    accepted.destroy();
    server.close();
  });
  return { server, dialed, accepted };
}

/** Collects what `socket` receives, copying it on arrival. */
function listen(socket: Socket) {
  let text = '';
  let changed = () => {};
  const buffers = new Set<ArrayBufferLike>();
  const receiver = (bytes: Buffer) => {
    text += bytes.toString();
    buffers.add(bytes.buffer);
    changed();
  };
  receive(socket, receiver);
  return {
    receiver,
    buffers,
    text: () => text,
    async waitFor(wanted: string): Promise<void> {
      while (text !== wanted) {
        await new Promise<void>((resolve) => {
          changed = resolve;
        });
      }
    },
  };
}

const PATTERN = Uint8Array.from({ length: 251 }, (_, at) => at);
const all = (length: number) => Buffer.alloc(length, PATTERN);

test('dialed and accepted sockets all read into the same buffer', async (t) => {
  const buffers = new Set<ArrayBufferLike>();
  for (const { dialed, accepted } of [await pair(t), await pair(t)]) {
    const [there, here] = [listen(accepted), listen(dialed)];
    for (const round of [1, 2]) {
      dialed.write(`to ${round}`);
      accepted.write(`from ${round}`);
      await there.waitFor(round === 1 ? 'to 1' : 'to 1to 2');
      await here.waitFor(round === 1 ? 'from 1' : 'from 1from 2');
    }
    for (const buffer of [...there.buffers, ...here.buffers]) buffers.add(buffer);
  }
  t.is(buffers.size, 1);
});

test('a socket without a receiver emits chunks that later reads do not overwrite', async (t) => {
  const { dialed, accepted } = await pair(t);
  const chunks: Buffer[] = [];
  accepted.on('data', (chunk: Buffer) => chunks.push(chunk));
  for (const word of ['one', 'two', 'three']) {
    dialed.write(word);
    await once(accepted, 'data');
  }
  t.deepEqual(chunks.map(String), ['one', 'two', 'three']);
});

test('a receiver first gets the bytes that were buffered before it was attached', async (t) => {
  const { dialed, accepted } = await pair(t);
  accepted.pause();
  dialed.write('read and given back');
  accepted.resume();
  const [early] = (await once(accepted, 'data')) as [Buffer];
  accepted.pause();
  accepted.unshift(early);
  dialed.write(', then more');
  const inbox = listen(accepted);
  accepted.resume();
  await inbox.waitFor('read and given back, then more');
  t.pass();
});

test('a paused socket delivers nothing, and loses nothing', async (t) => {
  const { dialed, accepted } = await pair(t);
  const sent = all(20_000_000);
  let length = 0;
  let done = () => {};
  const whole = new Promise<void>((resolve) => {
    done = resolve;
  });
  const parts: Buffer[] = [];
  const receiver = (bytes: Buffer) => {
    parts.push(Buffer.from(bytes));
    length += bytes.length;
    accepted.pause();
    if (length === sent.length) done();
    else void setImmediate().then(() => accepted.resume());
  };
  receive(accepted, receiver);
  dialed.write(sent);
  await whole;
  t.true(Buffer.concat(parts).equals(sent));
  dialed.write('later');
  // A round of traffic in the other direction gives those bytes time to arrive.
  const back = listen(dialed);
  accepted.write('back');
  await back.waitFor('back');
  t.is(length, sent.length);
});

test('bytes read while a socket is paused are delivered when it resumes', async (t) => {
  const { dialed, accepted } = await pair(t);
  const inbox = listen(accepted);
  accepted.pause();
  dialed.write('too soon');
  accepted.read(0);
  while (accepted.readableLength === 0) await setImmediate();
  t.is(inbox.text(), '');
  accepted.resume();
  await inbox.waitFor('too soon');
});

test('after stopReceiving, the socket is an ordinary stream with backpressure', async (t) => {
  const { dialed, accepted } = await pair(t);
  const inbox = listen(accepted);
  dialed.write('first');
  await inbox.waitFor('first');
  accepted.pause();
  stopReceiving(accepted, inbox.receiver);
  const sent = all(20_000_000);
  dialed.end(sent);
  accepted.read(0);
  // Meanwhile, other sockets overwrite the shared buffer thousands of times.
  const others = await pair(t);
  const [there, here] = [listen(others.accepted), listen(others.dialed)];
  for (let words = 'x'; words.length <= 1_000; words += 'x') {
    others.dialed.write('x');
    await there.waitFor(words);
    others.accepted.write('x');
    await here.waitFor(words);
  }
  t.true(accepted.readableLength > 0 && accepted.readableLength < 1_000_000);
  const parts: Buffer[] = [];
  for await (const chunk of accepted) parts.push(chunk as Buffer);
  t.true(Buffer.concat(parts).equals(sent));
  t.is(inbox.text(), 'first');
});

test('a half-closed connection emits end and stays writable if the server allows it', async (t) => {
  const { dialed, accepted } = await pair(t);
  listen(accepted);
  const back = listen(dialed);
  const ended = once(accepted, 'end');
  const closed = Promise.all([once(accepted, 'close'), once(dialed, 'close')]);
  dialed.end('last word');
  await ended;
  accepted.end('answer');
  await back.waitFor('answer');
  await closed;
  t.pass();
});

test('without allowHalfOpen, ending one side closes both', async (t) => {
  const { dialed, accepted } = await pair(t, false);
  listen(accepted);
  listen(dialed);
  const closed = Promise.all([once(accepted, 'close'), once(dialed, 'close')]);
  dialed.end();
  await closed;
  t.pass();
});

test('a connection reset emits an error and closes the socket', async (t) => {
  const { dialed, accepted } = await pair(t);
  listen(accepted);
  const failed = once(accepted, 'error') as Promise<[NodeJS.ErrnoException]>;
  const closed = new Promise((resolve) => accepted.once('close', resolve));
  dialed.resetAndDestroy();
  t.is((await failed)[0].code, 'ECONNRESET');
  await closed;
});

test('an adopted socket counts as a connection of its server, and delays the server closing', async (t) => {
  const { server, dialed, accepted } = await pair(t);
  const count = () =>
    new Promise<number>((resolve) => server.getConnections((_, connections) => resolve(connections)));
  t.is(await count(), 1);
  let hasClosed = false;
  const closed = new Promise<void>((resolve) => {
    server.close(() => {
      hasClosed = true;
      resolve();
    });
  });
  t.is(await count(), 1);
  t.false(hasClosed);
  accepted.destroy();
  dialed.destroy();
  await closed;
  t.is(await count(), 0);
});

test('receive also works on an ordinary socket', async (t) => {
  const server = createServer();
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const accepting = once(server, 'connection') as Promise<[Socket]>;
  const dialed = connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port });
  const [accepted] = await accepting;
  t.teardown(() => {
    dialed.destroy();
    server.close();
  });
  const inbox = listen(accepted);
  dialed.write('a word');
  await inbox.waitFor('a word');
  t.pass();
});
