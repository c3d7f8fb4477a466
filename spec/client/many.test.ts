/** `addMany` and `getMany`, beyond the shared scenarios. */
import test from 'ava';
import { MANY_AT_ONCE } from '../../clients/js/src/limits.ts';
import { NotCounted, Unknown } from '../../clients/js/src/quorate.ts';
import { counted, failed, scripted } from './scripted.ts';

test('one invalid counter fails the whole call before anything is sent', async (t) => {
  const { quorate, sent } = scripted(counted);
  const valid = { name: 'a', amount: 1 };
  for (const other of [
    { name: '', amount: 1 },
    { name: 'b' },
    { ...valid, amount: 0.5 },
    { ...valid, maximum: 1 },
    null,
  ])
    await t.throwsAsync(quorate.addMany([valid, other as never]), { code: 'invalid-argument' });
  for (const names of ['ab', ['a', ''], Array(2)])
    await t.throwsAsync(quorate.getMany(names as never), { code: 'invalid-argument' });
  t.deepEqual([await quorate.addMany([]), await quorate.getMany([]), sent], [[], [], []]);
});

test('in an outage, only the first group waits for its timeout', async (t) => {
  const { quorate, sent } = scripted(failed('ECONNREFUSED'), { timeout: 200 });
  const counters = Array.from({ length: MANY_AT_ONCE + 1 }, (_, at) => ({ name: `${at}`, amount: 1 }));
  const results = await quorate.addMany([...counters, { name: 'keyed', amount: 1, key: 'k' }]);
  t.true(results.at(-2) instanceof NotCounted);
  t.true(results.at(-1) instanceof Unknown);
  t.false(sent.some(({ url }) => url.endsWith('/keyed')));
});
