import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { Redis } from 'ioredis';
import { isAddressSpaceLimited } from '../../../src/base/runtime/ulimit.ts';
import { eventually, freePorts } from '../../../testbed/cluster/processes.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { LINUX, needing } from '../../needs.ts';
import { STOPPED_THREAD_CLOCKS } from '../../protocols/resp/scripts/stopped-clocks.ts';

/** As in bin/quorate. */
const WASM_LIMIT = '--wasm-max-mem-pages=2048';
const LAUNCHER = fileURLToPath(new URL('../../../bin/quorate', import.meta.url));
const WRITE = fileURLToPath(new URL('../../consensus/store/programs/write.ts', import.meta.url));

needing(LINUX, test)(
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

// Node.js adapts to a lower limit by itself. This one fits one WebAssembly instance, but not two.
needing(LINUX, test)('a node runs scripts under ulimit -v of 16 GiB, and names the limit', async (t) => {
  const [http, resp] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const script = `ulimit -v 16777216 && exec "$0" start 1 --data "$1" --listen ${http} --redis ${resp}`;
  const env = { ...process.env, NODE_OPTIONS: STOPPED_THREAD_CLOCKS };
  const node = spawn('sh', ['-c', script, LAUNCHER, await temporaryDirectory(t)], { env });
  t.teardown(() => node.kill('SIGKILL'));
  const [line] = await once(node.stderr, 'data');
  await eventually('the node is ready', async () => {
    const body = JSON.stringify({ actors: [http] });
    const response = await fetch(`http://${http}/config`, { method: 'POST', body }).catch(() => null);
    return response?.ok && (await fetch(`http://${http}/readyz`)).ok ? true : null;
  });
  const redis = new Redis(`redis://${resp}`);
  t.teardown(() => redis.disconnect());
  t.is(await redis.eval('return 1', 0), 1);
  t.is(
    await redis.eval('local s = "x" for _ = 1, 23 do s = s .. s end return #s', 0),
    2 ** 23,
    'on the slow thread',
  );
  t.regex(String(line), /ulimit -v is 16777216 KiB/);
});
