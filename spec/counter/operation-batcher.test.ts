import test from 'ava';
import { Counter, type CounterEffect, type CounterReply } from '../../src/counter/counter.ts';
import type { CounterTypes } from '../../src/counter/state.ts';
import { KEY_RETENTION_MS, KEYS_PER_BATCH } from '../../src/limits.ts';
import type { Register } from '../../src/paxos/message.ts';
import { worldOf } from '../paxos/notes.ts';
import { add } from './operations.ts';
import { keyIdAt } from './uuids.ts';

/** A counter on a single-node cluster. */
class SingleNode {
  readonly world = Object.assign(worldOf('a', 'a'), {
    minority: 'accept' as const,
    commitTimeout: 100,
    time: 1_000_000,
  });
  readonly counter: Counter;
  readonly replies = new Map<number, CounterReply>();
  submitted = 0;

  constructor() {
    const register: Register<CounterTypes> = { promise: null, vote: null, chosen: null };
    this.counter = new Counter(this.world, register, null, () => ({
      register: this.counter.register,
      pending: null,
    }));
  }

  /** Submits requests with new keys in one turn, and delivers all resulting messages. */
  ask(from: number, to: number): void {
    for (let request = from; request < to; request += 1) {
      const key = { id: keyIdAt(this.world.time, request), number: 1 };
      this.counter.step({ type: 'operation', request, operation: { ...add(1n), key } });
    }
    const effects: CounterEffect[] = this.counter.step({ type: 'turn' });
    for (const effect of effects) {
      if (effect.type === 'reply') this.replies.set(effect.request, effect.reply);
      if (effect.type !== 'send') continue;
      if (effect.message.type === 'submit') this.submitted += 1;
      effects.push(...this.counter.step({ type: 'message', from: 'a', message: effect.message }));
    }
  }

  /** The number of replies that were `applied`, or had this key error. */
  count(kind: string): number {
    return [...this.replies.values()].filter(
      (one) => (one.type === 'key error' ? one.error : one.type) === kind,
    ).length;
  }
}

test('keys that overflow the key table get an error immediately and leave no work behind', (t) => {
  const alone = new SingleNode();
  alone.ask(0, 1_000);
  t.is(alone.replies.size, 1_000);
  const counted = alone.count('applied');
  t.true(counted > 400 && counted < 480, `${counted}`);
  t.is(alone.count('table full'), 1_000 - counted);
  t.is(alone.submitted, Math.ceil(1_000 / KEYS_PER_BATCH), 'each batch is full, and is sent once');
  t.false(alone.counter.isBusy);
  alone.world.time += 2 * KEY_RETENTION_MS;
  alone.ask(1_000, 1_010);
  t.is(alone.count('applied'), counted + 10);
});

test('retries that arrive while the original is queued or in flight all get its result', (t) => {
  const { counter } = new SingleNode();
  const key = { id: keyIdAt(1_000_000, 1), number: 1 };
  const effects = [[1, 2], [3]].flatMap((requests) => {
    for (const request of requests)
      counter.step({ type: 'operation', request, operation: { ...add(1n), key } });
    return counter.step({ type: 'turn' });
  });
  t.is(effects.length, 1);
  for (const effect of effects) {
    if (effect.type === 'send')
      effects.push(...counter.step({ type: 'message', from: 'a', message: effect.message }));
  }
  t.deepEqual(
    effects.flatMap((effect) =>
      effect.type === 'reply' && effect.reply.type === 'applied'
        ? [[effect.request, effect.reply.result.value.total]]
        : [],
    ),
    [
      [1, 1n],
      [2, 1n],
      [3, 1n],
    ],
  );
});
