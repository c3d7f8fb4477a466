/** Imported with `node --import` to run a test or a simulation against the mutant that QUORATE_MUTANT names. */
import { patchOnLoad } from './mutant.ts';
import { MUTANTS, SCRIPTED_MUTANTS } from './table.ts';

const mutant = [...MUTANTS, ...SCRIPTED_MUTANTS].find(({ name }) => name === process.env.QUORATE_MUTANT);
if (mutant === undefined) throw new RangeError(`unknown mutant "${process.env.QUORATE_MUTANT}"`);
patchOnLoad(mutant);
