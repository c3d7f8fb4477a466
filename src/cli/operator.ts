/** The commands of an operator. They ask a running node, and import their code late: `quorate start` needs none. */
import { type Command, Option } from 'commander';
import type { Address } from '../cluster/configuration.ts';
import { parseAddress, tlsCaOption } from '../settings.ts';
import type { CertsOptions } from './certs.ts';
import type { ExportOptions } from './export.ts';
import type { ImportOptions } from './import.ts';
import type { MembersOptions } from './members.ts';

export const JSON_FLAG = ['--json', 'for scripts: print JSON'] as const;

/** With the options of all commands that ask a node. */
export const asking = (command: Command) =>
  command
    .addOption(
      new Option('--node <address>', 'the node to ask')
        .env('QUORATE_NODE')
        .default('127.0.0.1', '127.0.0.1:7777')
        .argParser(parseAddress),
    )
    .addOption(tlsCaOption('ask by TLS: certificate of the authority that the certificate of the node is by'))
    .hook('preAction', async (asked) => {
      const { tlsCa } = asked.opts<{ readonly tlsCa?: string }>();
      if (tlsCa !== undefined) await (await import('./ask.ts')).useTls(tlsCa);
    });

const FORCE_FLAG = [
  '--force',
  'confirm a change that keeps less than a majority of the current nodes',
] as const;

const parseAddresses = (text: string, earlier: Address[] = []) => [...earlier, parseAddress(text)];

/** The names of one node have commas between them. */
const parseNodes = (text: string, earlier: Address[][] = []) => [
  ...earlier,
  text.split(',').map(parseAddress),
];

const RECOVERY_HELP = `
If a majority of the nodes is permanently lost: stop the clients, run \`quorate export --local\` on a survivor, stop all
old nodes, start a new cluster on empty data directories, and run \`quorate import\`. Read the steps first:
docs/backup.md#recover-from-a-lost-majority`;

const CLIENTS_HELP = `
Keep clients away until the restore has finished. A counter that a client creates first is skipped, and --overwrite
discards what the client wrote.`;

export function addOperatorCommands(program: Command): void {
  const members = asking(program.command('members'))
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
    .action(async (former: Address, next: Address, own: { force?: true }) =>
      (await import('./members.ts')).replaceMember(former, next, { ...options(), ...own }),
    );
  members
    .command('forget')
    .description('Give up removed nodes that are lost, and the increments that only they had.')
    .argument('<id-or-address...>', 'as `quorate members` shows them')
    .action(async (names: string[]) => (await import('./members.ts')).forgetMembers(names, options()));

  asking(program.command('export'))
    .description('Back up all counters, with their TTLs and rate limit windows.')
    .option('--output <file>', 'replace this file once the backup is complete (default: stdout)')
    .option('--local', 'without a majority: what this node alone knows, which may be old')
    .option('--data <directory>', 'the same from a data directory whose node does not run')
    .option('--json', 'for scripts: with --output, print the result as JSON')
    .addHelpText('after', RECOVERY_HELP)
    .action(async (options: ExportOptions) => (await import('./export.ts')).exportCounters(options));
  asking(program.command('import'))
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
      (await import('./certs.ts')).makeCertificates(nodes, options),
    );
}
