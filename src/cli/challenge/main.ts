/**
 * The command line of the challenge's executable. It gets only an id and finds a directory for the data
 * itself. The bundle puts this file into `lib` of the extracted folder.
 */
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import { idArgument, type Settings, settingOptions } from '../../settings.ts';
import { checkFileSystem } from '../../store/data-directory.ts';
import { runProgram } from '../exit.ts';
import { runNode } from '../run.ts';
import { candidateDirectories, chooseDirectory, extractionKey } from './data-directory.ts';

interface Options extends Omit<Settings, 'id' | 'data'> {
  readonly data?: string;
}

const program = new Command('challenge-executable')
  .description(
    'Run one node of Quorate, a replicated database of counters. It serves counters once a node has ' +
      'received all addresses by POST /config.',
  )
  .addArgument(idArgument)
  .showHelpAfterError(
    'Usage: challenge-executable <id>, with another id for each node: 1, 2, … (more with --help)',
  )
  .addHelpText(
    'after',
    `
Without --data, the data are beside the program. If that does not work, they are
in /var/tmp, /tmp, $TMPDIR, $HOME or the working directory. Each id has its own
data, and so has each extraction of the program.`,
  )
  .action(async (id: string, options: Options) => {
    await runNode({ ...options, id, data: options.data ?? (await findDirectory(id)) });
  });
for (const option of settingOptions()) program.addOption(option);

async function findDirectory(id: string): Promise<string> {
  const uid = process.getuid?.() ?? 0;
  const file = fileURLToPath(import.meta.url);
  const candidates = candidateDirectories({
    folder: dirname(dirname(file)),
    key: await extractionKey(file),
    uid,
    environment: process.env,
    cwd: workingDirectory(),
  });
  return chooseDirectory({ candidates, id, uid, attempt: checkFileSystem });
}

function workingDirectory(): string | null {
  try {
    return process.cwd();
  } catch {
    return null;
  }
}

runProgram(program);
