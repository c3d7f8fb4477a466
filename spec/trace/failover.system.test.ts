import { readdir } from 'node:fs/promises';
import test from 'ava';
import { eventually } from '../../testbed/cluster/processes.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { npm } from '../npm.ts';

test('without arguments, `npm run trace` checks a failover of real nodes, and cleans up', async (t) => {
  const temporaries = await temporaryDirectory(t);
  const running = npm(t, ['run', 'trace'], temporaries);
  await eventually('the command has ended', async () => running.ended || null, 240_000);
  t.is(running.child.exitCode, 0);
  t.regex(
    running.output,
    /Killing the leader.*Passed: .* from 3 nodes.* 1 crash\b.* [1-9]\d+ client requests/s,
  );
  const left = await readdir(temporaries);
  t.deepEqual(
    left.filter((name) => name.startsWith('quorate-')),
    [],
  );
});
