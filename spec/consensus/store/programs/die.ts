/** Opens the store in a directory, and kills itself when the named phase of that has ended. */
import { openTestStore } from '../test-store.ts';

const [directory = '', last] = process.argv.slice(2);
const store = await openTestStore({
  directory,
  durability: 'disk',
  endPhase: (phase) => phase === last && process.kill(process.pid, 'SIGKILL'),
});
await store.close();
