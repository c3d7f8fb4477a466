/** Loaded before each test file, so that no test can pass on another version of Node.js. */
import { OLDEST } from './version.ts';

if (process.versions.node !== OLDEST)
  throw new Error(`expected Node.js ${OLDEST}, but running on ${process.versions.node}`);
