import { readFileSync } from 'node:fs';
import test from 'ava';
import { isFull, slowTest } from '../extent.ts';
import { SEARCHED } from './configurations.ts';
import { MUTANTS } from './mutants.ts';
import { loadPatched, patch } from './patched.ts';
import { search } from './search.ts';
import * as sources from './sources.ts';
import { equalTable, mutantsTable, statesTable } from './tables.ts';

/** The larger configurations take too much CPU time for CI. */
const MAX_STATES = isFull ? Infinity : 30_000;

for (const { configuration, states, depth } of SEARCHED.filter((one) => one.states <= MAX_STATES)) {
  const extent =
    configuration.depth === Infinity ? 'all states' : `all states to depth ${configuration.depth}`;
  test.serial(`${configuration.name}: ${extent}`, (t) => {
    const report = search(configuration, sources);
    t.is(report.counterexample, null, report.counterexample?.actions.join('\n'));
    t.is(report.isExhaustive, configuration.depth === Infinity);
    t.deepEqual({ states: report.states, depth: report.depth }, { states, depth });
  });
}

test('the tables in the README are up to date', (t) => {
  const readme = readFileSync(new URL('./README.md', import.meta.url), 'utf8');
  const text = readme.replaceAll(/ +/g, ' ').replaceAll(/-{3,}/g, '---');
  for (const table of [statesTable(), mutantsTable(), equalTable()])
    t.true(text.includes(table), `\n${table}`);
});

test('every mutant still applies to the source', (t) => {
  for (const { change } of MUTANTS)
    t.notThrows(() =>
      patch(readFileSync(new URL(`../../src/${change.file}`, import.meta.url), 'utf8'), change),
    );
});

for (const { name, change, configuration, broken, length } of MUTANTS) {
  slowTest(`finds the mutant: ${name}`, async (t) => {
    const { counterexample } = search(configuration, await loadPatched(change));
    if (counterexample === null) return t.fail('no counterexample was found');
    const lines = counterexample.actions.map((action, index) => `${index + 1}. ${action}`);
    t.log(`${[...lines, counterexample.broken].join('\n')}`);
    t.regex(counterexample.broken, broken);
    t.is(counterexample.actions.length, length);
  });
}
