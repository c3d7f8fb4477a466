import test from 'ava';
import { EMPTY_REGISTER } from '../../../src/consensus/paxos/message.ts';
import { apply, zero } from '../../../src/counter/state/state.ts';
import { at, sumBatch } from '../../counter/batches.ts';
import { add, resetAfter } from '../../counter/operations.ts';
import { pendingWords } from '../../counter/words.ts';
import { ballot, id } from '../paxos/notes.ts';
import { CounterHarness, SingleNode } from './counter-harness.ts';
import { number, recorded } from './sum-batcher-driver.ts';

const vote = { ...id('t1.b/2'), state: apply(zero, sumBatch('a', 1, 5n), at(0)) };
const SEALED = { sealed: recorded('1.1 +5'), open: null };
const READ = { type: 'read', epoch: 1, round: { incarnation: 1, sequence: 4 } } as const;

test('a chosen notice for a vote that includes a batch settles it', (t) => {
  const harness = new CounterHarness();
  t.deepEqual(harness.increment(1, 5n), ['to a: submit a#1.1 +5, leader none']);
  t.false(harness.receive('b', { type: 'accept', vote }).some((line) => line.startsWith('reply')));
  t.deepEqual(harness.receive('b', { type: 'chosen', ...id('t1.b/2') }), [
    'persist register later',
    'reply 1: counted 5 in t1.b/2',
  ]);
  t.false(harness.counter.isBusy);
});

test('an increment gets the total just after its own batch, even if the vote includes later ones', (t) => {
  const harness = new CounterHarness();
  harness.increment(1, 5n);
  const chosen = { ...vote, state: apply(vote.state, sumBatch('c', 1, 7n), at(0)) };
  t.is(harness.receive('b', { type: 'learn', chosen }).at(-1), 'reply 1: counted 5 in t1.b/2');
});

test('a flush request sends the recorded batch immediately', (t) => {
  const harness = new CounterHarness(EMPTY_REGISTER, SEALED, 2);
  t.deepEqual(harness.receive('b', { type: 'flushPending', watermark: number('1.1') }), [
    'to a, after flush: submit a#1.1 +5, leader none',
  ]);
});

test('a read reply reports the increments that were acknowledged with 202', (t) => {
  const harness = new CounterHarness(EMPTY_REGISTER, { ...SEALED, open: recorded('1.2 +6') }, 2);
  t.deepEqual(harness.receive('b', READ), [
    'to b: readReply round 1.4: promised none, vote none, chosen none, watermark #1.2',
  ]);
});

test('the watermark covers a batch from when its record is durable until its removal is', (t) => {
  const harness = new CounterHarness();
  const { counter } = harness;
  const watermark = () => harness.receive('b', READ).join().split('watermark ')[1];
  harness.world.alive = new Set(['a']);
  harness.increment(1, 5n);
  t.is(watermark(), 'none');
  counter.durablePending = counter.pending;
  t.is(watermark(), '#1.1');
  harness.receive('b', { type: 'learn', chosen: vote });
  t.is(watermark(), '#1.1', 'the reply does not have the chosen vote yet either');
  counter.durablePending = counter.pending;
  t.is(watermark(), 'none');
});

test('a counter exposes the register and the pending increments that it was loaded with', (t) => {
  const register = { promise: ballot('t1r1.c'), vote, chosen: vote };
  const { counter } = new CounterHarness(register, { ...SEALED, open: recorded('1.2 +6') }, 2);
  t.is(counter.register, register);
  t.is(pendingWords(counter.pending), 'sealed #1.1 +5, open #1.2 +6');
  t.deepEqual(counter.liveLeader, ballot('t1r1.c'));
  t.is(counter.effectiveVote, vote);
});

test('a recorded batch that the stored chosen vote already includes is settled when the leader reports it', (t) => {
  const harness = new CounterHarness({ ...EMPTY_REGISTER, chosen: vote }, SEALED, 2);
  harness.counter.liveness();
  t.deepEqual(harness.turn(), ['to a, after flush: submit a#1.1 +5, leader none']);
  t.deepEqual(harness.receive('b', { type: 'learn', chosen: vote }), ['persist records later']);
  t.is(harness.counter.pending, null);
});

test('a vote at or below the commit point is not stored, but still settles the batch that it includes', (t) => {
  const harness = new CounterHarness(EMPTY_REGISTER, SEALED, 2);
  harness.shared.commit(id('t1.b/9'));
  t.deepEqual(harness.receive('b', { type: 'learn', chosen: vote }), ['persist records later']);
});

test('a counter stays in memory while it has work that would otherwise be lost', (t) => {
  const idle = new CounterHarness();
  t.false(idle.counter.isBusy || idle.counter.isPinned);

  const waiting = new CounterHarness();
  waiting.increment(1, 5n);
  t.true(waiting.counter.isPinned);

  const onRecord = new CounterHarness(EMPTY_REGISTER, SEALED, 2);
  t.true(onRecord.counter.isPinned, 'with a majority, the batch is in flight');
  onRecord.world.alive = new Set(['a']);
  t.true(onRecord.counter.isBusy);
  t.false(onRecord.counter.isPinned, 'without a majority, the stored records are enough to resume');
  onRecord.increment(1, 5n);
  t.false(onRecord.counter.isPinned, 'later increments are recorded too');
  onRecord.counter.read({ request: 2, all: false, deadline: 50 });
  t.true(onRecord.counter.isPinned, 'a client is waiting');
});

test('the alarm is the earliest deadline of any role', (t) => {
  const harness = new CounterHarness();
  const { counter, world } = harness;
  t.is(counter.alarm, null);
  world.alive = new Set(['a']);
  counter.read({ request: 1, all: false, deadline: 50 });
  t.is(counter.alarm, 50);
  world.alive = new Set(['a', 'b', 'c']);
  harness.increment(2, 5n);
  t.is(counter.alarm, 20, 'the batch is due to be resent');
  const only = new CounterHarness();
  only.increment(1, 5n);
  t.is(only.counter.alarm, 20);
});

test('a read that waits for a batch which needs the time does not spin while the clock is not synchronized', (t) => {
  const alone = new SingleNode();
  const { counter, world } = alone;
  alone.apply({ ...add(1n), expiry: resetAfter(60_000) });
  world.alive = new Set();
  counter.increment(2, 5n);
  alone.settle();
  t.like(alone.replies.get(2), { type: 'recorded' });
  Object.assign(world, { alive: new Set(['a']), isSynchronized: false });
  counter.read({ request: 3, all: false, deadline: 100 });
  alone.settle();
  t.false(alone.replies.has(3));
  world.isSynchronized = true;
  counter.liveness();
  alone.settle();
  t.is(alone.replies.get(3)?.type, 'read');
  t.is(counter.effectiveVote?.state.total, 6n);
});
