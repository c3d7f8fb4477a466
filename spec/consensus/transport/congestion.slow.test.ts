import test from 'ava';
import type { PeerMessage } from '../../../src/consensus/cluster/messages.ts';
import { HEARTBEAT } from '../../../src/consensus/codec/frame.ts';
import { NO_ACKS } from '../../../src/consensus/register/acks.ts';
import { CONGESTED_BYTES } from '../../../src/consensus/transport/link.ts';
import { MAX_OUTBOX_BYTES, MAX_OUTBOX_MESSAGES } from '../../../src/consensus/transport/outbox.ts';
import { until } from '../../until.ts';
import { reader } from './messages.ts';
import { link, numbered, received, startNode, type TestNode, tick, turn } from './nodes.ts';
import { call, collect, helloOf, serve, welcome } from './raw.ts';

const filling = 'x'.repeat(500);
/** Far more than the kernel, the socket and the outbox can buffer together. */
const MANY = 100_000;

function numbersOf(messages: readonly PeerMessage[]): number[] {
  return messages.flatMap((message) => (message.type === 'readPage' ? [message.round.sequence] : []));
}

/** Empty payloads are heartbeats. */
function allNumbers(payloads: readonly Buffer[]): number[] {
  const filled = payloads.filter(({ length }) => length > 0);
  return numbersOf(filled.flatMap(reader()));
}

function last(payloads: readonly Buffer[]): number | undefined {
  return allNumbers(payloads.slice(-1)).at(-1);
}

async function sendMany(from: TestNode, to: string): Promise<void> {
  for (let number = 0; number < MANY; number += 1) {
    from.links.send(to, [numbered(number, filling)], NO_ACKS);
    if (number % 1_000 === 0) await turn();
  }
}

/** Keeps sending until the outbox has drained, and returns the total number of messages sent. */
async function sendUntilDrained(from: TestNode, to: string): Promise<number> {
  let sent = MANY;
  do {
    from.links.send(to, [numbered(sent, filling)], NO_ACKS);
    sent += 1;
    await turn();
  } while (!from.logged.some(({ event }) => event === 'outbox drained'));
  from.links.send(to, [numbered(sent, filling)], NO_ACKS);
  return sent + 1;
}

function overflows(node: TestNode): number {
  return node.logged.filter(({ level, event }) => level === 'warn' && event === 'outbox full').length;
}

/** Counts the gaps in a sequence of numbers, and how many numbers follow the last gap. */
function gap(numbers: readonly number[]): { readonly gaps: number; readonly after: number } {
  let gaps = 0;
  let after = 0;
  for (const [index, number] of numbers.entries()) {
    if (number !== (numbers[index - 1] ?? -1) + 1) {
      gaps += 1;
      after = numbers.length - index;
    }
  }
  return { gaps, after };
}

test('when a peer stops reading, the dialing side queues messages and drops the oldest', async (t) => {
  const a = await startNode('127.0.0.1');
  const payloads: Buffer[] = [];
  let pause: () => void = () => {};
  let resume: () => void = () => {};
  const stub = await serve('127.0.0.2', {
    onUpgrade(request, socket) {
      welcome(request, socket, nodes);
      pause = () => void socket.pause();
      resume = () => void socket.resume();
      collect(socket, payloads);
    },
  });
  const nodes = [a.node, stub.node];
  a.configure(nodes);
  tick(1, a);
  await until(() => a.links.alive().size === 1);
  pause();
  await sendMany(a, stub.node);
  t.is(overflows(a), 1, 'logged once per overflow');
  resume();
  const sent = await sendUntilDrained(a, stub.node);
  await until(() => last(payloads) === sent - 1);
  const numbers = allNumbers(payloads);
  const { gaps, after } = gap(numbers);
  t.is(gaps, 1);
  // Everything in the full outbox was delivered.
  t.true(
    after - (sent - MANY) <= MAX_OUTBOX_MESSAGES && after >= (MAX_OUTBOX_BYTES / 520) * 0.95,
    `${after}`,
  );
  t.true(
    Math.max(...payloads.map(({ length }) => length)) > 100_000,
    'queued messages are combined into large frames',
  );
  t.like(
    a.logged.find(({ event }) => event === 'outbox drained'),
    { fields: { dropped: sent - numbers.length } },
  );
  await a.kill();
  stub.close();
});

test('when a peer stops reading, the accepting side queues messages and drops the oldest', async (t) => {
  const b = await startNode('127.0.0.2');
  const a = '127.0.0.1:9';
  b.configure([a, b.node]);
  const called = await call(b.node, '127.0.0.1', helloOf(a, b.node, [a, b.node]));
  called.socket.write(HEARTBEAT);
  await until(() => b.links.alive().size === 1);
  called.socket.pause();
  await sendMany(b, a);
  t.is(overflows(b), 1);
  called.socket.resume();
  const sent = await sendUntilDrained(b, a);
  await until(() => last(called.payloads) === sent - 1);
  const numbers = allNumbers(called.payloads);
  const { gaps, after } = gap(numbers);
  t.is(gaps, 1);
  t.true(after >= (MAX_OUTBOX_BYTES / 520) * 0.95, `${after}`);
  await b.kill();
});

test('a slow reader receives every message in order as long as the outbox does not overflow', async (t) => {
  const [a, b] = await Promise.all([startNode('127.0.0.1'), startNode('127.0.0.2')]);
  await link(a, b);
  let count = Math.floor((CONGESTED_BYTES + MAX_OUTBOX_BYTES / 2) / 520);
  // All in one turn of the event loop, so the peer reads nothing in between.
  for (let number = 0; number < count; number += 1) {
    a.links.send(b.node, [numbered(number, filling)], NO_ACKS);
    b.links.send(a.node, [numbered(number, filling)], NO_ACKS);
  }
  // Keep sending while the queue drains.
  for (const more = count + 3_000; count < more; count += 1) {
    a.links.send(b.node, [numbered(count, filling)], NO_ACKS);
    b.links.send(a.node, [numbered(count, filling)], NO_ACKS);
    if (count % 20 === 0) await turn();
  }
  await until(() => received(a).length === count && received(b).length === count);
  t.deepEqual(gap(numbersOf(received(a))), { gaps: 0, after: 0 });
  t.deepEqual(gap(numbersOf(received(b))), { gaps: 0, after: 0 });
  t.is(overflows(a) + overflows(b), 0);
  await Promise.all([a.kill(), b.kill()]);
});
