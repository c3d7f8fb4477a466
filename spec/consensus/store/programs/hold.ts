/** Opens the store, prints its incarnation, and keeps it open until killed. */
import { openLmdbStore } from '../../../../src/consensus/store/lmdb-store.ts';

const [directory = ''] = process.argv.slice(2);
const store = await openLmdbStore({ directory, durability: 'disk' });
process.stdout.write(`${store.incarnation}\n`);
process.stdin.resume().on('end', () => store.close());
