import { Command } from 'commander';
import { integer } from '../command-line.ts';
import { simulate } from './catch.ts';
import { ADMISSION_MUTANTS, failsItsTest } from './of-admission.ts';
import { MUTANTS } from './table.ts';

interface Options {
  readonly most: number;
  readonly only: string;
}

const program = new Command('mutants')
  .description('Find the first simulation seed that catches each mutant.')
  .option('--most <count>', 'maximum number of seeds per mutant', integer(1, 1_000_000), 30_000)
  .option('--only <text>', 'run only mutants whose name contains this text', '')
  .parse();

const { most, only } = program.opts<Options>();
const mutants = MUTANTS.filter(({ name }) => name.includes(only));
const tested = ADMISSION_MUTANTS.filter(({ name }) => name.includes(only));
const count = mutants.length + tested.length;
if (count === 0) program.error(`error: no mutant has ${JSON.stringify(only)} in its name`);
let survivors = 0;
console.log('| Mutant | Breaks | Caught by | Run |\n| --- | --- | --- | --- |');
for (const mutant of mutants) {
  const caught = await simulate(mutant, [1, most]);
  if (caught === null) survivors += 1;
  const by = caught === null ? `**nothing** | ${most}` : `${caught.invariant} | ${caught.seed}`;
  console.log(`| ${mutant.name} | ${mutant.breaks} | ${by} |`);
}
for (const mutant of tested) {
  const isCaught = failsItsTest(mutant);
  if (!isCaught) survivors += 1;
  console.log(`| ${mutant.name} | Admission | ${isCaught ? mutant.test[0] : '**nothing**'} | |`);
}
console.log(`\n${count} mutants, ${survivors} survived`);
if (survivors > 0) process.exit(1);
