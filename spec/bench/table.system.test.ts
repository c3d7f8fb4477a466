import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { NAMES } from '../../bench/benches/index.ts';
import { parse } from '../../bench/options.ts';
import { BUDGET_SECONDS, STEPS } from '../../bench/published.ts';
import { TABLE } from '../../bench/table/rows.ts';

test('names and titles are unique, and every baseline is a row of the same group', (t) => {
  t.deepEqual(NAMES, [...new Set(NAMES)]);
  for (const { rows } of Object.values(TABLE)) {
    const titles = Object.values(rows).map(({ title }) => title);
    t.deepEqual(titles, [...new Set(titles)]);
    for (const id of Object.values(rows).flatMap(({ versus = {} }) => Object.keys(versus)))
      t.true(id in rows, id);
  }
});

test('the published run is planned to take at most 48 minutes', (t) => {
  const steps = Object.values(STEPS).flat();
  const planned = steps.reduce((sum, step) => sum + parse(step.split(' ')).seconds, 0);
  t.true(planned <= 0.8 * BUDGET_SECONDS, `${planned} s`);
});

test('every benchmark command in the docs is valid', (t) => {
  const root = join(import.meta.dirname, '../..');
  const commands = globSync(['{README,CONTRIBUTING}.md', 'docs/**/*.md', 'bench/{,peers/}README.md'], {
    cwd: root,
  })
    .flatMap((path) => [...readFileSync(join(root, path), 'utf8').matchAll(/npm run bench -- (\w[^`#\n]*)/g)])
    .map(([, command = '']) => command.trim());
  t.true(commands.length > 0);
  for (const command of commands) t.notThrows(() => parse(command.split(' ')), command);
});
