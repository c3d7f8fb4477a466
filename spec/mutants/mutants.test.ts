import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import test from 'ava';
import { isFull } from '../extent.ts';
import { failsItsScript, readPins, simulate } from './catch.ts';
import { mutate } from './mutant.ts';
import { ADMISSION_MUTANTS } from './of-admission.ts';
import { MUTANTS, SCRIPTED_MUTANTS } from './table.ts';

const pins = readPins();

/** Each mutant takes a process, so CI runs about one in 21. The sample stays the same when mutants are added. */
function isSampled({ name }: { readonly name: string }): boolean {
  return isFull || hash('sha256', name, 'buffer').readUInt32BE() % 21 === 0;
}

for (const mutant of MUTANTS.filter(isSampled)) {
  const pinned = pins[mutant.name];

  test.serial(`${mutant.name}: caught by "${pinned?.caughtBy}" at seed ${pinned?.seed}`, async (t) => {
    t.deepEqual(
      await simulate(mutant, pinned?.seed ?? 1, 0),
      pinned,
      'run `npm run mutants` to find a new seed',
    );
  });
}

for (const mutant of SCRIPTED_MUTANTS.filter(isSampled)) {
  test.serial(`${mutant.name}: caught by "${mutant.test[1]}"`, async (t) => {
    t.true(await failsItsScript(mutant));
  });
}

for (const mutant of [...MUTANTS, ...SCRIPTED_MUTANTS, ...ADMISSION_MUTANTS]) {
  const { name, file } = mutant;
  test(`${name}: its patch matches the source once`, (t) => {
    const source = readFileSync(new URL(`../../src/${file}`, import.meta.url), 'utf8');
    t.not(mutate(mutant, source), source);
  });
}

test('every mutant has a unique name and a seed, and at least 10 are run', (t) => {
  t.true(MUTANTS.filter(isSampled).length >= 10);
  t.deepEqual(Object.keys(pins).sort(), MUTANTS.map(({ name }) => name).sort());
  t.is(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length);
});

test('a patch that matches zero or multiple times throws', (t) => {
  const mutant = { name: 'x', file: 'y', from: 'a', to: 'b' };
  for (const source of ['', 'aa']) t.throws(() => mutate(mutant, source), { message: /times, not once/ });
});
