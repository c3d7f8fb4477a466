/**
 * The entry point of the challenge executable. It receives only an ID and picks its own data directory. The bundle
 * places this file in the `lib` directory of the extracted archive.
 */
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import { idArgument, type Settings, settingOptions } from '../../settings.ts';
import { checkFileSystem } from '../../store/data-directory.ts';
import { runProgram } from '../exit.ts';
import { runNode } from '../run.ts';
import { candidateDirectories, chooseDirectory, extractionKeys } from './data-directory.ts';

interface ChallengeOptions extends Omit<Settings, 'id' | 'data'> {
  readonly data?: string;
}

const program = new Command('challenge-executable')
  .description(
    'Run a node of Quorate, a replicated counter database. It starts serving counters once any node has ' +
      'received the node list through POST /config.',
  )
  .addArgument(idArgument)
  .showHelpAfterError(
    'Usage: challenge-executable <id>, with a different ID for each node: 1, 2, … (see --help)',
  )
  .addHelpText(
    'after',
    `
Without --data, the data is stored next to the program. If that fails, the node
tries /var/tmp, /tmp, $TMPDIR, $HOME and the working directory. Each ID and each
extracted copy of the program has its own data.`,
  )
  .action(async (id: string, options: ChallengeOptions) => {
    await runNode({ ...options, id, data: options.data ?? (await findDirectory(id)) });
  });
for (const option of settingOptions()) program.addOption(option);

async function findDirectory(id: string): Promise<string> {
  const uid = process.getuid?.() ?? 0;
  const file = fileURLToPath(import.meta.url);
  const folder = dirname(dirname(file));
  const candidates = candidateDirectories({
    folder,
    ...(await extractionKeys(folder, file)),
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
