import test from 'ava';
import type { CounterMessage } from '../../src/cluster/messages.ts';
import { zero } from '../../src/counter/state.ts';
import type { CounterRegister } from '../../src/store/store.ts';
import { observed } from '../history/fixtures.ts';
import { InvariantViolation } from '../history/operation.ts';
import { ballot } from '../paxos/notes.ts';
import { History } from './history.ts';
import { covered } from './invariants/covered.ts';
import { durable } from './invariants/durable.ts';
import { learned } from './invariants/learned.ts';
import { promised } from './invariants/promised.ts';
import type { Sending } from './sending.ts';

const low = { ballot: ballot('1.a'), slot: 1, state: { ...zero, total: 0o1n } };
const high = { ballot: ballot('2.a'), slot: 2, state: { ...zero, total: 0o11n } };
const round = { incarnation: 1, sequence: 1 };

function sending(message: CounterMessage, disk: Partial<CounterRegister> = {}): Sending {
  const register = { promise: low.ballot, vote: null, chosen: null, ...disk };
  return { from: 'a', counter: 'hits', message, durable: register, history: chosenLow(), now: 100 };
}

/** A history in which `low` was chosen and `high` was not. */
function chosenLow(): History {
  const history = new History(3);
  history.sent('a', 'hits', { type: 'accept', vote: low });
  for (const node of ['a', 'b'])
    history.sent(node, 'hits', { type: 'accepted', ballot: low.ballot, slot: low.slot });
  return history;
}

const violation = (message: RegExp) => ({ instanceOf: InvariantViolation, message });

test('the "durable" invariant detects a promise, vote or read reply that is sent before it is durable', (t) => {
  const { ballot: promise, slot } = high;
  for (const message of [
    { type: 'promise', ballot: promise, vote: null, chosen: null },
    { type: 'accepted', ballot: promise, slot },
    { type: 'readReply', round, promised: promise, vote: high, chosen: null, watermark: null },
  ] as const) {
    t.throws(() => durable(sending(message)), violation(/before it is durable/));
    t.notThrows(() => durable(sending(message, { promise, vote: high })));
  }
});

test('the "promised" invariant detects a proposal in a ballot that is not durable or belongs to another node', (t) => {
  const prepare = { type: 'prepare', ballot: high.ballot } as const;
  t.throws(() => promised(sending(prepare)), violation(/not promised durably/));
  t.notThrows(() => promised(sending(prepare, { promise: high.ballot })));
  t.throws(
    () => promised({ ...sending({ type: 'accept', vote: low }), from: 'b' }),
    violation(/ballot of a/),
  );
});

test('the "learned" invariant detects a vote falsely reported as chosen, in a message or on disk', (t) => {
  const { ballot: promise, slot } = high;
  t.notThrows(() => learned(sending({ type: 'learn', chosen: low })));
  for (const message of [
    { type: 'learn', chosen: high },
    { type: 'chosen', ballot: promise, slot },
    { type: 'piggybackedReply', round, vote: high },
  ] as const)
    t.throws(() => learned(sending(message)), violation(/is chosen/));
  t.throws(() => chosenLow().stored('a', 'hits', { promise, vote: null, chosen: high }), {
    message: /not chosen/,
  });
});

test('the "covered" invariant detects a read reply that omits an increment acknowledged with 202', (t) => {
  const answer = { type: 'readReply', round, promised: null, vote: null, watermark: null } as const;
  const hidden = sending({ ...answer, chosen: null });
  hidden.history.recorded.push(observed('increment', [0, 10], 'recorded', 0n, { amount: 0o1n }));
  t.throws(() => covered(hidden), violation(/hides/));
  t.notThrows(() => covered({ ...hidden, message: { ...answer, chosen: low } }));
  t.notThrows(() =>
    covered({ ...hidden, message: { ...answer, chosen: null, watermark: { incarnation: 1, sequence: 1 } } }),
  );
  t.notThrows(() => covered({ ...hidden, now: 10 }), 'at the same instant');
});
