import test from 'ava';
import { Counter, type CounterEffect, type CounterReply } from '../../src/counter/counter.ts';
import type { CounterShape } from '../../src/counter/machine.ts';
import { KEY_RETENTION_MS, MAX_KEYS_IN_FLIGHT } from '../../src/limits.ts';
import type { Register } from '../../src/paxos/message.ts';
import { worldOf } from '../paxos/notes.ts';
import { keyBorn } from './born.ts';
import { add } from './operations.ts';

/** A counter at the only node of a cluster. */
class Alone {
  readonly world = { ...worldOf('a', 'a'), minority: 'accept' as const, commitTimeout: 100, time: 1_000_000 };
  readonly counter: Counter;
  readonly replies = new Map<number, CounterReply>();
  submitted = 0;

  constructor() {
    const register: Register<CounterShape> = { promise: null, vote: null, chosen: null };
    this.counter = new Counter(this.world, register, null, () => ({
      register: this.counter.register,
      pending: null,
    }));
  }

  /** Takes requests with new keys in one turn, and delivers all messages. */
  ask(from: number, to: number): void {
    for (let request = from; request < to; request += 1) {
      const key = { id: keyBorn(this.world.time, request), number: 1 };
      this.counter.step({ type: 'step', request, key, step: add(1n) });
    }
    const effects: CounterEffect[] = this.counter.step({ type: 'turn' });
    for (const effect of effects) {
      if (effect.type === 'reply') this.replies.set(effect.request, effect.reply);
      if (effect.type !== 'send') continue;
      if (effect.message.type === 'submit') this.submitted += 1;
      effects.push(...this.counter.step({ type: 'message', from: 'a', message: effect.message }));
    }
  }

  /** How many were told that. */
  told(verdict: string): number {
    return [...this.replies.values()].filter((one) => one.type === 'keyed' && one.verdict.type === verdict)
      .length;
  }
}

test('new keys beyond what a counter can remember are answered at once, and leave no work behind', (t) => {
  const alone = new Alone();
  alone.ask(0, 1_000);
  t.is(alone.replies.size, 1_000);
  const counted = alone.told('answered');
  t.true(counted > 400 && counted < 480, `${counted}`);
  t.is(alone.told('no room'), 1_000 - counted);
  t.is(alone.submitted, 1_000, 'each is sent once');
  t.false(alone.counter.isBusy);
  alone.world.time += 2 * KEY_RETENTION_MS;
  alone.ask(1_000, 1_010);
  t.is(alone.told('answered'), counted + 10);
});

test('a node has some requests with keys under way for a counter, and the others wait for those', (t) => {
  const { counter } = new Alone();
  for (let request = 0; request < 1_000; request += 1)
    counter.step({
      type: 'step',
      request,
      key: { id: keyBorn(1_000_000, request), number: 1 },
      step: add(1n),
    });
  const sent = counter.step({ type: 'turn' }).filter(({ type }) => type === 'send');
  t.is(sent.length, MAX_KEYS_IN_FLIGHT);
});

test('repeats of a step are sent once, whether it waits or is under way, and each is answered', (t) => {
  const { counter } = new Alone();
  const key = { id: keyBorn(1_000_000, 1), number: 1 };
  const effects = [[1, 2], [3]].flatMap((requests) => {
    for (const request of requests) counter.step({ type: 'step', request, key, step: add(1n) });
    return counter.step({ type: 'turn' });
  });
  t.is(effects.length, 1);
  for (const effect of effects) {
    if (effect.type === 'send')
      effects.push(...counter.step({ type: 'message', from: 'a', message: effect.message }));
  }
  t.deepEqual(
    effects.flatMap((effect) => (effect.type === 'reply' ? effect.request : [])),
    [1, 2, 3],
  );
});
