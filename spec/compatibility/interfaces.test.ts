/** Compares the interfaces with those of each release of this major version in `releases`. See docs/compatibility.md. */
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test from 'ava';
import { DOCUMENT } from '../../src/protocols/http/openapi/document.ts';
import { commandLineOf, documentedMetrics, nameBreaks } from './names.ts';
import { compact, type Document, expand, openApiBreaks } from './openapi.ts';
import { declarationsOf, parseDeclarations, typeBreaks } from './types.ts';

const ROOT = join(import.meta.dirname, '../..');
const RELEASES = join(import.meta.dirname, 'releases');

/** The deliberate changes since each release, under the words with which the changelog announces them. */
const EXCEPTIONS: Record<string, Record<string, string[]>> = {};

const releases = globSync('*/openapi.ndjson', { cwd: RELEASES }).map(dirname);

for (const release of releases) {
  test(`the HTTP API, the types, the metrics and the command line of ${release} still work`, async (t) => {
    const read = (name: string) => readFileSync(join(RELEASES, release, name), 'utf8');
    const breaks = [
      ...openApiBreaks(expand(read('openapi.ndjson')), expand(compact(DOCUMENT as unknown as Document))),
      ...typeBreaks(parseDeclarations(read('types.txt')), declarationsOf(ROOT)),
      ...nameBreaks(JSON.parse(read('metrics.json')), documentedMetrics(ROOT)),
      ...nameBreaks(JSON.parse(read('command-line.json')), await commandLineOf(ROOT)),
    ];
    const exceptions = Object.values(EXCEPTIONS[release] ?? {}).flat();
    t.deepEqual(breaks.sort(), exceptions.sort());
  });
}

test('the changelog announces each exception, and its latest release has fixtures', (t) => {
  const changelog = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8');
  for (const [release, exceptions] of Object.entries(EXCEPTIONS)) {
    t.true(releases.includes(release), release);
    const [since = ''] = changelog.split(`\n## ${release} `);
    const changes = since.split('\n### ').filter((one) => one.startsWith('Changes to documented behavior'));
    for (const words of Object.keys(exceptions)) t.true(changes.join().includes(words), words);
  }
  const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
  t.true(
    releases.includes(version) || !changelog.includes(`\n## ${version} `),
    `run: npm run fixtures -- ${version}`,
  );
});
