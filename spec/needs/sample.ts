/** Tests that needs.system.test.ts runs with and without CI. */
import test from 'ava';
import { needing, programs } from '../needs.ts';

needing(programs('sh'), test)('present', (t) => t.pass());
needing(programs('sh', 'no-such-program'), test)('missing', (t) => t.pass());
needing({ Valkey: false }, test)('left out', (t) => t.pass());
