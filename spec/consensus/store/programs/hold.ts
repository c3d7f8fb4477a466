/** Opens the store, prints its incarnation, and keeps it open until killed. */

import { openLmdbStore } from '../../../../src/consensus/store/lmdb-store.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';

const [directory = ''] = process.argv.slice(2);
const store = await openLmdbStore({ machine: COUNTER_MACHINE, directory, durability: 'disk' });
process.stdout.write(`${store.incarnation}\n`);
process.stdin.resume().on('end', () => store.close());
