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
const EXCEPTIONS: Record<string, RegExp> = {
  'A node without `--tokens` listens on': /^quorate start --listen lost: default/,
  '`--minority reject` is the default': /^quorate start --minority lost: default/,
  'Rename `QUORATE_NODE` to `QUORATE_NODES`': /--node lost: variable QUORATE_NODE$/,
  'The cluster version is gone': /(clusterVersion|quorate_cluster_version_info) was removed$/,
  'Remove `unavailable=allow`': /^GET \/gateway\/\{name\} 200.body.application\/json.outcome was removed$/,
  'The options of 1.x are unknown': /^quorate [a-z ]+ --(history|plan|replace|unset|retain) was removed$/,
};

/** Limits that the nodes of 2.1.0 enforced, although their document left them out. No request that worked is affected. */
const CORRECTIONS = [
  /^POST \/import request.body.application\/json rejects other fields$/,
  /^POST \/import request.body.application\/json.horizon has the exclusiveMaximum 4503599627370496 /,
  /^POST \/import request.body.application\/json.complete no longer accepts anything$/,
  /^POST \/(import|config) request.body.application\/json.backup has the (pattern \S+|format sha256_hex) instead of none$/,
  /^POST \/config request.body.application\/json.epoch has the maximum 9007199254740991 /,
  /^POST \/config request.body.application\/json.forget\[\] has the maxLength 260 /,
];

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
    const exceptions = release === version ? [] : [...Object.values(EXCEPTIONS), ...CORRECTIONS];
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
