import { hash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import test from 'ava';
import { isFull } from '../extent.ts';
import { failsItsScript, findSeed, readPins, simulate } from './catch.ts';
import { type Mutant, mutate } from './mutant.ts';
import { ADMISSION_MUTANTS } from './of-admission.ts';
import { MUTANTS, SCRIPTED_MUTANTS } from './table.ts';

const pins = readPins();
/** A search can outlast AVA's idle timeout. */
const SEARCH_TIMEOUT_MS = 20 * 60_000;

/** Each mutant takes a process, so every run has the same one in 21, and `npm run mutants` has them all. */
function isSampled({ name }: { readonly name: string }): boolean {
  return isFull || hash('sha256', name, 'buffer').readUInt32BE() % 21 === 0;
}

for (const mutant of MUTANTS.filter(isSampled)) {
  test(`${mutant.name}: caught by the simulation`, async (t) => {
    t.timeout(SEARCH_TIMEOUT_MS);
    const hint = pins[mutant.name]?.seed;
    const refresh = `npm run mutants -- --only ${JSON.stringify(mutant.name)}`;
    await t.notThrowsAsync(async () => {
      const { seed, caughtBy } = await findSeed(mutant, hint);
      if (seed !== hint) t.log(`"${caughtBy}" fails at seed ${seed}. To save this search, run: ${refresh}`);
    }, `to search more seeds, run: ${refresh}`);
  });
}

for (const mutant of SCRIPTED_MUTANTS.filter(isSampled)) {
  test(`${mutant.name}: caught by "${mutant.test[1]}"`, async (t) => {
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

test('every mutant that names a test names a file that exists', (t) => {
  for (const {
    name,
    test: [file],
  } of [...SCRIPTED_MUTANTS, ...ADMISSION_MUTANTS])
    t.true(existsSync(new URL(`../${file}`, import.meta.url)), name);
});

test('every mutant has a unique name, and at least 10 are run', (t) => {
  t.true(MUTANTS.filter(isSampled).length >= 10);
  t.is(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length);
});

/** Many seeds catch it, and many don't. */
const OCCASIONAL = MUTANTS.find(({ name }) => name === 'a node that lost its disk is readmitted') as Mutant;

test('a wrong or missing hint leads to a search, which is bounded', async (t) => {
  let wrong = 1_000_000;
  while ((await simulate(OCCASIONAL, wrong, 0)) !== null) wrong += 1;
  t.not((await findSeed(OCCASIONAL, wrong)).seed, wrong);
  await t.notThrowsAsync(findSeed(OCCASIONAL, undefined));
  await t.throwsAsync(findSeed(OCCASIONAL, wrong, 0), { message: 'it survives 0 seeds' });
});

test('a seed that also fails without the mutation does not count', async (t) => {
  // Give both runs a second bug, in another file.
  const { env } = process;
  t.teardown(() => {
    process.env = env;
  });
  process.env = {
    ...env,
    NODE_OPTIONS: `--import=${import.meta.resolve('./patched.ts')}`,
    QUORATE_MUTANT: 'a batch record is dropped before it is acknowledged',
  };
  await t.throwsAsync(findSeed(OCCASIONAL, undefined), {
    message: /^seed \d+ fails even without the mutation$/,
  });
});

test('a patch that matches zero or multiple times throws', (t) => {
  const mutant = { name: 'x', file: 'y', from: 'a', to: 'b' };
  for (const source of ['', 'aa']) t.throws(() => mutate(mutant, source), { message: /times, not once/ });
});
