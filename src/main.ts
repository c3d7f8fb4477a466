import { runProgram } from './cli/exit.ts';
import { program } from './cli/program.ts';

// `quorate` alone.
if (process.argv.length === 2) process.argv.push('welcome');
runProgram(program);
