/** Loaded before each test file, so that no test can pass on another version of Node.js. */
import { OLDEST_NODE } from '../../src/app/server/installation.ts';

if (process.versions.node !== OLDEST_NODE)
  throw new Error(`expected Node.js ${OLDEST_NODE}, but running on ${process.versions.node}`);
