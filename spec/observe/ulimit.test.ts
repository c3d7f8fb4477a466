import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { isAddressSpaceLimited } from '../../src/observe/ulimit.ts';
import { temporaryDirectory } from '../store/temporary.ts';

const OPEN = fileURLToPath(new URL('../store/programs/open.ts', import.meta.url));

(process.platform === 'linux' ? test : test.skip)(
  'a store opens even when ulimit -v limits the address space',
  async (t) => {
    t.false(isAddressSpaceLimited(), 'the test process itself is not limited');
    const directory = join(await temporaryDirectory(t), 'data');
    const script = 'ulimit -v 4000000 && exec "$@"';
    const command = ['-c', script, 'sh', process.execPath, OPEN, directory];
    const { stdout } = await promisify(execFile)('sh', command);
    t.like(JSON.parse(stdout), { outcome: 'read', counters: 0 });
  },
);
