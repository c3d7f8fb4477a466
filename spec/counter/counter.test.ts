import test from 'ava';
import { Counter } from '../../src/counter/counter.ts';
import { apply, type CounterTypes, type SumBatch, zero } from '../../src/counter/state.ts';
import type { Pending } from '../../src/counter/sum-batcher.ts';
import type { Register } from '../../src/paxos/message.ts';
import { ballot, worldOf } from '../paxos/notes.ts';
import { number, recorded } from './sum-batcher-driver.ts';
import { lines, pendingWords } from './words.ts';

const NOTHING: Register<CounterTypes> = { promise: null, vote: null, chosen: null };

function counter(register = NOTHING, pending: Pending | null = null, incarnation = 1) {
  const world = Object.assign(worldOf('a', 'a', 'b', 'c'), {
    incarnation,
    minority: 'accept' as const,
    commitTimeout: 100,
  });
  const own = new Counter(world, register, pending, () => ({ register, pending }));
  return { world, counter: own };
}

const batch: SumBatch = { type: 'sum', origin: 'a', number: number('1.1'), amount: 5n };
const vote = { ballot: ballot('1.b'), slot: 1, state: apply(zero, batch, 0) };

function count(on: Counter, request: number): string[] {
  const effects = on.step({ type: 'increment', request, amount: 5n });
  return lines([...effects, ...on.step({ type: 'turn' })]);
}

test("a chosen notice for a vote that includes a batch settles it, even if the proposer's reply is lost", (t) => {
  const { counter: own } = counter();
  own.step({ type: 'message', from: 'b', message: { type: 'accept', vote: { ...vote, state: zero } } });
  t.deepEqual(count(own, 1), ['to a: submit a#1.1 +5, leader none']);
  own.step({ type: 'message', from: 'b', message: { type: 'accept', vote: { ...vote, slot: 2 } } });
  const effects = own.step({
    type: 'message',
    from: 'b',
    message: { type: 'chosen', ballot: vote.ballot, slot: 2 },
  });
  t.deepEqual(lines(effects), ['persist register later', 'reply 1: counted 5, slot 2']);
  t.false(own.isBusy);
});

test('the origin responds as soon as the proposer replies, before it learns the chosen vote', (t) => {
  const { counter: own } = counter();
  count(own, 1);
  const effects = own.step({
    type: 'message',
    from: 'b',
    message: { type: 'counted', slot: 7, outcome: { type: 'sum', number: number('1.1'), total: 12n } },
  });
  t.deepEqual(lines(effects), ['reply 1: counted 12, slot 7']);
});

test('a flush request sends the recorded batch immediately', (t) => {
  const { counter: own } = counter(NOTHING, { sealed: recorded('1.1 +5'), open: null }, 2);
  const pushed = own.step({
    type: 'message',
    from: 'b',
    message: { type: 'flushPending', watermark: number('1.1') },
  });
  t.deepEqual(lines(pushed), ['to a, after flush: submit a#1.1 +5, leader none']);
});

test('a read reply reports the increments that were acknowledged with 202', (t) => {
  const ask = { type: 'read', epoch: 1, round: { incarnation: 1, sequence: 4 } } as const;
  const { counter: own } = counter(NOTHING, { sealed: recorded('1.1 +5'), open: recorded('1.2 +6') }, 2);
  t.deepEqual(lines(own.step({ type: 'message', from: 'b', message: ask })), [
    'to b: readReply round 1.4: promised none, vote none, chosen none, watermark #1.2',
  ]);
});

test('a counter exposes the register and the pending increments that it was loaded with', (t) => {
  const register = { promise: ballot('2.c'), vote, chosen: vote };
  const pending = { sealed: recorded('1.1 +5'), open: recorded('1.2 +6') };
  const { counter: own } = counter(register, pending, 2);
  t.deepEqual(own.register, register);
  t.is(pendingWords(own.pending), 'sealed #1.1 +5, open #1.2 +6');
  t.is(own.leader, 'c');
  t.is(own.chosen, vote);
});

test('a chosen vote from before a restart settles the recorded batches as soon as it is learned', (t) => {
  const { counter: own } = counter(
    { ...NOTHING, chosen: vote },
    { sealed: recorded('1.1 +5'), open: null },
    2,
  );
  t.deepEqual(lines(own.step({ type: 'liveness' })).slice(-1), ['persist records later']);
  t.is(own.pending, null);
});

test('a counter stays in memory while it has work that would otherwise be lost', (t) => {
  const idle = counter();
  t.false(idle.counter.isBusy || idle.counter.isPinned);

  const waiting = counter();
  count(waiting.counter, 1);
  t.true(waiting.counter.isPinned);

  const onRecord = counter(NOTHING, { sealed: recorded('1.1 +5'), open: null });
  t.true(onRecord.counter.isPinned, 'with a majority, the batch is in flight');
  onRecord.world.alive = new Set(['a']);
  t.true(onRecord.counter.isBusy);
  t.false(onRecord.counter.isPinned, 'without a majority, the stored records are enough to resume');
  count(onRecord.counter, 1);
  t.false(onRecord.counter.isPinned, 'later increments are recorded too');
  onRecord.counter.step({ type: 'read', request: 2, all: false, deadline: 50 });
  t.true(onRecord.counter.isPinned, 'a client is waiting');
});

test('the alarm is the earliest deadline of any role', (t) => {
  const { counter: own, world } = counter();
  t.is(own.alarm, null);
  world.alive = new Set(['a']);
  own.step({ type: 'read', request: 1, all: false, deadline: 50 });
  t.is(own.alarm, 50);
  world.alive = new Set(['a', 'b', 'c']);
  count(own, 2);
  t.is(own.alarm, 20, 'the batch is due to be resent');
  const { counter: only } = counter();
  count(only, 1);
  t.is(only.alarm, 20);
});
