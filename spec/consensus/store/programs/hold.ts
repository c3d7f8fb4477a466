/** Opens the store, prints its incarnation, and keeps it open until killed. */
import { openTestStore } from '../test-store.ts';

const [directory = ''] = process.argv.slice(2);
const store = await openTestStore({ directory, durability: 'disk' });
process.stdout.write(`${store.incarnation}\n`);
process.stdin.resume().on('end', () => store.close());
