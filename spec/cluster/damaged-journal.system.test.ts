/** A real node that is alone, and whose journal is damaged. */

import { cp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type NodeProcess, ProcessCluster, toleratePauses } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { fileWith, recordsIn } from '../app/cli/backups.ts';
import { mounting } from '../consensus/store/disk.ts';
import { mountedDisk } from '../consensus/store/loop-disk.ts';
import { needing } from '../needs.ts';

const ext4Test = needing(mounting('ext4'), test);

toleratePauses();

const POLICIES = `policies:
  api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 100/year } } }`;

/** The node has stopped, and its customer has spent 550 of 600 credits. */
async function alone(t: ExecutionContext) {
  const cluster = await ProcessCluster.start(1, ['--policies', await fileWith(t, POLICIES)]);
  t.teardown(() => cluster.dispose());
  const [node] = cluster.nodes as [NodeProcess];
  t.like(await quorate('credits', 'grant', 'api:acme', 'first', '600', '--node', node.node), { code: 0 });
  for (const amount of ['100', '300', '250']) await node.request('POST', '/counter/api:acme', amount);
  for (const _ of [1, 2]) await node.request('POST', '/counter/other', '1');
  await node.stop('SIGTERM');
  return { node, data: cluster.directory, home: cluster.home(node) };
}

test('an export saves the latest credits despite an outdated entry, and exits with 5', async (t) => {
  const { data, home } = await alone(t);
  const intact = await quorate('export', '--data', home);
  t.is(intact.code, 0, intact.errors);
  const file = join(home, 'journal-0');
  const bytes = await readFile(file);
  const first = bytes.indexOf('api:acme');
  await writeFile(file, Buffer.from(bytes).fill('A', first, first + 1));
  const left = await quorate('export', '--data', home);
  t.is(left.code, 5);
  t.deepEqual(await recordsIn(left.output), await recordsIn(intact.output));
  t.regex(left.errors, /^Damaged: .*journal-0: the journal is damaged.*The export is incomplete/s);
  const imported = await quorate('import', '--check', await fileWith(t, left.output));
  t.regex(imported.errors, /is from a damaged node/);

  const last = bytes.lastIndexOf('api:acme') + 'api:acme'.length;
  await writeFile(file, Buffer.from(bytes).fill('?', last + 4, last + 12));
  const saved = await quorate('export', '--data', home, '--output', join(data, 'left.ndjson'), '--json');
  t.is(saved.code, 5);
  t.like(JSON.parse(saved.output), { counters: 2, damaged: 1, stale: ['api:acme'] });
  const checked = await quorate('check', '1', '--data', data);
  for (const text of [saved.errors, checked.output])
    t.regex(text, /may be missing or stale.*\n {2}"api:acme"\n/);
});

ext4Test(
  'a node exits with 74 if the disk has lost what the page cache still has of its journal',
  async (t) => {
    const disk = await mountedDisk(t, 'ext4');
    const { node, home } = await alone(t);
    await cp(home, disk.directory, { recursive: true });
    await rm(home, { recursive: true });
    await symlink(disk.directory, home);
    // A start rewrites the journal's last page, so this makes the customer's entries precede that.
    await node.start();
    for (let at = 0; at < 40; at += 1) await node.request('POST', `/counter/${'x'.repeat(100)}${at}`, '1');
    await node.stop('SIGTERM');
    await disk.rot(join(disk.directory, 'journal-0'), 'api:acme');
    await node.start().catch(() => {});
    t.is(await node.exited(), 74);
    t.regex(node.log, /journal-0: the journal is damaged: entry \d+ on the disk is not what was written/);
    t.like(await quorate('export', '--data', home), { code: 5 });
  },
);
