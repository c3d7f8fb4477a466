import { readFileSync } from 'node:fs';
import test from 'ava';
import { simulate } from './catch.ts';
import { mutate } from './mutant.ts';
import { ADMISSION_MUTANTS } from './of-admission.ts';
import { MUTANTS } from './table.ts';

for (const mutant of MUTANTS) {
  const { name, seed, caughtBy } = mutant;

  test.serial(`${name}: caught by "${caughtBy}" at seed ${seed}`, async (t) => {
    const caught = await simulate(mutant, [seed, seed]);
    t.deepEqual(caught, { invariant: caughtBy, seed }, 'run `npm run mutants` to find the new seed');
  });
}

for (const mutant of [...MUTANTS, ...ADMISSION_MUTANTS]) {
  const { name, file } = mutant;
  test(`${name}: its patch matches the source once`, (t) => {
    const source = readFileSync(new URL(`../../src/${file}`, import.meta.url), 'utf8');
    t.not(mutate(mutant, source), source);
  });
}

test('there are at least 15 mutants, and their names are unique', (t) => {
  t.true(MUTANTS.length >= 15);
  t.is(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length);
});

test('a patch that matches zero or multiple times throws', (t) => {
  const mutant = { name: 'x', file: 'y', from: 'a', to: 'b' };
  for (const source of ['', 'aa']) t.throws(() => mutate(mutant, source), { message: /times, not once/ });
});
