/**
 * The command tree and all help text. Importing this module runs nothing. Each action imports its implementation
 * lazily, so that `quorate start` doesn't load the other commands.
 */
import { Argument, Command, InvalidArgumentError, Option } from 'commander';
import { COUNTERS_PER_LIST, DEFAULT_TOP, MAX_NODES, MAX_TOP, UNLIMITED } from '../../base/limits.ts';
import { BUILD } from '../../base/observe/build.ts';
import type { Address } from '../../consensus/index.ts';
import { FIELDS, type NamedField, QUERY_FIELDS, SUBSCRIPTION_FIELDS } from '../../counter/policy/fields.ts';
import { digitsIn, InvalidBounds, type Syntax, spanOf } from '../../counter/policy/syntax.ts';
import {
  idArgument,
  parseAddress,
  parseCount,
  parseDuration,
  parseOutput,
  parsePath,
  policiesOption,
  settingOptions,
  storeArgument,
  tlsCaOption,
} from '../../service/settings.ts';
import type { PrefixAdvance } from './advance.ts';
import type { BackupsOptions } from './archives.ts';
import type { CheckOptions } from './check.ts';
import { reportUsageError } from './exit.ts';
import type { ImportOptions } from './import.ts';
import { defineLoad } from './load/options.ts';
import type { ClusterOptions } from './local-cluster.ts';
import type { MembersFlags } from './members.ts';
import { PITCH } from './output.ts';
import { startAction } from './start.ts';
import type { StatusOptions } from './status.ts';
import { DEFAULT_TARGETS, parseNodeOption, type Targets } from './targets.ts';
import type { TokenGrant } from './tokens.ts';

/** An action that imports a module and calls its function `name` with the command's arguments and options. */
function lazy<Name extends string>(
  load: () => Promise<Record<Name, (...args: never[]) => unknown>>,
  name: Name,
) {
  return async (...args: unknown[]) => {
    await (await load())[name](...(args as never[]));
  };
}

const AVAILABLE_FLAG = [
  '--available',
  'print the available stock: the value minus what negative holds reserve',
] as const;
const JSON_FLAG = ['--json', 'print the result as JSON'] as const;

/** Adds the options shared by all commands that connect to a node. */
const withNodeOptions = (command: Command, defaultNodes = '127.0.0.1:7777') =>
  command
    .addOption(
      new Option('--node <nodes>', 'address or URL of a node, or a comma-separated list for failover')
        .env('QUORATE_NODES')
        .default(DEFAULT_TARGETS, defaultNodes)
        .argParser(parseNodeOption),
    )
    .addOption(tlsCaOption('CA certificate used to verify the node (enables TLS)'))
    .hook('preAction', async (target) => {
      const { tlsCa } = target.opts<{ readonly tlsCa?: string }>();
      const { checkToken, useTls } = await import('./request.ts');
      checkToken();
      if (tlsCa !== undefined) await useTls(tlsCa);
    })
    .hook('postAction', async () => (await import('./request.ts')).disconnect());

function addStartCommand(program: Command): void {
  const start = program
    .command('start')
    .description(
      'Run a node. It starts serving counters once `quorate members add` or `quorate restore` has made it a member of a cluster.',
    )
    .addArgument(idArgument)
    .action(startAction);
  for (const option of settingOptions('quorate-data')) start.addOption(option);
}

function addCheckCommand(program: Command): void {
  const check = program
    .command('check')
    .description("Verify a stopped node's data directory and suggest next steps. Never modifies the data.")
    .addArgument(storeArgument)
    .option(...JSON_FLAG)
    .action(async (id: string, options: CheckOptions) => {
      process.exitCode = await (await import('./check.ts')).checkData(id, options);
    });
  const reinstate = program
    .command('reinstate')
    .description('Put a stopped node back on the data that it marked as damaged, if every record is intact.')
    .addArgument(storeArgument)
    .action(async (id: string, options: CheckOptions) =>
      (await import('./check.ts')).reinstateData(id, options),
    );
  for (const option of settingOptions('quorate-data')) {
    if (option.attributeName() === 'data')
      for (const command of [check, reinstate]) command.addOption(option);
  }
}

function addClusterCommand(program: Command): void {
  program
    .command('cluster')
    .description('Run a local cluster for development and testing. Try it with --demo.')
    .option('--nodes <count>', 'number of nodes', parseCount(MAX_NODES), 3)
    .option(
      '--data <directory>',
      'keep the data in this directory (default: a temporary directory, deleted on exit)',
    )
    .option(
      '--port <port>',
      "the first node's HTTP port (default: 7777, or any if it is in use)",
      parseCount(65_535),
    )
    .option(
      '--redis-port <port>',
      "the first node's Redis port (default: 6379, or any if it is in use)",
      parseCount(65_535),
    )
    .option(
      '--grpc-port <port>',
      "the first node's port for Envoy's rate limit service (default: disabled)",
      parseCount(65_535),
    )
    .addOption(policiesOption())
    .addOption(
      new Option(
        '--trace [directory]',
        'write one trace file per node to this directory, for the trace checker',
      )
        .env('QUORATE_TRACE')
        .preset('quorate-traces')
        .argParser(parseOutput('directory')),
    )
    .addOption(
      new Option(
        '--demo',
        'start with sample plans, customers and light traffic, all of which are deleted on exit',
      ).conflicts('data'),
    )
    .action(async (options: ClusterOptions, command: Command) => {
      // `npm start` sets QUORATE_POLICIES, which the demo ignores.
      if (options.demo && command.getOptionValueSource('policies') === 'cli')
        command.error("error: option '--demo' cannot be used with option '--policies <file>'");
      const { runCluster } = await import('./local-cluster.ts');
      process.exitCode = await runCluster(options);
    });
}

const NAME = 'counter name, such as shop/apples';

/** Commander prints an undescribed default as JSON, which can't represent a BigInt. */
const amountArgument = (description: string) =>
  new Argument('[amount]', description).argParser(parseInteger).default(1n, '1');

/** The node validates the value. */
function fieldOption({ name, placeholder, type, maxItems, format }: NamedField, help: string): Option {
  const option = new Option(
    `--${name.replace(/[A-Z]/, (letter) => `-${letter.toLowerCase()}`)} ${type === 'boolean' ? '[boolean]' : placeholder}`,
    help,
  );
  if (maxItems !== undefined) return option.argParser(collect);
  // A field with its own format has other values too, such as `unlimited`.
  return type === 'bigint' && format === undefined ? option.argParser(parseInteger) : option;
}

/** The bounds that the client doesn't take as text. */
const BOUND_PARSERS: Readonly<Record<string, (text: string, previous?: object[]) => unknown>> = {
  max: parseInteger,
  limit(text, previous = []) {
    const { max, period } = parseField(FIELDS.limit, text, 'limit');
    const window = typeof period === 'number' ? spanOf(period) : period;
    return [...previous, { max: max === UNLIMITED ? 'unlimited' : max, window }];
  },
  rate(text) {
    const { count, length } = parseField(FIELDS.rate, text, 'rate');
    return { count, period: spanOf(length) };
  },
};

function withBoundOptions(command: Command): Command {
  for (const field of QUERY_FIELDS) {
    const [option, parser] = [fieldOption(field, field.query.help), BOUND_PARSERS[field.name]];
    command.addOption(parser === undefined ? option : option.argParser(parser as never));
  }
  return command;
}

const NOTE_OPTION = ['--note <text>', "why you are making this change, for the customer's activity"] as const;

function parseField<T>({ parse }: Pick<Syntax<T>, 'parse'>, text: string, name: string): T {
  try {
    return parse(text, name);
  } catch (error) {
    throw error instanceof InvalidBounds ? new InvalidArgumentError(`${error.message}.`) : error;
  }
}

function withKeyOptions(command: Command): Command {
  return withRetryOptions(
    command
      .option(
        '--key <key>',
        'idempotency key, such as an order ID, which makes it safe to run the command again',
      )
      .option(
        '--retention <duration>',
        "how long the key is remembered (default: the nodes' --key-retention)",
      ),
  );
}

const orderOption = (help: string) => new Option('--order <order>', help).choices(['desc', 'asc']);

function addCounterCommands(program: Command): void {
  withKeyOptions(withBoundOptions(program.command('add')))
    .description('Add to a counter and print the new value. Retries are automatic and never double count.')
    .argument('<name>', NAME)
    .addArgument(amountArgument('integer to add; a negative amount requires --min'))
    .option('--saturate', 'add as much as --min and --max allow instead of rejecting the write')
    .action(lazy(() => import('./counters.ts'), 'add'));
  withKeyOptions(program.command('set'))
    .description("Atomically set a counter's value and TTL, and print the new value.")
    .argument('<name>', NAME)
    .argument('<value>', 'an integer, which may be negative', parseInteger)
    .option('--ttl <duration>', 'expire the counter after this duration, such as 60s (default: never)')
    .option(...NOTE_OPTION)
    .action(lazy(() => import('./counters.ts'), 'set'));
  withRetryOptions(program.command('get'))
    .description("Print a counter's value (linearizable read).")
    .argument('<name>', NAME)
    .option('--local', "read the node's local copy, which is faster and needs no majority but may be stale")
    .addOption(new Option(...AVAILABLE_FLAG).conflicts('local'))
    .action(lazy(() => import('./counters.ts'), 'get'));
  withKeyOptions(program.command('reset'))
    .description(
      'Reset a counter to 0 and print its previous value, or reset all counters under a prefix. Billed usage and credits stay.',
    )
    .argument('[name]', NAME)
    .option(
      '--prefix <prefix>',
      'reset every counter whose name starts with this, after asking',
      parseSelector,
    )
    .option('--dry-run', 'with --prefix, only count the counters')
    .option('-y, --yes', "with --prefix, don't ask")
    .option(
      '--erase',
      'also remove the usage history, the credits, the holds and the plan; only a backup can bring them back',
    )
    .option(...NOTE_OPTION)
    .action(lazy(() => import('./reset.ts'), 'reset'));
  withRetryOptions(withBoundOptions(program.command('quota')))
    .description(
      'Print the largest amount that fits now within these bounds and limits, or within the plan. Spends nothing.',
    )
    .argument('<name>', NAME)
    .action(lazy(() => import('./counters.ts'), 'quota'));
  withRetryOptions(program.command('ls'))
    .description("List counters by name, from the node's local data.")
    .argument('[prefix]', 'only list names that start with this prefix', '')
    .option('--limit <count>', 'maximum number of counters to list', parseCount(1_000_000_000))
    .option('--sum', 'print only the sum of the values')
    .option(...AVAILABLE_FLAG)
    .action(lazy(() => import('./counters.ts'), 'list'));
  withRetryOptions(program.command('rank'))
    .description("List the counters with the highest or the lowest values, from the node's local data.")
    .argument('[prefix]', 'only rank names that start with this prefix', '')
    .addOption(orderOption('desc for the highest values first, or asc for the lowest').default('desc'))
    .option('--limit <count>', 'number of counters', parseCount(COUNTERS_PER_LIST), 10)
    .option(...AVAILABLE_FLAG)
    .action(lazy(() => import('./rank.ts'), 'rank'));
  withRetryOptions(program.command('watch'))
    .description("Print a counter's current value, and then every change.")
    .argument('<name>', NAME)
    .option(...AVAILABLE_FLAG)
    .action(lazy(() => import('./counters.ts'), 'watch'));
  addChangesCommand(program);
}

function addChangesCommand(program: Command): void {
  withRetryOptions(program.command('changes'))
    .description('Print the latest state of each counter that has changed since a cursor, as NDJSON.')
    .option('--prefix <prefix>', 'only counters whose names start with this')
    .option('--follow', 'keep printing changes as they happen, through any outage')
    .option('--cursor <file>', 'continue from the cursor in this file, and update it', parsePath('file'))
    .option(
      '--after <cursor>',
      "where to start if there is no cursor file yet, or 'now' (default: all counters)",
    )
    .option('--at-most <value>', 'only counters at or below this value', parseInteger)
    .option('--at-least <value>', 'only counters at or above this value', parseInteger)
    .option('--available', 'compare those two with the available stock')
    .option(
      '--used <percentage>',
      "only counters that have used this share of a plan's limit, such as 80%",
      (text) => parseCount(9_999)(text.replace(/%$/, '')),
    )
    .action(lazy(() => import('./changes.ts'), 'changes'));
}

function addHoldCommands(program: Command): void {
  const hold = program
    .command('hold')
    .description(
      'Reserve an amount until it is committed or voided, or expires. Safe to run again with the same ID.',
    );
  const command = (name: string) =>
    hold.command(name).argument('<name>', NAME).argument('<id>', 'ID of the hold, such as a job ID');
  const withWriteOptions = (write: Command) =>
    withRetryOptions(
      write.option(
        '--retention <duration>',
        "how long the ID is remembered after the hold ends (default: the nodes' --key-retention)",
      ),
    );
  withWriteOptions(withBoundOptions(command('place')))
    .description(
      'Place a hold if its amount fits within the bounds and limits, together with all other holds.',
    )
    .addArgument(amountArgument('integer to reserve; a negative amount requires --min'))
    .option('--ttl <duration>', 'release the hold after this duration, from 1s to 24h (default: 60s)')
    .action(lazy(() => import('./holds.ts'), 'place'));
  withWriteOptions(command('commit'))
    .description('Count an amount and release the hold.')
    .argument('[amount]', 'integer to count (default: the amount that is held)', parseInteger)
    .option('--force', "count the amount even if the hold doesn't cover it and it exceeds a bound or limit")
    .action(lazy(() => import('./holds.ts'), 'commit'));
  withWriteOptions(command('void'))
    .description('Release a hold without counting it.')
    .action(lazy(() => import('./holds.ts'), 'voidHold'));
  withWriteOptions(command('extend'))
    .description("Postpone a live hold's expiry.")
    .option('--ttl <duration>', 'keep the hold for at least this long from now (default: 60s)')
    .action(lazy(() => import('./holds.ts'), 'extend'));
  withWriteOptions(command('resize'))
    .description("Change a live hold's amount. If the new one doesn't fit, it keeps the old one.")
    .argument('<amount>', 'integer to reserve instead, with the same sign', parseInteger)
    .option(
      '--revision <number>',
      "orders the hold's resizes (default: its current revision plus 1)",
      parseInteger,
    )
    .action(lazy(() => import('./holds.ts'), 'resize'));
  withRetryOptions(command('show'))
    .description("Print a hold's status (linearizable read).")
    .action(lazy(() => import('./holds.ts'), 'show'));
  withRetryOptions(hold.command('ls'))
    .description("List a counter's live holds: the amount, expiry and ID of each.")
    .argument('<name>', NAME)
    .option('--limit <count>', 'maximum number of holds to list', parseCount(1_000_000_000))
    .action(lazy(() => import('./holds.ts'), 'list'));
}

function addPlanCommands(program: Command): void {
  const plan = program.command('plan').description("Show or replace a customer's subscription.");
  const command = (name: string) =>
    plan.command(name).argument('<name>', 'name of a counter under a policy, such as api:acme');
  const set = command('set')
    .description(
      'Replace the whole subscription. Only its anchor, its zone and its revision stay if you omit them.',
    )
    .argument('<plan>', "one of the policy's plans; a policy without plans has one, named default");
  const rank = ({ name }: NamedField) => ['limit', 'anchor', 'zone'].indexOf(name);
  for (const field of SUBSCRIPTION_FIELDS.toSorted((a, b) => rank(b) - rank(a)))
    set.addOption(
      fieldOption(field, `${field.subscription.help}${field.subscription.isCycle ? ", or 'default'" : ''}`),
    );
  const revision = [
    '--revision <number>',
    'reject the change if the stored revision is higher',
    parseCount(Number.MAX_SAFE_INTEGER),
  ] as const;
  set
    .option(
      '--until <time>',
      "when --then takes over, such as 2027-02-01T00:00:00Z, or 'period-end' if the policy bills by the month or year",
    )
    .option('--then <plan>', 'what follows --until: a plan, or JSON such as {"plan": "pro", "blocked": true}')
    .option(...revision)
    .option(...NOTE_OPTION);
  withKeyOptions(set).action(lazy(() => import('./plans.ts'), 'set'));
  withRetryOptions(command('show'))
    .description("Explain whether a customer's calls are rejected, and why, with the plan and the usage.")
    .action(lazy(() => import('./plans.ts'), 'show'));
  withNodeOptions(plan.command('ls'))
    .description("List a plan's customers, or those of all plans, including the ones without usage.")
    .argument('[plan]', 'name of a plan, which need not be in the policy file anymore')
    .option('--prefix <prefix>', 'only counters whose names start with this, such as api:')
    .option('--json', 'print one JSON object per customer')
    .action(lazy(() => import('./customers.ts'), 'list'));
  withKeyOptions(command('clear'))
    .description("Return to the policy's default plan. The usage, the cycle and the overrides stay.")
    .option(...revision)
    .option(...NOTE_OPTION)
    .action(lazy(() => import('./plans.ts'), 'clear'));
}

function addOverrideCommands(program: Command): void {
  const override = program
    .command('override')
    .description('Raise, cap or block a customer, whatever their subscription is.');
  const command = (name: string) =>
    withKeyOptions(override.command(name))
      .argument('<name>', 'name of a counter under a policy, such as api:acme')
      .argument('<id>', 'ID of the override, such as launch')
      .option(...NOTE_OPTION);
  command('set')
    .description('Add an override, or replace the one with this ID.')
    .option(
      '--raise <size=value>',
      'raise a size, such as rate=500/1s or limit=9000/day; requires --until (repeatable)',
      collect,
    )
    .option('--cap <size=value>', 'cap a size, such as overage=1000 (repeatable)', collect)
    .option('--blocked', 'reject all new usage')
    .option('--until <time>', "when it ends, such as 2027-02-01T00:00:00Z or 'period-end' (default: never)")
    .action(lazy(() => import('./plans.ts'), 'setOverride'));
  command('end')
    .description('End an override now.')
    .action(lazy(() => import('./plans.ts'), 'endOverride'));
}

function addCreditCommands(program: Command): void {
  const credits = program
    .command('credits')
    .description("Grant, revoke or show a customer's prepaid credits. Safe to run again with the same ID.");
  const command = (name: string) =>
    credits
      .command(name)
      .argument('<name>', 'name of a counter under a policy with history, such as api:acme');
  const id = ['<id>', 'ID of the grant, such as that of its payment'] as const;
  withRetryOptions(command('grant'))
    .description('Add credits, which pay for usage after the allowance. An ID counts once.')
    .argument(...id)
    .argument('<amount>', 'a positive integer', parseInteger)
    .option('--expires <time>', 'a time such as 2027-06-01T00:00:00Z, or period-end (default: never)')
    .option(...NOTE_OPTION)
    .action(lazy(() => import('./credits.ts'), 'grant'));
  withRetryOptions(command('revoke'))
    .description('Take back what is left of a grant, or a part. It also applies to one that arrives later.')
    .argument(...id)
    .option(
      '--amount <total>',
      'the total to revoke, including earlier revocations (default: all)',
      parseInteger,
    )
    .option(...NOTE_OPTION)
    .action(lazy(() => import('./credits.ts'), 'revoke'));
  withRetryOptions(command('show'))
    .description('Print what became of each grant (linearizable read).')
    .action(lazy(() => import('./credits.ts'), 'show'));
  withRetryOptions(program.command('activity'))
    .description("Print who changed a customer's subscription, overrides and credits, newest first.")
    .argument('<name>', 'name of a counter under a policy, such as api:acme')
    .option('--limit <count>', 'print at most this many changes', parseCount(Number.MAX_SAFE_INTEGER), 100)
    .action(lazy(() => import('./credits.ts'), 'activity'));
}

function addInspectionCommands(program: Command): void {
  withNodeOptions(program.command('status'))
    .description('Show the state and load of each node.')
    .option('--watch', 'refresh twice per second')
    .option(...JSON_FLAG)
    .action(async (options: StatusOptions) => {
      process.exitCode = await (await import('./status.ts')).showStatus(options);
    });
  withNodeOptions(program.command('top'))
    .description(
      'Show which counters got the most requests and rejections in the last minute. For the highest values, use `quorate rank`.',
    )
    .showHelpAfterError(
      '(top counts requests; for the counters with the highest values, run: quorate rank PREFIX)',
    )
    .option('--limit <count>', 'number of counters in each list', parseCount(MAX_TOP), DEFAULT_TOP)
    .option(...JSON_FLAG)
    .action(lazy(() => import('./top.ts'), 'showTop'));
  withNodeOptions(program.command('bench'))
    .description('Measure increment throughput and latency. Writes to counters named bench/N.')
    .option('--seconds <count>', 'duration of the benchmark', parseCount(3_600), 10)
    .option('--clients <count>', 'number of connections, spread across the nodes', parseCount(1_000), 64)
    .option('--counters <count>', 'number of counters', parseCount(100_000), 100)
    .option(...JSON_FLAG)
    .action(lazy(() => import('./bench.ts'), 'bench'));
  withNodeOptions(program.command('welcome', { hidden: true })).action(async ({ node }: StatusOptions) =>
    (await import('./status.ts')).welcome(node, program.version() ?? ''),
  );
}

function addCompletionCommand(program: Command): void {
  program
    .command('completion')
    .description('Print a shell completion script for commands, options and counter names.')
    .addArgument(new Argument('<shell>', 'the shell to generate the script for').choices(['bash', 'zsh']))
    .addHelpText('after', '\nFor bash, add this to ~/.bashrc:   source <(quorate completion bash)')
    .action(async (shell: 'bash' | 'zsh') =>
      console.log((await import('./completion.ts')).completion(program, shell)),
    );
}

function withRetryOptions(command: Command): Command {
  return withNodeOptions(command)
    .addOption(
      new Option('--timeout <duration>', 'time limit for the request, including retries')
        .default(5_000, '5s')
        .argParser(parseDuration),
    )
    .option(...JSON_FLAG);
}

function parseInteger(text: string): bigint {
  const digits = digitsIn(text) ?? '';
  if (/^-?\d{1,30}$/.test(digits)) return BigInt(digits);
  throw new InvalidArgumentError('Expected an integer of at most 30 digits, such as 5.');
}

const FORCE_FLAG = [
  '--force',
  'confirm a change that keeps less than a majority of the current nodes',
] as const;

const parseAddresses = (text: string, previous: Address[] = []) => [...previous, parseAddress(text)];

/** Each argument is a comma-separated list of one node's addresses. */
const parseNodes = (text: string, previous: Address[][] = []) => [
  ...previous,
  text.split(',').map(parseAddress),
];

const RECOVERY_HELP = `
If a majority of the nodes is permanently lost: stop every survivor, and run \`quorate export --data\` on each. Then start
new nodes on empty data directories, and give \`quorate restore\` all of those files and your backups. Read the steps first:
docs/operate/restore.md#recover-from-a-lost-majority`;

function addLeaderCommand(program: Command): void {
  withNodeOptions(program.command('move-leader'))
    .description('Move the leadership to a node, where it stays until that node stops or fails.')
    .argument('[address]', 'address of the new leader', parseAddress)
    .option('--auto', 'let priorities and distances choose the leader again')
    .action(
      async (address: Address | undefined, options: { node: Targets; auto?: true }, command: Command) => {
        if ((address === undefined) !== (options.auto === true))
          command.error('error: specify either an address or --auto');
        await (await import('./members.ts')).moveLeader(address ?? null, options.node);
      },
    );
}

function addMemberCommands(program: Command): void {
  const members = withNodeOptions(program.command('members'))
    .helpCommand(true)
    .description("List the cluster's nodes, or change the membership without downtime.")
    .option('--json', 'print the members as JSON')
    .action(lazy(() => import('./members.ts'), 'showMembers'));
  const options = () => members.opts<MembersFlags>();
  members
    .command('add')
    .description('Add nodes to a cluster, or create one. Start the nodes first, with empty data directories.')
    .argument('<address...>', 'node addresses, as HOST or HOST:PORT', parseAddresses)
    .action(async (nodes: Address[]) => (await import('./members.ts')).addMembers(nodes, options()));
  members
    .command('remove')
    .description('Remove nodes. Each one exits once its pending increments are applied.')
    .argument('<address...>', 'node addresses, as HOST or HOST:PORT', parseAddresses)
    .option(...FORCE_FLAG)
    .action(async (nodes: Address[], own: { force?: true }) =>
      (await import('./members.ts')).removeMembers(nodes, { ...options(), ...own }),
    );
  members
    .command('replace')
    .description('Replace a node. If a node lost its disk, pass its address twice, and --forget.')
    .argument('<old>', 'address of the node to remove', parseAddress)
    .argument('<new>', 'address of the node to add', parseAddress)
    .option('--forget', "the old node's data is gone for good, so discard its pending increments")
    .option(...FORCE_FLAG)
    .action(async (previous: Address, next: Address, own: { force?: true; forget?: true }) =>
      (await import('./members.ts')).replaceMember(previous, next, { ...options(), ...own }),
    );
  members
    .command('forget')
    .description('Forget removed nodes that will never return, and discard their pending increments.')
    .argument('<id-or-address...>', 'removed nodes, as listed by `quorate members`')
    .action(async (names: string[]) => (await import('./members.ts')).forgetMembers(names, options()));
}

function addUsageCommand(program: Command): void {
  withNodeOptions(program.command('usage'))
    .description("Show a counter's usage by period, or report that of many counters for invoices.")
    .argument('[name]', 'the counter; omit it for a report')
    .option('--prefix <prefix>', 'report only the counters whose names start with this')
    .option('--unit <unit>', 'report only periods of an hour, day, week, month or year')
    .option('--at <time>', 'report the periods that contain this time (default: now)')
    .option('--ended <from..to>', 'report the periods that ended in this range; needs every node')
    .addOption(orderOption('rank the counters by their usage, with one row each'))
    .option('--limit <count>', 'with --order, the number of counters', parseCount(COUNTERS_PER_LIST))
    .option('--format <format>', 'csv or ndjson (default: csv, or ndjson with --json)')
    .option('--output <file>', 'replace this file once the report is complete (default: stdout)')
    .option(...JSON_FLAG)
    .action(lazy(() => import('./usage.ts'), 'usage'));
}

const LOCATION = "the nodes' --backup location";

/** Adds the options that select a moment from a location of backups. */
function withMomentOptions(command: Command): Command {
  return command
    .option(
      '--at <time>',
      'use the last backup at or before this time, such as 2027-02-01T09:30:00Z (default: the latest)',
    )
    .option(...CLUSTER_OPTION);
}

const CLUSTER_OPTION = [
  '--cluster <id>',
  'the cluster to use, if the location has backups of several',
] as const;

function parseAdvance(text: string, previous: PrefixAdvance[] = []): PrefixAdvance[] {
  const [, prefix, written = ''] = /^(.+)=(.*)$/s.exec(text) ?? [];
  const amount = digitsIn(written) ?? '';
  if (prefix !== undefined && /^[1-9]\d{0,29}$/.test(amount))
    return [...previous, { prefix, amount: BigInt(amount) }];
  throw new InvalidArgumentError('Expected a prefix and a positive integer, such as ids/=1000000.');
}

function parseSelector(text: string, previous: string[] = []): string[] {
  // An unset shell variable must not select every counter.
  if (text === '') throw new InvalidArgumentError('It must not be empty.');
  return collect(text, previous);
}

function addBackupCommands(program: Command): void {
  program
    .command('backups')
    .description('List the times that can be restored. Exits with 5 if a backup is damaged.')
    .argument('<location>', `${LOCATION}: s3://BUCKET/PREFIX or a directory`)
    .option('--verify', 'read every file, and check its checksum')
    .option(...CLUSTER_OPTION)
    .option(...JSON_FLAG)
    .action(async (location: string, options: BackupsOptions) => {
      process.exitCode = await (await import('./archives.ts')).listBackups(location, options);
    });
  withMomentOptions(withNodeOptions(program.command('restore'), 'the members'))
    .description('Create a cluster from a backup. It serves no client until that is done. Safe to run again.')
    .argument(
      '<backup...>',
      `${LOCATION}, an exported file, or - for stdin; with several, each counter comes from the one that has it latest`,
    )
    .requiredOption(
      '--members <addresses>',
      'comma-separated nodes of the new cluster, started with empty data directories',
      (text) => [...new Set(text.split(',').map(parseAddress))],
    )
    .option(
      '--advance <prefix=amount>',
      'add this amount to the counters with this prefix, so that they hand out no ID twice (repeatable)',
      parseAdvance,
    )
    .option(...JSON_FLAG)
    .action(lazy(() => import('./restore.ts'), 'restoreCluster'));
  withMomentOptions(withNodeOptions(program.command('import')))
    .description(
      "Add a backup's counters to a live cluster, or bring back an erased customer. Exits with 4 if one exists and differs. Safe to run again.",
    )
    .argument('<backup>', `${LOCATION}, an exported file, or - for stdin`)
    .option(
      '--counter <name>',
      'import only this counter, with its keys, holds and activity (repeatable)',
      parseSelector,
    )
    .option(
      '--prefix <prefix>',
      'import only the counters whose names start with this (repeatable)',
      parseSelector,
    )
    .option('--overwrite', 'replace existing counters, keys and holds instead of skipping them')
    .option('--list-skipped', 'print each skipped counter to stdout, as a line of JSON')
    .option('--check', 'only verify the backup; needs no cluster')
    .option('--policies <file>', 'with --check, name the subscriptions that are invalid under these policies')
    .option(...JSON_FLAG)
    .action(async (backup: string, options: ImportOptions) => {
      process.exitCode = await (await import('./import.ts')).importCounters(backup, options);
    });
  withNodeOptions(program.command('export'))
    .description('Write all counters to a file, with their TTLs, rate limits, idempotency keys and holds.')
    .option('--output <file>', 'replace this file once the backup is complete (default: stdout)')
    .option('--local', "export the node's local data, which needs no majority but may be stale")
    .option('--data <directory>', "export directly from a stopped node's data directory")
    .option('--json', 'with --output, print the result as JSON')
    .addHelpText('after', RECOVERY_HELP)
    .action(lazy(() => import('./export.ts'), 'exportCounters'));
}

function addCertsCommand(program: Command): void {
  program
    .command('certs')
    .description('Create a CA for the cluster and a TLS certificate for each node. Never overwrites a key.')
    .argument(
      '<address...>',
      'node addresses; if a node has several, separate them with commas, as in 10.0.0.1,db1',
      parseNodes,
    )
    .option('--dir <directory>', 'directory for the certificates and keys', 'certs')
    .option('--renew', 'reissue the certificates of existing nodes, keeping their keys', false)
    .option(...JSON_FLAG)
    .action(lazy(() => import('./certificates.ts'), 'makeCertificates'));
}

interface TokenOptions {
  readonly file: string;
  readonly json?: true;
}

const fileOption = () =>
  new Option('--file <file>', 'token file, as passed to `quorate start --tokens`')
    .env('QUORATE_TOKENS')
    .default('quorate-tokens.json')
    .argParser(parsePath('file'));

const collect = (text: string, previous: string[] = []) => [...previous, text];

function addPoliciesCommand(program: Command): void {
  const policies = program
    .command('policies')
    .description('Check a policy file, which defines the plans and their limits.');
  withNodeOptions(policies.command('check'))
    .description(
      'Validate a policy file, and show the policy and the plans that each name gets. With --node, also list the customers whom it would break.',
    )
    .argument('<file>', 'the YAML file')
    .argument('[names...]', 'counter names, such as api:acme')
    .option(...JSON_FLAG)
    .action(lazy(() => import('./policies.ts'), 'checkPolicies'));
}

function addTokenCommands(program: Command): void {
  const tokens = program
    .command('tokens')
    .description('Manage access tokens. Nodes reload the token file within a second.');
  tokens
    .command('add')
    .description('Create a token and print it.')
    .argument('<name>', 'name that identifies the client, such as shop')
    .option(
      '--read <prefix>',
      'allow reading counters with this prefix, or "*" for all (repeatable)',
      collect,
      [],
    )
    .option(
      '--add <prefix>',
      'allow writing counters with this prefix, or "*" for all (repeatable)',
      collect,
      [],
    )
    .option(
      '--assign <prefix>',
      'allow changing the plans and credits of counters with this prefix and, with --add, lowering or erasing their usage (repeatable)',
      (prefix: string, earlier: string[] = []) => collect(prefix, earlier),
    )
    .option('--admin', 'allow everything, including membership changes and imports', false)
    .option(
      '--new-counters <count>',
      'maximum number of counters the token can create per minute on each node',
      parseCount(9_999_999, 0),
    )
    .option(
      '--new-keys <count>',
      'maximum number of idempotency keys, holds and account changes the token can store per minute on each node',
      parseCount(9_999_999, 0),
    )
    .addOption(fileOption())
    .option(...JSON_FLAG)
    .action(async (name: string, { file, json, ...rights }: TokenOptions & TokenGrant) =>
      (await import('./tokens.ts')).addToken(file, name, rights, json),
    );
  tokens
    .command('list')
    .description('List tokens and their permissions.')
    .addOption(fileOption())
    .option(...JSON_FLAG)
    .action(async ({ file, json }: TokenOptions) => (await import('./tokens.ts')).listTokens(file, json));
  tokens
    .command('remove')
    .description('Revoke a token.')
    .argument('<name>', 'name of the token')
    .addOption(fileOption())
    .option(...JSON_FLAG)
    .action(async (name: string, { file, json }: TokenOptions) =>
      (await import('./tokens.ts')).removeToken(file, name, json),
    );
}

export function createProgram(): Command {
  const program = new Command('quorate')
    .description(`${PITCH}.`)
    .version(BUILD.version, '--version', 'print the version and the commit')
    .helpCommand(false)
    .showHelpAfterError('(run with --help for usage)')
    .configureOutput({ outputError: reportUsageError })
    .configureHelp({ showGlobalOptions: true });

  program.commandsGroup('Customers and plans:');
  addPlanCommands(program);
  addOverrideCommands(program);
  addCreditCommands(program);
  addUsageCommand(program);
  addPoliciesCommand(program);

  program.commandsGroup('Counters and limits:');
  addCounterCommands(program);
  addHoldCommands(program);
  defineLoad(withNodeOptions(program.command('load')));

  program.commandsGroup('Cluster:');
  addClusterCommand(program);
  addStartCommand(program);
  addMemberCommands(program);
  addLeaderCommand(program);
  addInspectionCommands(program);

  program.commandsGroup('Backup and recovery:');
  addBackupCommands(program);
  addCheckCommand(program);

  program.commandsGroup('Security:');
  addTokenCommands(program);
  addCertsCommand(program);

  program.commandsGroup('Other:');
  addCompletionCommand(program);
  // Commander's own help command looks only one level deep, so `quorate help members add` would describe `members`.
  program
    .command('help')
    .description('Show help for a command.')
    .argument('[command...]', 'for example: members add')
    .action((names: readonly string[]) => {
      let command = program;
      for (const name of names) {
        const child = command.commands.find((one) => one.name() === name);
        command = child ?? command.error(`error: unknown command '${names.join(' ')}'`);
      }
      command.help();
    });
  return program;
}

export const program = createProgram();
