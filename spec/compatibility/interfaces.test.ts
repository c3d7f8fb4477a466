/** Compares the interfaces with those of each release in `releases`. See docs/compatibility.md. */
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test from 'ava';
import { DOCUMENT } from '../../src/http/openapi/document.ts';
import { commandLineOf, documentedMetrics, nameBreaks } from './names.ts';
import { compact, type Document, expand, openApiBreaks } from './openapi.ts';
import { declarationsOf, parseDeclarations, typeBreaks } from './types.ts';

const ROOT = join(import.meta.dirname, '../..');
const RELEASES = join(import.meta.dirname, 'releases');

/** The deliberate changes since each release, under the words with which the changelog announces them. */
const EXCEPTIONS: Record<string, Record<string, string[]>> = {
  '1.1.0': {
    'The default timeouts': [
      'quorate start --commit-timeout lost: default 1s',
      'quorate start --read-timeout lost: default 5s',
    ],
    // The pattern also accepts the IDs of grants.
    'Backups have format 4': [
      'POST /import request.body.application/json.entries[].id has the pattern ^[ghks][A-Za-z0-9_-]{22}$ instead of ^[hks][A-Za-z0-9_-]{22}$',
    ],
  },
};

const current = {
  document: expand(compact(DOCUMENT as unknown as Document)),
  types: declarationsOf(ROOT),
  metrics: documentedMetrics(ROOT),
  commandLine: await commandLineOf(ROOT),
};

const releases = globSync('*/openapi.ndjson', { cwd: RELEASES }).map(dirname);

for (const release of releases) {
  test(`the HTTP API, the types, the metrics and the command line of ${release} still work`, (t) => {
    const read = (name: string) => readFileSync(join(RELEASES, release, name), 'utf8');
    const breaks = [
      ...openApiBreaks(expand(read('openapi.ndjson')), current.document),
      ...typeBreaks(parseDeclarations(read('types.txt')), current.types),
      ...nameBreaks(JSON.parse(read('metrics.json')), current.metrics),
      ...nameBreaks(JSON.parse(read('command-line.json')), current.commandLine),
    ];
    const exceptions = Object.values(EXCEPTIONS[release] ?? {}).flat();
    t.deepEqual(breaks.sort(), exceptions.sort());
  });
}

test('the changelog announces each exception as a change to documented behavior', (t) => {
  const changelog = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8');
  for (const [release, exceptions] of Object.entries(EXCEPTIONS)) {
    t.true(releases.includes(release), release);
    const [since = ''] = changelog.split(`\n## ${release} `);
    const changes = since.split('\n### ').filter((one) => one.startsWith('Changes to documented behavior'));
    for (const words of Object.keys(exceptions)) t.true(changes.join().includes(words), words);
  }
});

test('the current release has fixtures', (t) => {
  const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
  t.true(releases.includes(version), `run: npm run fixtures -- ${version}`);
});
