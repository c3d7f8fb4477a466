import test from 'ava';
import { EncodedKey, Memtable } from '../../src/store/memtable.ts';
import { ROWS_PER_RUN } from '../../src/store/sorted-rows.ts';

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
