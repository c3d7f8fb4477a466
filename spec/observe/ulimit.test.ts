import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { isAddressSpaceLimited } from '../../src/observe/ulimit.ts';
import { temporaryDirectory } from '../store/temporary.ts';

/** As in bin/quorate. */
const WASM_LIMIT = '--wasm-max-mem-pages=4096';
const WRITE = fileURLToPath(new URL('../store/programs/write.ts', import.meta.url));

(process.platform === 'linux' ? test : test.skip)(
  'a store opens and checkpoints even when ulimit -v limits the address space',
  async (t) => {
    t.false(isAddressSpaceLimited(), 'the test process itself is not limited');
    const directory = join(await temporaryDirectory(t), 'data');
    const script = 'ulimit -v 4000000 && exec "$@"';
    const command = ['-c', script, 'sh', process.execPath, WASM_LIMIT, WRITE, directory, 'process', '1', '4'];
    const { stdout } = await promisify(execFile)('sh', command);
    t.is(stdout, '1\n2\n3\n4\n');
  },
);
