import { join } from 'node:path';
import test from 'ava';
import { openDatabase } from '../../../../src/consensus/store/lmdb/database.ts';
import { encodeRecord } from '../../../../src/consensus/store/lmdb/lmdb-format.ts';
import { SeededRandom } from '../../../../testbed/random.ts';
import { sized } from '../../../extent.ts';
import { temporaryDirectory } from '../temporary.ts';

// The cursors of a write stay open while the pages under them split, shrink and merge.
test('writes of any density, size and order raise no false alarm, and leave the right records', async (t) => {
  const { root, registers } = openDatabase(join(await temporaryDirectory(t), 'data.mdb'), 'process');
  t.teardown(() => root.close());
  const random = new SeededRandom(1);
  const pick = <T>(...values: T[]) => values[random.below(values.length)] as T;
  const expected = new Map<string, number>();
  for (let round = 0; round < sized(60, 600); round += 1) {
    const [stride, deletes, longest] = [pick(1, 3, 20, 200), pick(0, 0, 10, 90), pick(30, 300, 5_000)];
    const keys: string[] = [];
    for (let at = random.below(5_000); at < 9_000 && keys.length < 500; at += 1 + random.below(stride))
      keys.push(`counter:${1_000 + at}`);
    if (round % 10 === 9) keys.reverse();
    root.transactionSync(() => {
      registers.stored.write((put) => {
        for (const key of keys) {
          const length = random.below(100) < deletes ? 0 : 1 + random.below(longest);
          put(key, length === 0 ? null : encodeRecord(registers, key, Buffer.alloc(length), 0, length));
          if (length === 0) expected.delete(key);
          else expected.set(key, length);
        }
      });
    });
  }
  const found = Array.from(registers.stored.after(null), ({ key, content }) => `${key} ${content.length}`);
  t.deepEqual(found, Array.from(expected, ([key, length]) => `${key} ${length}`).sort());
});
