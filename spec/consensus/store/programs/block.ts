/** Holds LMDB's write lock until stdin closes, which looks like a disk that hangs in a transaction. */
import { readSync, writeSync } from 'node:fs';
import { open } from 'lmdb';

const [file = ''] = process.argv.slice(2);
const root = open(file, { overlappingSync: false });
root.transactionSync(() => {
  writeSync(1, 'blocked\n');
  readSync(0, Buffer.alloc(1));
});
await root.close();
