import test from 'ava';
import { Memtable } from '../../../../src/consensus/store/tables/memtable.ts';
import { get, keysFrom, set, setNew } from './memtables.ts';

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
