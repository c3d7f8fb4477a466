/**
 * `node spec/protocols/resp/valkey-suite.ts FOLDER` runs Valkey's increment and protocol tests against three nodes. FOLDER is a
 * checkout of https://github.com/valkey-io/valkey. Requires tclsh 8.5 or newer.
 */
import { spawnSync } from 'node:child_process';
import { cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { createDirectory } from '../../consensus/store/temporary.ts';
import { RedisCluster } from './nodes.ts';

const UNITS = ['unit/type/incr', 'unit/protocol', 'unit/quit'];
const LEFT_OUT = fileURLToPath(new URL('valkey-suite.left-out.txt', import.meta.url));

const [folder, ...more] = process.argv.slice(2);
if (folder === undefined) {
  console.error('usage: node spec/protocols/resp/valkey-suite.ts FOLDER');
  process.exit(64);
}

const copy = await createDirectory();
const cluster = await RedisCluster.start();
try {
  await cp(join(folder, 'tests'), join(copy, 'tests'), { recursive: true });
  // The runner requires this file to exist, although it starts no server.
  await mkdir(join(copy, 'src'));
  await writeFile(join(copy, 'src/valkey-server'), '', { mode: 0o755 });
  const helper = join(copy, 'tests/support/server.tcl');
  const removal = 'foreach key [lindex [r scan 0 count 1000] 1] { r del $key }';
  const flushing = /^ *r flushall\n *r function flush$/m;
  // A replacer function, because `$` is special in a replacement string.
  await writeFile(
    helper,
    (await readFile(helper, 'utf8')).replace(flushing, () => removal),
  );
  const port = cluster.nodes[0]?.redisPort;
  const units = UNITS.flatMap((unit) => ['--single', unit]);
  const where = ['--host', '127.0.0.1', '--port', String(port), '--singledb'];
  const options = ['--durable', '--skipfile', LEFT_OUT, ...more];
  const { status } = spawnSync('tclsh', ['tests/test_helper.tcl', ...where, ...units, ...options], {
    cwd: copy,
    stdio: 'inherit',
  });
  process.exitCode = status ?? 1;
} finally {
  await cluster.dispose();
  await rm(copy, { recursive: true, force: true });
}
