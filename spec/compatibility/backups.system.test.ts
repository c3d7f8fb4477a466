/** Imports the backup that each release has taken of the features in scenario.ts. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { importCounters } from '../../src/app/cli/import.ts';
import { parsePolicies } from '../../src/counter/policy/file.ts';
import { backupOf, recordsIn } from '../app/cli/backups.ts';
import { serve } from '../protocols/http/harness.ts';
import { featuresOf, withFieldsOf } from './recording.ts';
import { FEATURES, POLICIES, reportAt, send } from './scenario.ts';

const RELEASES = join(import.meta.dirname, 'releases');
const fileOf = (release: string) => join(RELEASES, release, 'backup.ndjson');
const headerOf = (backup: string) => JSON.parse(backup.slice(0, backup.indexOf('\n')));
const versionOf = (backup: string): number => headerOf(backup).version;

/** Omits the token buckets, which refill until they are exported. */
async function contentsOf(backup: string) {
  return (await recordsIn(backup)).filter((record) => !('expiry' in record && record.expiry === 'bucket'));
}

/** The totals that these belong to are compared. */
const REPLACED_IN_2 = /^(retained|credits|assignment)$/;

// The import runs in this process, and prints its progress.
console.log = console.error = () => {};

for (const release of readdirSync(RELEASES)) {
  test(`a backup from ${release} restores every feature of that release`, async (t) => {
    const backup = readFileSync(fileOf(release), 'utf8');
    const { port, service } = await serve(t, { clock: { now: Date.parse(headerOf(backup).createdAt) } });
    service.policies = parsePolicies(POLICIES);
    const url = `http://127.0.0.1:${port}`;
    t.is(await importCounters(fileOf(release), { node: [`127.0.0.1:${port}`] }), 0);

    const [version, exported] = [versionOf(backup), await (await fetch(`${url}/export`)).text()];
    // Those of 1.x are converted.
    if (version > 4) t.deepEqual(await contentsOf(exported), await contentsOf(backup));
    for (const line of readFileSync(join(RELEASES, release, 'reports.ndjson'), 'utf8')
      .trim()
      .split('\n')) {
      const [path, expected] = JSON.parse(line, (field, row) => {
        if (version > 4) return row;
        // 1.x named a plan even for some periods that aren't billed, and the scenario bills no days.
        return REPLACED_IN_2.test(field) ? undefined : row?.unit === 'day' ? { ...row, plan: null } : row;
      });
      // Since 1.2, a shadow policy keeps its usage apart from the counter.
      if (release === '1.1.0' && path.includes('preview')) continue;
      // In 1.x, this customer's reset had also freed their overage.
      if (version <= 4 && path === '/counter/org%3Ateam/quota') continue;
      const report = await reportAt(url, path);
      t.deepEqual(withFieldsOf(expected, report), expected, path);
    }
    for (const { name, checks } of featuresOf(version))
      for (const [expected, ...request] of checks)
        t.regex(await send(url, request), expected, `${name}: ${request.join(' ')}`);

    // A digest from 1.x matches any request, which must then count nothing.
    t.regex(await send(url, ['POST /counter/orders', '9', 'order']), release < '2' ? /^200 4$/ : /^422 /);
    const other = '{"counters":[{"name":"user","amount":2},{"name":"other","amount":3}]}';
    t.regex(await send(url, ['POST /counters?all', other, 'both']), /^422 /);
    t.is(await send(url, ['GET /counter/other/consistent_value']), '200 0');
  });

  test(`the import of a backup from ${release} can be repeated at any later time`, async (t) => {
    const clock = { now: Date.parse(headerOf(readFileSync(fileOf(release), 'utf8')).createdAt) };
    const { port } = await serve(t, { clock });
    for (const seconds of [7, 1, 100, 4_000, 90_000, 3e6, 4e7]) {
      clock.now += 1_000 * seconds;
      t.is(await importCounters(fileOf(release), { node: [`127.0.0.1:${port}`] }), 0, `after ${seconds} s`);
    }
  });
}

test('every backup version since 1.0.0 has a stored backup, and features of its own', async (t) => {
  const latest = versionOf(await backupOf([]));
  const versions = Array.from({ length: latest - 1 }, (_, index) => index + 2);
  const stored = readdirSync(RELEASES).map((release) => versionOf(readFileSync(fileOf(release), 'utf8')));
  t.deepEqual([...new Set(stored)].sort(), versions);
  t.deepEqual([...new Set(FEATURES.map(({ since }) => since))], versions);
});
