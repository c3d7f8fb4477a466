/** The tree of all commands. Importing it runs nothing. */
import { Argument, Command, InvalidArgumentError, Option } from 'commander';
import manifest from '../../package.json' with { type: 'json' };
import type { Address } from '../cluster/configuration.ts';
import { MAX_NODES } from '../limits.ts';
import {
  idArgument,
  isOpen,
  parseAddress,
  parseCount,
  parseDuration,
  parsePath,
  type Settings,
  settingOptions,
  tlsCaOption,
} from '../settings.ts';
import type { BenchOptions } from './bench.ts';
import type { CertsOptions } from './certificates.ts';
import type { CheckOptions } from './check.ts';
import type { AddOptions, ListOptions, RequestOptions, SetOptions } from './counters.ts';
import { reportUsageError } from './exit.ts';
import type { ExportOptions } from './export.ts';
import type { ImportOptions } from './import.ts';
import type { ClusterOptions } from './local-cluster.ts';
import type { MembersOptions } from './members.ts';
import { runNode } from './run.ts';
import type { StatusOptions } from './status.ts';
import type { TokenGrant } from './tokens.ts';

const JSON_FLAG = ['--json', 'for scripts: print JSON'] as const;

/** With the options of all commands that ask a node. */
const withNodeOptions = (command: Command) =>
  command
    .addOption(
      new Option('--node <address>', 'the node to ask')
        .env('QUORATE_NODE')
        .default('127.0.0.1', '127.0.0.1:7777')
        .argParser(parseAddress),
    )
    .addOption(tlsCaOption('ask by TLS: certificate of the authority that the certificate of the node is by'))
    .hook('preAction', async (target) => {
      const { tlsCa } = target.opts<{ readonly tlsCa?: string }>();
      if (tlsCa !== undefined) await (await import('./request.ts')).useTls(tlsCa);
    });

const OPEN_NODE_ADVICE =
  'Other machines can read and change all counters. Start the node with --tokens FILE, which `quorate tokens add` makes, ' +
  'and with --secret FILE or --tls-ca FILE. Or let a firewall close the port.';

function addNodeCommands(program: Command): void {
  const start = program
    .command('start')
    .description('Run one node. It serves counters once `quorate members add` has named all nodes.')
    .addArgument(idArgument)
    .action(async (id: string, options: Omit<Settings, 'id'>) => {
      const log = await runNode({ ...options, id });
      if (isOpen(options)) log('warn', 'open to everybody', { advice: OPEN_NODE_ADVICE });
    });
  for (const option of settingOptions('quorate-data')) start.addOption(option);

  const check = program
    .command('check')
    .description('Verify the data of a node that does not run, and say what to do. Changes nothing.')
    .addArgument(idArgument)
    .option('--json', 'for scripts')
    .action(async (id: string, options: CheckOptions) => {
      process.exitCode = await (await import('./check.ts')).checkData(id, options);
    });
  for (const option of settingOptions('quorate-data')) {
    if (option.attributeName() === 'data') check.addOption(option);
  }

  program
    .command('cluster')
    .description('Run a cluster on this machine, to try things out.')
    .option('--nodes <count>', 'how many nodes', parseCount(MAX_NODES), 3)
    .option('--data <directory>', 'keep the data there; without it they are deleted at the end')
    .action(async (options: ClusterOptions) => {
      const { runCluster } = await import('./local-cluster.ts');
      process.exitCode = await runCluster(options);
    });
}

const NAME = 'of the counter, like shop/apples';

function addCounterCommands(program: Command): void {
  withRetryOptions(program.command('add'))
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
  withRetryOptions(program.command('set'))
    .description("Set a counter's value and TTL in one operation. Prints the new value.")
    .argument('<name>', NAME)
    .argument('<value>', 'an integer, which may be negative', parseInteger)
    .option('--ttl <duration>', 'expire the counter after this long, like 60s (default: never)')
    .action(async (name: string, value: bigint, options: SetOptions) =>
      (await import('./counters.ts')).set(name, value, options),
    );
  withRetryOptions(program.command('get'))
    .description('Print the value of a counter, with all that was answered before.')
    .argument('<name>', NAME)
    .option('--local', 'what the node knows itself: faster, and served without a majority, but may be old')
    .action(async (name: string, options: RequestOptions & { local?: true }) =>
      (await import('./counters.ts')).get(name, options),
    );
  withRetryOptions(program.command('reset'))
    .description('Set a counter to 0. Prints its last value.')
    .argument('<name>', NAME)
    .action(async (name: string, options: RequestOptions) =>
      (await import('./counters.ts')).reset(name, options),
    );
  withRetryOptions(program.command('ls'))
    .description('List counters in the order of their names, as the node knows them.')
    .argument('[prefix]', 'only names that begin with it', '')
    .option('--limit <count>', 'the most that are listed', parseCount(1_000_000_000))
    .option('--sum', 'only add them up')
    .action(async (prefix: string, options: ListOptions) =>
      (await import('./counters.ts')).list(prefix, options),
    );
  withRetryOptions(program.command('watch'))
    .description('Print the value of a counter now, and whenever it changes.')
    .argument('<name>', NAME)
    .action(async (name: string, options: RequestOptions) =>
      (await import('./counters.ts')).watch(name, options),
    );
}

function addInspectionCommands(program: Command): void {
  withNodeOptions(program.command('status'))
    .description('Show the nodes of a cluster, which of them are reachable, and their load.')
    .option('--watch', 'show it again twice a second')
    .option(...JSON_FLAG)
    .action(async (options: StatusOptions) => {
      process.exitCode = await (await import('./status.ts')).showStatus(options);
    });
  withNodeOptions(program.command('bench'))
    .description('Measure increments a second. It adds to counters that begin with bench/.')
    .option('--seconds <count>', 'how long', parseCount(3_600), 10)
    .option('--clients <count>', 'connections, over all nodes', parseCount(1_000), 64)
    .option('--counters <count>', 'how many', parseCount(100_000), 100)
    .option(...JSON_FLAG)
    .action(async (options: BenchOptions) => (await import('./bench.ts')).bench(options));
  withNodeOptions(program.command('welcome', { hidden: true })).action(
    async ({ node }: Pick<RequestOptions, 'node'>) =>
      (await import('./status.ts')).welcome(node, program.version() ?? ''),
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

function withRetryOptions(command: Command): Command {
  return withNodeOptions(command)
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

const FORCE_FLAG = [
  '--force',
  'confirm a change that keeps less than a majority of the current nodes',
] as const;

const parseAddresses = (text: string, previous: Address[] = []) => [...previous, parseAddress(text)];

/** The names of one node have commas between them. */
const parseNodes = (text: string, previous: Address[][] = []) => [
  ...previous,
  text.split(',').map(parseAddress),
];

const RECOVERY_HELP = `
If a majority of the nodes is permanently lost: stop the clients, run \`quorate export --local\` on a survivor, stop all
old nodes, start a new cluster on empty data directories, and run \`quorate import\`. Read the steps first:
docs/backup.md#recover-from-a-lost-majority`;

const CLIENTS_HELP = `
Keep clients away until the restore has finished. A counter that a client creates first is skipped, and --overwrite
discards what the client wrote.`;

function addMemberCommands(program: Command): void {
  const members = withNodeOptions(program.command('members'))
    .helpCommand(true)
    .description('Show the nodes of a cluster, or change them while clients count.')
    .option('--json', 'for scripts: print what GET /config answers')
    .action(async (options: MembersOptions) => (await import('./members.ts')).showMembers(options));
  const options = () => members.opts<MembersOptions>();
  members
    .command('add')
    .description('Add nodes. Start them first, on empty data directories and without a config.')
    .argument('<address...>', 'where they are reached', parseAddresses)
    .action(async (nodes: Address[]) => (await import('./members.ts')).addMembers(nodes, options()));
  members
    .command('remove')
    .description('Remove nodes. They end by themselves when all their increments are counted.')
    .argument('<address...>', 'where they are reached', parseAddresses)
    .option(...FORCE_FLAG)
    .action(async (nodes: Address[], own: { force?: true }) =>
      (await import('./members.ts')).removeMembers(nodes, { ...options(), ...own }),
    );
  members
    .command('replace')
    .description('Put a new node in the place of another one. Twice the same address: its disk was lost.')
    .argument('<old>', 'address of the node that goes', parseAddress)
    .argument('<new>', 'address of the node that comes', parseAddress)
    .option(...FORCE_FLAG)
    .action(async (previous: Address, next: Address, own: { force?: true }) =>
      (await import('./members.ts')).replaceMember(previous, next, { ...options(), ...own }),
    );
  members
    .command('forget')
    .description('Give up removed nodes that are lost, and the increments that only they had.')
    .argument('<id-or-address...>', 'as `quorate members` shows them')
    .action(async (names: string[]) => (await import('./members.ts')).forgetMembers(names, options()));
}

function addBackupCommands(program: Command): void {
  withNodeOptions(program.command('export'))
    .description('Back up all counters, with their TTLs and rate limit windows.')
    .option('--output <file>', 'replace this file once the backup is complete (default: stdout)')
    .option('--local', 'without a majority: what this node alone knows, which may be old')
    .option('--data <directory>', 'the same from a data directory whose node does not run')
    .option('--json', 'for scripts: with --output, print the result as JSON')
    .addHelpText('after', RECOVERY_HELP)
    .action(async (options: ExportOptions) => (await import('./export.ts')).exportCounters(options));
  withNodeOptions(program.command('import'))
    .description('Restore a backup. Existing counters are skipped, so it is safe to retry at any node.')
    .argument('<file>', 'a backup written by `quorate export`, or - for stdin')
    .option('--overwrite', 'replace existing counters instead of skipping them')
    .option('--list-skipped', 'print each skipped counter to stdout, as a line of JSON')
    .option('--check', 'only verify the file; needs no cluster')
    .option(...JSON_FLAG)
    .addHelpText('after', CLIENTS_HELP)
    .action(async (file: string, options: ImportOptions) =>
      (await import('./import.ts')).importCounters(file, options),
    );
}

function addCertsCommand(program: Command): void {
  program
    .command('certs')
    .description(
      'Make an authority for the cluster, and a certificate for each node. Nothing is overwritten.',
    )
    .argument(
      '<address...>',
      'each node as the config lists it; several names of one: 10.0.0.1,db1',
      parseNodes,
    )
    .option('--dir <directory>', 'where the files are', 'certs')
    .option('--renew', 'make new certificates for nodes that have some, with the same keys', false)
    .option(...JSON_FLAG)
    .action(async (nodes: Address[][], options: CertsOptions) =>
      (await import('./certificates.ts')).makeCertificates(nodes, options),
    );
}

interface TokenOptions {
  readonly file: string;
  readonly json?: true;
}

const fileOption = () =>
  new Option('--file <file>', 'where the tokens are: what `quorate start --tokens` is given')
    .env('QUORATE_TOKENS')
    .default('quorate-tokens.json')
    .argParser(parsePath('file'));

const collect = (text: string, previous: string[]) => [...previous, text];

function addTokenCommands(program: Command): void {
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
      collect,
      [],
    )
    .option(
      '--add <beginning>',
      'changes the counters whose names begin so; "*": all. Can be repeated',
      collect,
      [],
    )
    .option('--admin', 'may do everything', false)
    .option('--new-counters <count>', 'begins at most so many counters in a minute, at each node', parseQuota)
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

function parseQuota(text: string): number {
  if (/^\d{1,7}$/.test(text)) return Number(text);
  throw new InvalidArgumentError('Expected a number from 0 to 9999999.');
}

export const program = new Command('quorate')
  .description('A highly available, replicated database of counters.')
  .version(manifest.version, '--version', 'print the version')
  .helpCommand(false)
  .showHelpAfterError('(more with --help)')
  .configureOutput({ outputError: reportUsageError })
  .configureHelp({ showGlobalOptions: true });

addNodeCommands(program);
addCounterCommands(program);
addInspectionCommands(program);
addMemberCommands(program);
addBackupCommands(program);
addCertsCommand(program);
addTokenCommands(program);

// Commander's own help command looks only one level deep, so `quorate help members add` would describe `members`.
program
  .command('help')
  .description('Show the help of a command.')
  .argument('[command...]', 'for example: members add')
  .action((names: readonly string[]) => {
    let command = program;
    for (const name of names) {
      const child = command.commands.find((one) => one.name() === name);
      command = child ?? command.error(`error: unknown command '${names.join(' ')}'`);
    }
    command.help();
  });
