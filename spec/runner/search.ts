/** `npm run search`: looks for bugs with seeds that CI never tries. */
import { randomInt } from 'node:crypto';
import { Command } from 'commander';
import { integer } from '../../testbed/command-line.ts';
import { runTests } from './report.ts';

const program = new Command('search')
  .description('Run the properties and the simulations with new seeds, until one of them fails.')
  .argument('[files...]', 'test files or folders (default: all that depend on the seed)')
  .option('--rounds <count>', 'number of seeds to try', integer(1, 1_000_000), 1)
  .parse();

const { rounds } = program.opts<{ readonly rounds: number }>();
for (let round = 1; round <= rounds; round += 1) {
  // The seeds of the simulations start here, so stay clear of those that `npm run test:full` tries.
  const seed = randomInt(1e6, 1e9);
  console.log(`Round ${round} of ${rounds}: QUORATE_SEED=${seed}`);
  if (await runTests({ QUORATE_TESTS: 'search', QUORATE_SEED: String(seed) }, program.args)) continue;
  console.log(`\nSeed ${seed} has failed. Add its case to the test before you fix it: see CONTRIBUTING.md.`);
  process.exit(1);
}
