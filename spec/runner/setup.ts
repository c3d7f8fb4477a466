/** AVA loads this before each test file. */
import { registerHooks, setSourceMapsSupport } from 'node:module';
import * as fc from 'fast-check';
import { SEED } from '../seed.ts';
import './declare.ts';

// AVA turns them on, which slows down every import and every error. Stripping types keeps lines and columns as they are.
setSourceMapsSupport(false);
fc.configureGlobal({ seed: SEED });

// AVA has no setting for what declare.ts does, so the tests get that module when they import AVA.
const declare = import.meta.resolve('./declare.ts');
registerHooks({
  resolve: (specifier, context, next) => next(specifier === 'ava' ? declare : specifier, context),
});
