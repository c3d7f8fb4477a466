import test from 'ava';
import { type Release, send } from '../../src/paxos/effects.ts';
import type { Message, TypeConfig } from '../../src/paxos/message.ts';

type MessageType = Message<TypeConfig>['type'];

/** Messages that report state a crash could lose must wait for the flush. */
const release: Record<MessageType, Release> = {
  prepare: 'immediately',
  promise: 'after flush',
  accept: 'immediately',
  accepted: 'after flush',
  nack: 'immediately',
  chosen: 'lazily',
  fetch: 'immediately',
  learn: 'immediately',
  submit: 'immediately',
  counted: 'immediately',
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
    t.is(send('b', { type }).release, release[type]);
    t.is(send('b', { type }, 'after flush').release, 'after flush', 'a sender may be stricter');
  });
}
