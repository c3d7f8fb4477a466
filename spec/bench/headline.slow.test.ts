import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { headlineChart } from '../../bench/report/headline.ts';

const root = join(import.meta.dirname, '../..');

test("the README's chart is drawn from the published run", (t) => {
  t.is(
    readFileSync(join(root, 'docs/images/performance.svg'), 'utf8'),
    headlineChart(join(root, 'bench/results/published')),
    'Redraw it: node bench/report/headline.ts > docs/images/performance.svg',
  );
});

test('a run without one of the rows gets no chart', (t) => {
  t.throws(() => headlineChart(import.meta.dirname), { message: /one measurement of "add, one customer"/ });
});
