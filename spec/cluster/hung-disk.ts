/** Preloaded into a node, it keeps the data directory from being created until the process gets SIGCONT. */
import { once } from 'node:events';
import fs from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';

const { mkdir } = fs;
Object.assign(fs, {
  async mkdir(...args: Parameters<typeof mkdir>) {
    // A real disk operation keeps the process alive too.
    const busy = setInterval(() => {}, 60_000);
    await once(process, 'SIGCONT');
    clearInterval(busy);
    Object.assign(fs, { mkdir });
    syncBuiltinESMExports();
    return mkdir(...args);
  },
});
syncBuiltinESMExports();
