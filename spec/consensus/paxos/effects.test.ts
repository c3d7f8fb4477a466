import test from 'ava';
import { Effects, type Release } from '../../../src/consensus/paxos/effects.ts';
import type { Message, TypeConfig } from '../../../src/consensus/paxos/message.ts';

type MessageType = Message<TypeConfig>['type'];

/** Messages that report state a crash could lose must wait for the flush. */
const release: Record<MessageType, Release> = {
  prepare: 'immediately',
  promise: 'after flush',
  accept: 'immediately',
  accepted: 'after flush',
  nack: 'immediately',
  chosen: 'immediately',
  fetch: 'immediately',
  learn: 'immediately',
  submit: 'immediately',
  piggybackedRead: 'immediately',
  piggybackedReply: 'immediately',
  read: 'immediately',
  readReply: 'immediately',
  flushPending: 'immediately',
  transfer: 'immediately',
  transferReply: 'after flush',
};

for (const type of Object.keys(release) as MessageType[]) {
  test(`${type} is released ${release[type]}`, (t) => {
    const effects = new Effects();
    const message = { type } as Message<TypeConfig>;
    effects.send('b', message);
    effects.send('b', message, 'after flush');
    t.like(
      effects.take(),
      [{ release: release[type] }, { release: 'after flush' }],
      'a sender may be stricter',
    );
  });
}

test('effects leave the queue in order, including those that are added while it is drained', (t) => {
  const effects = new Effects<TypeConfig, string>();
  effects.reply(1, 'one');
  effects.reply(2, 'two');
  t.like(effects.shift(), { request: 1 });
  effects.reply(3, 'three');
  t.like(effects.take(), [{ request: 2 }, { request: 3 }]);
  t.true(effects.isEmpty);
  t.is(effects.shift(), null);
  effects.reply(4, 'four');
  t.like(effects.take(), [{ request: 4 }]);
});
