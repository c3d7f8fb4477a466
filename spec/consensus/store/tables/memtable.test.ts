import test from 'ava';
import { EncodedKey, Memtable } from '../../../../src/consensus/store/tables/memtable.ts';
import { ROWS_PER_RUN } from '../../../../src/consensus/store/tables/sorted-rows.ts';
import { SeededRandom } from '../../../../testbed/random.ts';

const byBytes = (a: string, b: string) => Buffer.compare(Buffer.from(a), Buffer.from(b));

function set(memtable: Memtable, key: string, content: string, position = 0): number {
  return memtable.set(EncodedKey.ofText(key), Buffer.from(content), 0, content.length, position);
}

function get(memtable: Memtable, key: string): string | null {
  const record = memtable.find(EncodedKey.ofText(key));
  return record === 0 ? null : memtable.read(record).characters(memtable.lengthOf(record), 'content');
}

function keysFrom(memtable: Memtable, after: string | null, since?: number): string[] {
  return [...memtable.from(after, since)].map((row) => memtable.keyOf(memtable.recordOf(row)));
}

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

test('keys that differ only in trailing zero bytes are distinct, although padding makes them look alike', (t) => {
  const memtable = new Memtable();
  const keys = ['a', 'a\0', 'a\0\0\0', 'a\0\0\0\0', 'a\0\0\0\x01'];
  for (const key of keys.toReversed()) set(memtable, key, `${key.length}`);
  t.deepEqual(keysFrom(memtable, null), keys);
  t.deepEqual(keysFrom(memtable, 'a\0'), keys.slice(2));
  t.deepEqual(
    keys.map((key) => get(memtable, key)),
    ['1', '2', '4', '5', '5'],
  );
  t.is(get(memtable, 'a\0\0'), null);
});

test('a record keeps its row and spares its neighbor when it grows, shrinks or is deleted', (t) => {
  const memtable = new Memtable();
  set(memtable, 'a', 'x');
  set(memtable, 'b', 'neighbor');
  for (const length of [4, 5, 0, 0, 200, 3, 100_000, 0]) {
    t.is(set(memtable, 'a', 'x'.repeat(length)), 0);
    t.is(get(memtable, 'a'), 'x'.repeat(length));
    t.deepEqual(
      [get(memtable, 'b'), memtable.size, memtable.tombstones],
      ['neighbor', 2, length === 0 ? 1 : 0],
    );
  }
});

test('a memtable that reuses the memory of another starts empty', (t) => {
  const discarded = new Memtable();
  set(discarded, 'abcd', 'old');
  const memtable = discarded.recycle();
  t.is(get(memtable, 'abcd'), null);
  set(memtable, 'a', 'new');
  t.deepEqual([get(memtable, 'a'), keysFrom(memtable, null)], ['new', ['a']]);
});

test('a view shares the records, but survives overwrites and recycling', (t) => {
  const memtable = new Memtable();
  set(memtable, 'b', 'old');
  memtable.pin();
  const view = memtable.view();
  t.is(view.bytes.buffer, memtable.bytes.buffer);
  set(memtable, 'b', 'new');
  set(memtable, 'a', 'new');
  set(memtable.recycle(), 'c', 'new');
  t.deepEqual([get(view, 'b'), get(view, 'a'), keysFrom(view, null)], ['old', null, ['b']]);
  memtable.unpin();
  t.is(memtable.recycle().bytes.buffer, memtable.bytes.buffer);
});

const NO_BYTES = Buffer.alloc(0);

/** Writes a key that no older generation has. Without content, that leaves a void row. */
function setNew(memtable: Memtable, key: string, content: string): void {
  memtable.set(EncodedKey.ofText(key), content ? Buffer.from(content) : NO_BYTES, 0, content.length, 0, true);
}

test('short-lived rows take the memory of those that are alive at a time', (t) => {
  const memtable = new Memtable();
  for (let row = 0; row < 50_000; row += 1) {
    setNew(memtable, `c${row}`, 'x'.repeat(100));
    if (row >= 1_000) setNew(memtable, `c${row - 1_000}`, '');
  }
  t.is(keysFrom(memtable, null).length, 1_000);
  t.true(memtable.usedBytes < 1_500 * 128, `${memtable.usedBytes} bytes`);
});

test('a record that is large only while its vote is open gives that space back', (t) => {
  const memtable = new Memtable();
  for (let row = 0; row < 1_000; row += 1)
    for (const length of [200, 100]) set(memtable, `c${row}`, 'x'.repeat(length));
  t.true(memtable.usedBytes < 1_010 * 128, `${memtable.usedBytes} bytes`);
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
