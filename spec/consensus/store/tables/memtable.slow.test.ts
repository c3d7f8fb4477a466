import test from 'ava';
import { Memtable } from '../../../../src/consensus/store/tables/memtable.ts';
import { ROWS_PER_RUN } from '../../../../src/consensus/store/tables/sorted-rows.ts';
import { SeededRandom } from '../../../../testbed/random.ts';
import { get, keysFrom, set, setNew } from './memtables.ts';

const byBytes = (a: string, b: string) => Buffer.compare(Buffer.from(a), Buffer.from(b));

test('keys come out in byte order, across runs and between reads', (t) => {
  // JavaScript's own order would swap the last two.
  const prefixes = ['a', 'abcd', '\u{ff5e}', '\u{1f600}'];
  const memtable = new Memtable();
  const added: string[] = [];
  const isRecent = (row: number) => row % 5_000 < 50;
  for (const count of [0, 1, 100, ROWS_PER_RUN, 5 * ROWS_PER_RUN + 7]) {
    for (let row = added.length; row < count; row += 1) {
      added.push(`${prefixes[row % prefixes.length]}${(row * 7_919) % 100_003}`);
      set(memtable, added[row] as string, 'x', isRecent(row) ? 1 : 0);
    }
    const expected = added.toSorted(byBytes);
    t.is(keysFrom(memtable, null).join(), expected.join());
    const middle = count >> 1;
    t.is(keysFrom(memtable, expected[middle] ?? '').join(), expected.slice(middle + 1).join());
    t.is(
      keysFrom(memtable, null, 1).join(),
      added
        .filter((_, row) => isRecent(row))
        .sort(byBytes)
        .join(),
    );
  }
});

test('a memtable and its views match a Map while rows move, are swept and return', (t) => {
  const random = new SeededRandom(1);
  const draw = (bound: number) => random.below(bound);
  const memtable = new Memtable();
  const model = new Map<string, string>();
  const check = (actual: Memtable, expected: Map<string, string>) => {
    const keys = [...expected.keys()].sort(byBytes);
    const middle = keys.length >> 1;
    t.is(keysFrom(actual, null).join(), keys.join());
    t.is(keysFrom(actual, keys[middle] ?? '').join(), keys.slice(middle + 1).join());
    t.true(keys.every((key) => get(actual, key) === expected.get(key)));
  };
  for (let round = 0; round < 12; round += 1) {
    const isPinned = round % 3 === 1;
    if (isPinned) memtable.pin();
    const [view, viewed] = [memtable.view(), new Map(model)];
    for (let step = 0; step < 8_000; step += 1) {
      const key = `${'k'.repeat(1 + draw(3) * 5)}${500 * round + draw(1_500)}`;
      const content = draw(2) === 0 ? '' : `${step}`.repeat(1 + draw(draw(20) === 0 ? 400 : 20));
      if ((get(memtable, key) ?? '') !== (model.get(key) ?? '')) t.fail(`${key} in round ${round}`);
      setNew(memtable, key, content);
      if (content === '') model.delete(key);
      else model.set(key, content);
    }
    check(memtable, model);
    if (!isPinned) continue;
    check(view, viewed);
    memtable.unpin();
  }
  t.is(memtable.size - memtable.voids, model.size);
});
