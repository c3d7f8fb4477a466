/** Leaves a closed store's data file as Quorate 1.0 would: with free pages all over it, listed by lmdb-js 3.5.6. */
import { open } from 'lmdb-3';

const [file, count] = process.argv.slice(2) as [string, string];
const root = open(file, { overlappingSync: false, noSync: true, ...{ maxFreeSpaceToRetain: 0 } });
const table = root.openDB<Buffer, number>('other', { encoding: 'binary' });
const keys = [...Array(Number(count)).keys()];

root.transactionSync(() => {
  for (const key of keys) table.putSync(key, Buffer.alloc(1_000 * (1 + (key % 11)), key));
});
for (const remainder of [1, 2, 3]) {
  root.transactionSync(() => {
    for (const key of keys) if (key % 4 === remainder) table.removeSync(key);
  });
}
await root.close();
