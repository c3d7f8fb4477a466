import { Duplex } from 'node:stream';
import test from 'ava';
import * as fc from 'fast-check';
import { FRAME_TARGET_BYTES } from '../../../src/base/limits.ts';
import type { PeerMessage } from '../../../src/consensus/cluster/messages.ts';
import {
  type Acks,
  ackOf,
  NO_ACKS,
  withAck,
  withFloor,
  withHorizon,
} from '../../../src/consensus/register/acks.ts';
import { Channel, MAX_FRAME_BYTES } from '../../../src/consensus/transport/channel.ts';
import { Link, type LinkOptions } from '../../../src/consensus/transport/link.ts';
import { linkTimings } from '../../../src/consensus/transport/timings.ts';
import { COUNTER_MACHINE, counterVote } from '../../../src/counter/machine.ts';
import { zero } from '../../../src/counter/state/state.ts';
import { numbered } from './nodes.ts';

function linkOn(socket: Duplex, options: Pick<LinkOptions, 'log' | 'receive'>): Link {
  const closed = (reason: string) => {
    throw new Error(`the link closed: ${reason}`);
  };
  const channel = new Channel(socket, { frame: () => {}, drained: () => {}, closed });
  return new Link({
    machine: COUNTER_MACHINE,
    peer: 'b',
    channel,
    timings: () => linkTimings(3),
    receiveClock: () => {},
    closed,
    ...options,
  });
}

/** A link whose socket passes a frame to the receiving link only when the test calls `take`. */
function slow() {
  const deliveries: { readonly message: PeerMessage; readonly acks: Acks }[] = [];
  const sizes: number[] = [];
  const logged: unknown[][] = [];
  const input = new Duplex({ read() {} });
  linkOn(input, {
    log: () => {},
    receive: (messages, acks) => void deliveries.push(...messages.map((message) => ({ message, acks }))),
  });
  const writes: (() => void)[] = [];
  const output = new Duplex({
    read() {},
    write(chunk: Buffer, _, done) {
      writes.push(() => {
        sizes.push(chunk.length);
        input.emit('data', chunk);
        done();
      });
    },
  });
  const link = linkOn(output, { log: (...line) => logged.push(line), receive: () => {} });
  const take = () => writes.shift()?.();
  /** Returns all messages that have arrived so far. */
  const takeAll = () => {
    while (writes.length > 0) take();
    return deliveries.map(({ message }) => message);
  };
  return { link, output, logged, sizes, deliveries, take, takeAll };
}

const ballotOf = (node: string) => ({ epoch: 1, term: 1, round: 0, node });

/** A vote whose total takes 600,000 bytes. */
const vote = counterVote(ballotOf('b'), 1, { ...zero, total: 1n << 4_799_999n });

function large(number: number): PeerMessage {
  return { type: 'counter', counter: `c${number}`, message: { type: 'accept', vote } };
}

function small(node: string): PeerMessage {
  return { type: 'counter', counter: 'small', message: { type: 'prepare', ballot: ballotOf(node) } };
}

function raised(acks: Acks, origin: string, sequence: number): Acks {
  return withAck(acks, { origin, number: { incarnation: 1, sequence } });
}

test('queued messages are sent before new ones, even once the socket has capacity again', (t) => {
  const { link, output, take, takeAll } = slow();
  for (let number = 0; number < 4; number += 1) link.send([large(number)], NO_ACKS);
  t.true(output.writableLength < 1_300_000, 'two are in the socket and two are queued');
  take();
  t.true(output.writableLength < 700_000);
  link.send([numbered(9)], NO_ACKS);
  t.deepEqual(takeAll(), [large(0), large(1), large(2), large(3), numbered(9)]);
});

test('a long send is split into frames, and each message is encoded once', (t) => {
  const { link, sizes, takeAll } = slow();
  let encodings = 0;
  const counted: PeerMessage = {
    type: 'catchUp',
    start: null,
    get after() {
      encodings += 1;
      return 'a';
    },
  };
  const sent = [counted, small('a'), large(0), large(1), counted, large(2), small('a'), large(3)];
  link.send(sent, NO_ACKS);
  const arrived = takeAll();
  t.is(encodings, 2);
  t.deepEqual(arrived, sent);
  t.true(sizes.length > 1 && Math.max(...sizes) < FRAME_TARGET_BYTES + 601_000, String(sizes));
});

test('a message that exceeds the frame limit is dropped, and nothing else in its frame is lost', (t) => {
  const { link, deliveries, takeAll, logged } = slow();
  const acks = raised(NO_ACKS, 'origin', 7);
  link.send([small('a'), numbered(0, 'x'.repeat(MAX_FRAME_BYTES)), numbered(2)], acks);
  link.send([small('a')], acks);
  t.deepEqual(takeAll(), [small('a'), numbered(2), small('a')]);
  t.deepEqual(deliveries[0]?.acks, acks);
  t.like(logged, [['error', 'message too long', { peer: 'b', type: 'readPage' }]]);
});

test('a frame carries only the ack numbers that changed, and the receiver gets all of them', (t) => {
  const { link, sizes, deliveries, takeAll } = slow();
  const withoutFloor = withHorizon(
    ['a', 'b', 'c'].reduce((acks, origin) => raised(acks, origin, 1), NO_ACKS),
    1_800_000_000_000,
  );
  const first = withFloor(withoutFloor, { ballot: { epoch: 1, term: 1, round: 0, node: 'a' }, slot: 5 });
  const sent = [NO_ACKS, first, first, raised(first, 'b', 2)];
  for (const acks of sent) link.send([numbered(1)], acks);
  takeAll();
  t.deepEqual(
    deliveries.map(({ acks }) => acks),
    sent,
  );
  t.is(deliveries[2]?.acks, deliveries[1]?.acks);
  const [bare = 0, , unchanged, oneChanged] = sizes;
  // The code, the horizon, an unused field, the floor, two counts, the origin and the two parts of its number take one byte each.
  t.deepEqual([unchanged, oneChanged], [bare, bare + 9]);
});

test('the ack numbers of a dropped message arrive with the next message that is delivered', (t) => {
  const { link, deliveries, takeAll, logged } = slow();
  link.send([large(0), large(1)], NO_ACKS);
  const acks = raised(NO_ACKS, 'origin', 7);
  link.send([small('dropped')], acks);
  for (let number = 2; number < 20; number += 1) link.send([large(number)], acks);
  t.false(takeAll().some((message) => message.type === 'counter' && message.counter === 'small'));
  t.like(logged, [['warn', 'outbox full']]);
  t.deepEqual(deliveries[2]?.acks, acks);
});

test('a message never arrives with lower ack numbers than it was sent with', async (t) => {
  const step = fc.record({
    origin: fc.constantFrom('a', 'b', 'c', null),
    larges: fc.constantFrom(0, 0, 1, 3, 15),
    takes: fc.nat(2),
  });
  await fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 8 }), (steps) => {
      const { link, deliveries, take, takeAll } = slow();
      const sentWith: Acks[] = [];
      for (const [index, { origin, larges, takes }] of steps.entries()) {
        const last = sentWith.at(-1) ?? NO_ACKS;
        const acks = origin === null ? withHorizon(last, index) : raised(last, origin, index);
        sentWith.push(acks);
        link.send([numbered(index), ...Array(larges).fill(large(0)), numbered(index)], acks);
        for (let taken = 0; taken < takes; taken += 1) take();
      }
      t.deepEqual(takeAll().at(-1), numbered(steps.length - 1));
      for (const { message, acks } of deliveries) {
        if (message.type !== 'readPage') continue;
        const { origins, horizon } = sentWith[message.round.sequence] as Acks;
        t.true(acks.horizon >= horizon);
        for (const { origin, number } of origins)
          t.true((ackOf(acks, origin)?.sequence ?? -1) >= number.sequence);
      }
    }),
    { numRuns: 25 },
  );
});
