/** AVA loads this before each test file. */
import { registerHooks } from 'node:module';
import * as fc from 'fast-check';
import { SEED } from '../seed.ts';
import './declare.ts';

fc.configureGlobal({ seed: SEED });

// AVA has no setting for what declare.ts does, so the tests get that module when they import AVA.
const declare = import.meta.resolve('./declare.ts');
registerHooks({
  resolve: (specifier, context, next) => next(specifier === 'ava' ? declare : specifier, context),
});
