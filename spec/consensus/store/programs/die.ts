/** Opens the store in a directory, and kills itself when the named phase of that has ended. */
import { openLmdbStore } from '../../../../src/consensus/store/lmdb-store.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';

const [directory = '', last] = process.argv.slice(2);
const store = await openLmdbStore({
  machine: COUNTER_MACHINE,
  directory,
  durability: 'disk',
  endPhase: (phase) => phase === last && process.kill(process.pid, 'SIGKILL'),
});
await store.close();
