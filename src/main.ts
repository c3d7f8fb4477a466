import { program } from './commands/program.ts';
import { runProgram } from './commands/run.ts';

// `quorate` alone.
if (process.argv.length === 2) process.argv.push('welcome');
runProgram(program);
