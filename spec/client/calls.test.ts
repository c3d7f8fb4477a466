/** Keeps the table of calls and the install commands of docs/connect/clients.md true. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { FakeClock } from '../fake-clock.ts';
import { blocksOf } from '../markdown.ts';
import { sourceOf } from './sources.ts';

const root = join(import.meta.dirname, '../..');
const read = (path: string) => readFileSync(join(root, path), 'utf8');
const page = read('docs/connect/clients.md');
const section = page.split(/^#+ /m).find((one) => one.startsWith('Calls\n')) ?? '';
const [header = [], , ...rows] = (section.match(/^\|.*/gm) ?? []).map((line) =>
  line
    .split('|')
    .slice(1, -1)
    .map((cell) => cell.trim()),
);
const cellsOf = (language: string) =>
  rows.map((row) =>
    [...`${row[header.indexOf(language)]}`.matchAll(/`(\w+)`/g)].map(([, name = '']) => name),
  );
const namesIn = (source: string, pattern: RegExp) =>
  [...source.matchAll(pattern)].map(([, name = '']) => name);

const CALLS = {
  JavaScript: [
    ...Object.getOwnPropertyNames(Quorate.prototype),
    ...Object.keys(new Quorate({ nodes: ['http://a'] }, new FakeClock())),
  ],
  Python: [
    ...namesIn(sourceOf('Python'), /^ {4}(?:async )?def ([a-z]\w*)\(/gm),
    ...['asgi', 'wsgi'].filter((name) => existsSync(join(root, `clients/python/src/quorate/${name}.py`))),
  ],
  Go: namesIn(sourceOf('Go'), /^func \(\w+ \*Client\) ([A-Z]\w*)\(/gm),
};

for (const [language, calls] of Object.entries(CALLS))
  test(`the table has no empty cell for ${language}, and names only calls that exist`, (t) => {
    const cells = cellsOf(language);
    t.true(cells.length > 0 && cells.every((names) => names.length > 0));
    t.deepEqual(
      cells.flat().filter((name) => !calls.includes(name)),
      [],
    );
  });

test('a new call of the JavaScript client gets a row, or is named below the table', (t) => {
  t.deepEqual(
    CALLS.JavaScript.filter((name) => name !== 'constructor' && !section.includes(`\`${name}\``)),
    [],
  );
});

test('the page installs each client with the command in its README, which other tests run', (t) => {
  t.deepEqual(
    blocksOf(page, 'sh'),
    ['js', 'python', 'go'].map((client) => blocksOf(read(`clients/${client}/README.md`), 'sh')[0]),
  );
});
