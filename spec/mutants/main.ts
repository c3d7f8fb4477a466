import { availableParallelism } from 'node:os';
import { Command } from 'commander';
import { integer } from '../../testbed/command-line.ts';
import { failsItsScript, findSeed, readPins, writePins } from './catch.ts';
import type { Mutant } from './mutant.ts';
import { ADMISSION_MUTANTS, failsItsTest } from './of-admission.ts';
import { MUTANTS, SCRIPTED_MUTANTS } from './table.ts';

interface Options {
  readonly most: number;
  readonly only: string;
  readonly jobs: number;
  readonly admission: boolean;
}

const program = new Command('mutants')
  .description(
    'Check that the simulation catches each mutant, and refresh the hints in spec/mutants/seeds.json.',
  )
  .option('--most <count>', 'maximum number of seeds per mutant', integer(0, 1_000_000), 30_000)
  .option('--only <text>', 'run only mutants whose name, file or rule contains this text', '')
  .option('--jobs <count>', 'number of mutants to simulate at once', integer(1, 256), availableParallelism())
  .option('--admission', 'also run the admission mutants, which need real nodes and have no seeds', false)
  .parse();

const { most, only, jobs, admission } = program.opts<Options>();
const isSelected = ({
  name,
  file,
  breaks = '',
}: Pick<Mutant, 'name' | 'file'> & { readonly breaks?: string }) =>
  [name, file, breaks].some((text) => text.includes(only));
const mutants = MUTANTS.filter(isSelected);
const tested = admission ? ADMISSION_MUTANTS.filter(isSelected) : [];
const scripted = SCRIPTED_MUTANTS.filter(isSelected);
const count = mutants.length + scripted.length + tested.length;
if (count === 0) program.error(`error: no mutant has ${JSON.stringify(only)} in its name, file or rule`);

const pins = Object.fromEntries(
  Object.entries(readPins()).filter(([pinned]) => MUTANTS.some(({ name }) => name === pinned)),
);
let survivors = 0;

/** Saves each seed as soon as it is found, so that an interrupted search isn't wasted. */
async function search(mutant: Mutant): Promise<string> {
  const hint = pins[mutant.name]?.seed;
  const caught = await findSeed(mutant, hint, most);
  // A hint that still works stays as it is, even if another invariant now fails first.
  if (caught.seed !== hint) pins[mutant.name] = caught;
  writePins(pins);
  return `${caught.caughtBy} | ${caught.seed}`;
}

async function work(): Promise<void> {
  for (let mutant = mutants.shift(); mutant !== undefined; mutant = mutants.shift()) {
    const result = await search(mutant).catch((error: Error) => {
      survivors += 1;
      return `**nothing** | ${/^\w*Error\b.*/m.exec(error.message)?.[0] ?? error.message}`;
    });
    console.log(`| ${mutant.name} | ${mutant.breaks} | ${result} |`);
  }
}

console.log('| Mutant | Breaks | Caught by | Run |\n| --- | --- | --- | --- |');
await Promise.all(Array.from({ length: jobs }, work));
for (const mutant of scripted) {
  const isCaught = await failsItsScript(mutant);
  if (!isCaught) survivors += 1;
  console.log(`| ${mutant.name} | ${mutant.breaks} | ${isCaught ? mutant.test[0] : '**nothing**'} | |`);
}
for (const mutant of tested) {
  const isCaught = failsItsTest(mutant);
  if (!isCaught) survivors += 1;
  console.log(`| ${mutant.name} | Admission | ${isCaught ? mutant.test[0] : '**nothing**'} | |`);
}
console.log(`\n${count} mutants, ${survivors} survived`);
if (survivors > 0) process.exit(1);
