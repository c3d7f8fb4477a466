/** The commands for counters, and `status`, `bench` and `completion`. */
import { Argument, type Command, InvalidArgumentError, Option } from 'commander';
import { parseCount, parseDuration } from '../settings.ts';
import type { BenchOptions } from './bench.ts';
import type { AddOptions, AskOptions, ListOptions, SetOptions } from './counters.ts';
import { asking, JSON_FLAG } from './operator.ts';
import type { StatusOptions } from './status.ts';

const NAME = 'of the counter, like shop/apples';

export function addCounterCommands(program: Command): void {
  repeating(program.command('add'))
    .description('Add to a counter, once, also if the command has to repeat it. Prints the new value.')
    .argument('<name>', NAME)
    // Without a description of the default, Commander prints it as JSON, which has no BigInt.
    .addArgument(
      new Argument('[amount]', 'a negative amount requires --min').argParser(parseInteger).default(1n, '1'),
    )
    .option('--min <value>', 'refuse the change if the value would be below it', parseInteger)
    .option('--max <value>', 'refuse the change if the value would be above it', parseInteger)
    .option('--saturate', 'add as much as the bounds leave room for')
    .option('--window <duration>', 'the value is 0 again so long after the first change, like 60s')
    .action(async (name: string, amount: bigint, options: AddOptions) =>
      (await import('./counters.ts')).add(name, amount, options),
    );
  repeating(program.command('set'))
    .description("Set a counter's value and TTL in one operation. Prints the new value.")
    .argument('<name>', NAME)
    .argument('<value>', 'an integer, which may be negative', parseInteger)
    .option('--ttl <duration>', 'expire the counter after this long, like 60s (default: never)')
    .action(async (name: string, value: bigint, options: SetOptions) =>
      (await import('./counters.ts')).set(name, value, options),
    );
  repeating(program.command('get'))
    .description('Print the value of a counter, with all that was answered before.')
    .argument('<name>', NAME)
    .option('--local', 'what the node knows itself: faster, and served without a majority, but may be old')
    .action(async (name: string, options: AskOptions & { local?: true }) =>
      (await import('./counters.ts')).get(name, options),
    );
  repeating(program.command('reset'))
    .description('Set a counter to 0. Prints its last value.')
    .argument('<name>', NAME)
    .action(async (name: string, options: AskOptions) =>
      (await import('./counters.ts')).reset(name, options),
    );
  repeating(program.command('ls'))
    .description('List counters in the order of their names, as the node knows them.')
    .argument('[prefix]', 'only names that begin with it', '')
    .option('--limit <count>', 'the most that are listed', parseCount(1_000_000_000))
    .option('--sum', 'only add them up')
    .action(async (prefix: string, options: ListOptions) =>
      (await import('./counters.ts')).list(prefix, options),
    );
  repeating(program.command('watch'))
    .description('Print the value of a counter now, and whenever it changes.')
    .argument('<name>', NAME)
    .action(async (name: string, options: AskOptions) =>
      (await import('./counters.ts')).watch(name, options),
    );

  asking(program.command('status'))
    .description('Show the nodes of a cluster, which of them are reachable, and their load.')
    .option('--watch', 'show it again twice a second')
    .option(...JSON_FLAG)
    .action(async (options: StatusOptions) => {
      process.exitCode = await (await import('./status.ts')).showStatus(options);
    });
  asking(program.command('bench'))
    .description('Measure increments a second. It adds to counters that begin with bench/.')
    .option('--seconds <count>', 'how long', parseCount(3_600), 10)
    .option('--clients <count>', 'connections, over all nodes', parseCount(1_000), 64)
    .option('--counters <count>', 'how many', parseCount(100_000), 100)
    .option(...JSON_FLAG)
    .action(async (options: BenchOptions) => (await import('./bench.ts')).bench(options));
  asking(program.command('welcome', { hidden: true })).action(async ({ node }: Pick<AskOptions, 'node'>) =>
    (await import('./welcome.ts')).welcome(node, program.version() ?? ''),
  );
  program
    .command('completion')
    .description('Print a script that completes commands, options and names of counters in a shell.')
    .argument('<shell>', 'bash or zsh', parseShell)
    .addHelpText('after', '\nFor bash, add this to ~/.bashrc:   source <(quorate completion bash)')
    .action(async (shell: 'bash' | 'zsh') =>
      console.log((await import('./completion.ts')).completion(program, shell)),
    );
}

function repeating(command: Command): Command {
  return asking(command)
    .addOption(
      new Option('--timeout <duration>', 'how long the command repeats a request without an answer')
        .default(5_000, '5s')
        .argParser(parseDuration),
    )
    .option(...JSON_FLAG);
}

function parseInteger(text: string): bigint {
  if (/^-?\d{1,30}$/.test(text)) return BigInt(text);
  throw new InvalidArgumentError('Expected an integer of at most 30 digits, like 5.');
}

function parseShell(text: string): 'bash' | 'zsh' {
  if (text === 'bash' || text === 'zsh') return text;
  throw new InvalidArgumentError('Expected bash or zsh.');
}
