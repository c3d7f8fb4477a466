/** Compares the interfaces with those of the releases in `releases` that have recorded them. See docs/reference/compatibility.md. */
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test from 'ava';
import { DOCUMENT } from '../../src/protocols/http/openapi/document.ts';
import { commandLineOf, documentedMetrics, nameBreaks } from './names.ts';
import { compact, type Document, expand, openApiBreaks } from './openapi.ts';
import { declarationsOf, parseDeclarations, typeBreaks } from './types.ts';

const ROOT = join(import.meta.dirname, '../..');
const RELEASES = join(import.meta.dirname, 'releases');

/** The deliberate changes since the latest release, under the words with which the changelog announces them. */
const EXCEPTIONS: Record<string, RegExp> = {};

const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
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
    const exceptions = release === version ? [] : Object.values(EXCEPTIONS);
    t.deepEqual(
      breaks.filter((one) => !exceptions.some((exception) => exception.test(one))),
      [],
    );
    t.deepEqual(
      exceptions.filter((exception) => !breaks.some((one) => exception.test(one))),
      [],
    );
  });
}

test('the changelog announces each exception, and its latest release has fixtures', (t) => {
  const changelog = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8');
  const [, latest = ''] = changelog.split('\n## ');
  const steps = latest.split('\n### ').find((one) => one.startsWith('Upgrade steps')) ?? '';
  for (const words of Object.keys(EXCEPTIONS)) t.true(steps.includes(words), words);
  t.true(
    releases.includes(version) || !changelog.includes(`\n## ${version} `),
    `run: npm run fixtures -- ${version}`,
  );
});
