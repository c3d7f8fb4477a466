import { refuseMistakes } from './cli/environment.ts';
import { runProgram } from './cli/exit.ts';
import { program } from './cli/program.ts';

// Without arguments, suggest what to do next.
if (process.argv.length === 2) process.argv.push('welcome');
refuseMistakes(program);
runProgram(program);
