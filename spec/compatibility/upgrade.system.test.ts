/** Follows docs/operate/upgrade.md on three real nodes, from the backup and the report that 1.2.0 has left. */
import { execFile } from 'node:child_process';
import { copyFile, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { NodeProcess, ProcessCluster, toleratePauses } from '../../testbed/cluster/processes.ts';
import { createDirectory } from '../consensus/store/temporary.ts';
import { blocksOf } from '../markdown.ts';
import { FEBRUARY, POLICIES } from './scenario.ts';

const ROOT = join(import.meta.dirname, '../..');
const RELEASE = join(import.meta.dirname, 'releases/1.2.0');
const COLUMNS = 'name,plan,unit,zone,start,end,used,included,credited,over'.split(',');

const cwd = await createDirectory();
const [clock, policies] = [join(cwd, 'clock'), join(cwd, 'policies.yaml')];
await writeFile(clock, FEBRUARY);
await writeFile(policies, POLICIES);
process.env.CLOCK_FILE = clock;
toleratePauses();
NodeProcess.nodeFlags = [...NodeProcess.nodeFlags, '--import', join(ROOT, 'examples/saas/clock.mjs')];
const cluster = await ProcessCluster.spawn(3, () => ['--policies', policies]);
test.after.always(() => Promise.all([cluster.dispose(), rm(cwd, { recursive: true })]));

/** What step 1 writes. */
async function oldReport(prefix: string): Promise<string> {
  const reports = (await readFile(join(RELEASE, 'reports.ndjson'), 'utf8')).split('\n', 2);
  return reports
    .flatMap((line): Record<string, string>[] => JSON.parse(line)[1])
    .filter(({ name, unit }) => name?.startsWith(prefix) && unit === 'month')
    .map((row) => `${COLUMNS.map((column) => row[column])}\n`)
    .join('');
}

test('the restored cluster reports the same usage', async (t) => {
  const steps = blocksOf(await readFile(join(ROOT, 'docs/operate/upgrade.md'), 'utf8'), 'sh');
  const script = steps
    .join('')
    .replaceAll(/^(?:quorate export|report >) .*/gm, '')
    .replace('$(date -u +%F)', FEBRUARY.slice(0, 10))
    .replaceAll(/10\.0\.0\.(\d)/g, (_, number) => `${cluster.nodes[number - 1]?.node}`)
    .replace('api:', 'org:');
  const before = await oldReport('org:');
  t.true(before.split('\n').length > 4);
  await writeFile(join(cwd, 'before.txt'), before);
  await copyFile(join(RELEASE, 'backup.ndjson'), join(cwd, 'counters.ndjson'));
  await t.notThrowsAsync(promisify(execFile)('sh', ['-ec', `PATH="${ROOT}/bin:$PATH"\n${script}`], { cwd }));
});

test('replacing a billing day with an instant renews the allowance once', async (t) => {
  const quorate = new Quorate({ nodes: cluster.nodes.map(({ url }) => url), timeout: 60_000 });
  const remainingAfter = async (anchor?: number | Date) => {
    await quorate.setPlan('api:moved', { plan: 'pro', anchor });
    return (await quorate.add('api:moved', 30)).remaining;
  };
  const instant = new Date('2029-03-15T18:30:00Z');
  const remaining = [];
  for (const anchor of [15, undefined, instant, instant]) remaining.push(await remainingAfter(anchor));
  t.deepEqual(remaining, [70n, 40n, 70n, 40n]);
});
