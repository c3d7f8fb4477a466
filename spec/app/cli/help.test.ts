/** The help of every command, found by walking the command tree. */
import test from 'ava';
import { type Command, CommanderError } from 'commander';
import { createProgram } from '../../../src/app/cli/program.ts';

const program = createProgram();
let output = '';

/** Returns the path of every command. Also makes the commands throw instead of exiting, and captures their output. */
function walk(command: Command, path: readonly string[]): (readonly string[])[] {
  const write = (text: string) => {
    output += text;
  };
  command.exitOverride().configureOutput({ writeOut: write, writeErr: write });
  return [path, ...command.commands.flatMap((child) => walk(child, [...path, child.name()]))];
}

async function run(...args: readonly string[]) {
  output = '';
  try {
    await program.parseAsync(args, { from: 'user' });
  } catch (error) {
    if (error instanceof CommanderError) return { code: error.exitCode, output };
    throw error;
  }
  throw new Error('the command ran instead of printing its help');
}

for (const path of walk(program, [])) {
  const name = ['quorate', ...path].join(' ');
  test(`${name} prints the same help for --help, -h and the help command`, async (t) => {
    const help = await run(...path, '--help');
    t.is(help.code, 0);
    t.true(help.output.startsWith(`Usage: ${name} `), help.output);
    t.notRegex(help.output, /undefined|\[object |NaN/);
    t.deepEqual(await run(...path, '-h'), help);
    t.deepEqual(await run('help', ...path), help);
    if (path.length > 1) t.deepEqual(await run(...path.toSpliced(-1, 0, 'help')), help);
  });
}

test('quorate --help groups the commands, starting with those for customers', async (t) => {
  const { output: help } = await run('--help');
  t.regex(help, /exact counters, and on them limits, plans and credits/);
  t.regex(help, /\n\nCustomers and plans:\n {2}plan /);
  t.deepEqual(help.match(/^\S.*:$/gm)?.slice(0, 3), [
    'Options:',
    'Customers and plans:',
    'Counters and limits:',
  ]);
  t.notRegex(help, /^Commands:/m);
});

test('help for an unknown command is an error', async (t) => {
  t.like(await run('help', 'members', 'nope'), { code: 1 });
  t.regex(output, /unknown command 'members nope'/);
});

test('quorate add --help shows the default amount', async (t) => {
  const { code, output: help } = await run('add', '--help');
  t.is(code, 0);
  t.regex(help, /\(default: 1\)/);
});
