import { program } from './cli/program.ts';
import { runProgram } from './cli/run.ts';

// `quorate` alone.
if (process.argv.length === 2) process.argv.push('welcome');
runProgram(program);
