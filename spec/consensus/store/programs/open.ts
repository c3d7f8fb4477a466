/** Checks and opens each directory, reads all its records, and prints the result as one line of JSON. */

import { explain } from '../../../../src/base/observe/explain.ts';
import { checkStore } from '../../../../src/consensus/store/repair/offline.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { openTestStore } from '../test-store.ts';

async function report(directory: string): Promise<object> {
  const damages = await checkStore(COUNTER_MACHINE, directory).then(
    (checked) => checked.damages.map(explain),
    () => [],
  );
  return { ...(await opened(directory)), damages };
}

async function opened(directory: string): Promise<object> {
  try {
    const store = await openTestStore({ directory, durability: 'disk' });
    try {
      const names = store.names(null, Infinity);
      const totals = names.map((name) => store.load(name)?.register.chosen?.state.total ?? 0n);
      const sum = totals.reduce((a, b) => a + b, 0n);
      return {
        outcome: 'read',
        counters: names.length,
        sum: String(sum % 1_000_000n),
        identity: store.identity,
      };
    } finally {
      await store.close();
    }
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    return { outcome: 'rejected', name: error.name, message: explain(error) };
  }
}

for (const directory of process.argv.slice(2)) {
  process.stdout.write(`${JSON.stringify(await report(directory))}\n`);
}
