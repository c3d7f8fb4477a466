/** Ack numbers, and the batch records that they let a state drop (docs/internals/protocol.md, "Ack numbers"). */

import test from 'ava';
import fc from 'fast-check';
import { compareNumbers } from '../../../src/consensus/paxos/message.ts';
import { type Acks, ackOf, mergeAcks, NO_ACKS } from '../../../src/consensus/register/acks.ts';
import { closedFor, currentOf } from '../../../src/consensus/register/closed-time.ts';
import { stateIn } from '../../../src/counter/machine.ts';
import { GET } from '../../../src/counter/ops/get.ts';
import { apply, compacted, lastAppliedBatch, zero } from '../../../src/counter/state/state.ts';
import { at, opsBatch, sumBatch } from '../../counter/batches.ts';
import { add } from '../../counter/operations.ts';
import { counting } from '../../counter/words.ts';
import { worldOf } from '../paxos/context.ts';
import { id } from '../paxos/notes.ts';
import { holds } from '../paxos/properties.ts';
import { SingleNode } from './counter-harness.ts';
import { number } from './sum-batcher-driver.ts';

const someAcks: fc.Arbitrary<Acks> = fc.record({
  origins: fc.uniqueArray(
    fc.record({
      origin: fc.constantFrom('a', 'b', 'c'),
      number: fc.record({ incarnation: fc.nat(2), sequence: fc.nat(3) }),
    }),
    { selector: ({ origin }) => origin },
  ),
  horizon: fc.nat(3),
  closed: fc.array(fc.record({ era: fc.nat(3), time: fc.nat(5) })),
  floor: fc.option(
    fc.nat(3).map((slot) => id(`t1.a/${slot}`)),
    { nil: null },
  ),
});

test('merging keeps the highest ack number of every origin, and the highest horizon, entry floor and closed times', (t) => {
  holds(
    fc.property(fc.array(someAcks), (all) => {
      const merged = all.reduce(mergeAcks, NO_ACKS);
      t.is(merged.horizon, Math.max(0, ...all.map(({ horizon }) => horizon)));
      t.is(merged.floor?.slot ?? -1, Math.max(-1, ...all.map(({ floor }) => floor?.slot ?? -1)));
      const closed = all.flatMap((acks) => acks.closed);
      t.is(currentOf(merged.closed).era, Math.max(0, ...closed.map(({ era }) => era)));
      for (const since of [0, 1, 2, 3]) {
        const times = closed.filter(({ era }) => era >= since).map(({ time }) => time);
        t.is(closedFor(merged.closed, since), Math.max(0, ...times));
      }
      t.is(new Set(merged.closed.map(({ time }) => time)).size, merged.closed.length, 'no era is redundant');
      for (const origin of ['a', 'b', 'c']) {
        const numbers = all.flatMap((acks) => ackOf(acks, origin) ?? []).sort(compareNumbers);
        t.deepEqual(ackOf(merged, origin), numbers.at(-1) ?? null);
      }
      for (const acks of all) t.is(mergeAcks(merged, acks), merged, 'old news changes nothing');
    }),
  );
});

/** The records of a's batches 1.1 and 1.2, and of b's batches 1.1 and 1.3. */
const state = [
  sumBatch('a', 1, 5n),
  opsBatch('a', 2, add(1n)),
  opsBatch('b', 1, add(1n)),
  sumBatch('b', 3, 2n),
].reduce((before, batch) => apply(before, batch, at(0)), zero);

test("compaction drops exactly the batch records below their origin's ack number", (t) => {
  const world = worldOf('a', 'a', 'b');
  t.is(compacted(state, world), state);
  world.ackNumbers.set('a', number('1.2')).set('b', number('1.3'));
  const after = compacted(state, world);
  t.is(counting.state(after), '9 {b#1.3}');
  t.deepEqual(after.batches, [lastAppliedBatch(state, 'a')]);
  t.is(compacted(after, world), after);
});

test('compaction drops the records of both the sums and the operations of a node that is gone', (t) => {
  const world = worldOf('b', 'b');
  world.gone = ['a'];
  const after = compacted(state, world);
  t.is(counting.state(after), '9 {b#1.3}');
  t.deepEqual(after.batches, [lastAppliedBatch(state, 'b')]);
});

test('a proposer omits acknowledged records from its vote, and ignores those batches if they arrive again', (t) => {
  const alone = new SingleNode();
  const { counter, world } = alone;
  world.leavers = ['b'];
  const submit = (origin: string, sequence: number, amount: bigint) => {
    counter.receive(origin, { type: 'submit', leader: null, command: sumBatch(origin, sequence, amount) });
    alone.settle();
    return counting.state(stateIn(counter.effectiveVote));
  };
  t.is(submit('b', 1, 5n), '5 {b#1.1}');
  world.ackNumbers.set('b', number('1.2'));
  t.is(submit('a', 1, 2n), '7 {a#1.1}');
  t.is(submit('b', 1, 5n), '7 {a#1.1}');
});

test('a counter that received +5 and −5 still exists once its batch records are gone', (t) => {
  const alone = new SingleNode();
  for (const amount of [5n, -5n]) {
    alone.counter.increment(alone.replies.size + 1, amount);
    alone.settle();
  }
  alone.world.ackNumbers.set('a', number('1.3'));
  t.like(compacted(stateIn(alone.counter.effectiveVote), alone.world), {
    total: 0n,
    exists: true,
    origins: zero.origins,
  });
  t.like(alone.apply(GET), { result: { value: { total: 0n, exists: true } } });
});
