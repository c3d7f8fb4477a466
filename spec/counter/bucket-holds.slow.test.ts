import test from 'ava';
import * as fc from 'fast-check';
import { limits, setUp } from './bucket.ts';
import { add, commit, hold, voidHold } from './operations.ts';

test('no interval counts more than the burst and its refill, if holds are dated by their placement', async (t) => {
  const step = fc.record({
    type: fc.constantFrom('add', 'hold', 'hold', 'commit', 'void'),
    amount: fc.constantFrom(10n, 20n, 50n, 100n),
    pause: fc.constantFrom(0, 0, 0, 100, 400),
    ttl: fc.constantFrom(1_000, 60_000),
    pick: fc.nat(2),
  });
  const property = fc.property(fc.array(step, { minLength: 40 }), (steps) => {
    const { send } = setUp();
    const counted: { time: number; amount: bigint }[] = [];
    const open: { id: string; time: number; amount: bigint }[] = [];
    let time = 0;
    for (const [id, { type, amount, pause, ttl, pick }] of Object.entries(steps)) {
      time += pause;
      if (type === 'add' && send(time, { ...add(amount), limits })) counted.push({ time, amount });
      if (type === 'hold' && send(time, hold(id, amount, { limits, ttl }))) open.push({ id, time, amount });
      for (const one of type === 'commit' || type === 'void' ? open.splice(pick, 1) : []) {
        const used = type === 'void' ? 0n : (one.amount * amount) / 100n;
        send(time, type === 'void' ? voidHold(one.id) : commit(one.id, used));
        counted.push({ time: one.time, amount: used });
      }
    }
    const all = [...counted, ...open].sort((a, b) => a.time - b.time);
    return all.every((first, from) => {
      let sum = 0n;
      return all.slice(from).every((last) => {
        sum += last.amount;
        return sum <= 100 + (last.time - first.time) / 10;
      });
    });
  });
  await t.notThrowsAsync(fc.assert(property));
});
