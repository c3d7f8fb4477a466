/** Runs one tier of the tests: `node spec/runner/main.ts TIER [AVA's options]`. */
import { runTests } from './report.ts';

const [tier = 'quick', ...args] = process.argv.slice(2);
process.exitCode = (await runTests({ QUORATE_TESTS: tier }, args)) ? 0 : 1;
