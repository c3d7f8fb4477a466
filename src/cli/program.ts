/** The tree of all commands. Importing it runs nothing. */
import { Command } from 'commander';
import manifest from '../../package.json' with { type: 'json' };
import { MAX_NODES } from '../limits.ts';
import { idArgument, isOpen, parseCount, type Settings, settingOptions } from '../settings.ts';
import type { CheckOptions } from './check.ts';
import { addCounterCommands } from './counter-commands.ts';
import type { ClusterOptions } from './local-cluster.ts';
import { addOperatorCommands } from './operator.ts';
import { runNode, tellMistake } from './run.ts';
import { addTokenCommands } from './token-commands.ts';

export const program = new Command('quorate')
  .description('A highly available, replicated database of counters.')
  .version(manifest.version, '--version', 'print the version')
  .helpCommand(false)
  .showHelpAfterError('(more with --help)')
  .configureOutput({ outputError: tellMistake })
  .configureHelp({ showGlobalOptions: true });

const TO_CLOSE =
  'Other machines can read and change all counters. Start the node with --tokens FILE, which `quorate tokens add` makes, ' +
  'and with --secret FILE or --tls-ca FILE. Or let a firewall close the port.';

const start = program
  .command('start')
  .description('Run one node. It serves counters once `quorate members add` has named all nodes.')
  .addArgument(idArgument)
  .action(async (id: string, options: Omit<Settings, 'id'>) => {
    const log = await runNode({ ...options, id });
    if (isOpen(options)) log('warn', 'open to everybody', { advice: TO_CLOSE });
  });
for (const option of settingOptions('quorate-data')) start.addOption(option);

const checking = program
  .command('check')
  .description('Verify the data of a node that does not run, and say what to do. Changes nothing.')
  .addArgument(idArgument)
  .option('--json', 'for scripts')
  .action(async (id: string, options: CheckOptions) => {
    process.exitCode = await (await import('./check.ts')).checkData(id, options);
  });
for (const option of settingOptions('quorate-data')) {
  if (option.attributeName() === 'data') checking.addOption(option);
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

addCounterCommands(program);
addOperatorCommands(program);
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
