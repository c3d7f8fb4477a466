/** `quorate tokens`. It changes a file, and asks no node. */
import { type Command, InvalidArgumentError, Option } from 'commander';
import { parsePath } from '../settings.ts';
import { JSON_FLAG } from './operator.ts';
import type { TokenGrant } from './tokens.ts';

interface TokenOptions {
  readonly file: string;
  readonly json?: true;
}

const fileOption = () =>
  new Option('--file <file>', 'where the tokens are: what `quorate start --tokens` is given')
    .env('QUORATE_TOKENS')
    .default('quorate-tokens.json')
    .argParser(parsePath('file'));

const gather = (text: string, earlier: string[]) => [...earlier, text];

export function addTokenCommands(program: Command): void {
  const tokens = program
    .command('tokens')
    .description(
      'Manage the tokens that may read and change counters. Nodes follow the file within a second.',
    );
  tokens
    .command('add')
    .description('Make a token, and print it.')
    .argument('<name>', 'of the client that gets it, like shop')
    .option(
      '--read <beginning>',
      'reads the counters whose names begin so; "*": all. Can be repeated',
      gather,
      [],
    )
    .option(
      '--add <beginning>',
      'changes the counters whose names begin so; "*": all. Can be repeated',
      gather,
      [],
    )
    .option('--admin', 'may do everything', false)
    .option('--new-counters <count>', 'begins at most so many counters in a minute, at each node', parseMost)
    .addOption(fileOption())
    .option(...JSON_FLAG)
    .action(async (name: string, { file, json, ...rights }: TokenOptions & TokenGrant) =>
      (await import('./tokens.ts')).addToken(file, name, rights, json),
    );
  tokens
    .command('list')
    .description('Show the tokens by their names.')
    .addOption(fileOption())
    .option(...JSON_FLAG)
    .action(async ({ file, json }: TokenOptions) => (await import('./tokens.ts')).listTokens(file, json));
  tokens
    .command('remove')
    .description('Take a token back.')
    .argument('<name>')
    .addOption(fileOption())
    .option(...JSON_FLAG)
    .action(async (name: string, { file, json }: TokenOptions) =>
      (await import('./tokens.ts')).removeToken(file, name, json),
    );
}

function parseMost(text: string): number {
  if (/^\d{1,7}$/.test(text)) return Number(text);
  throw new InvalidArgumentError('Expected a number from 0 to 9999999.');
}
