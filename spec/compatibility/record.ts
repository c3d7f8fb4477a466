/**
 * Usage: npm run fixtures -- VERSION [COMMIT] [--backup-only | --stored-data]
 *
 * Records the interfaces of COMMIT, or of the working tree, in releases/VERSION, along with a backup that its program takes, and its reports.
 * With --stored-data, it records the data directories of a cluster instead.
 */
import { execFileSync } from 'node:child_process';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { checkOut } from '../../testbed/check-out.ts';
import { configOf, freePorts, NodeProcess } from '../../testbed/cluster/processes.ts';
import { commandLineOf, documentedMetrics, type Names } from './names.ts';
import { compact } from './openapi.ts';
import { play, reportsOn, setStage } from './recording.ts';
import { FEBRUARY, JANUARY } from './scenario.ts';
import { recordStoredData } from './stored-data.ts';
import { declarationsOf, formatDeclarations } from './types.ts';

const ROOT = join(import.meta.dirname, '../..');

async function takeBackup(root: string, directory: string): Promise<Record<string, string>> {
  const setClock = await setStage(directory, JANUARY);
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, directory, [], join(root, 'src/quorate.mjs'));
  const exported = () =>
    execFileSync(process.execPath, [node.program, 'export', '--node', node.node], { encoding: 'utf8' });
  try {
    await node.start();
    await node.request('POST', '/config', configOf([node]));
    await node.ready();
    const { version } = JSON.parse(exported().split('\n')[0] as string);
    await play(node, version, 'earlier');
    await setClock(FEBRUARY);
    await play(node, version, 'requests');
    const backup = exported();
    const reports = (await reportsOn(backup, node)).map((report) => `${JSON.stringify(report)}\n`);
    return { 'backup.ndjson': backup, 'reports.ndjson': reports.join('') };
  } finally {
    await node.stop('SIGKILL');
  }
}

function formatNames(names: Names): string {
  const lines = Object.entries(names).map((entry) => entry.map((part) => JSON.stringify(part)).join(': '));
  return `{\n${lines.join(',\n')}\n}\n`;
}

const { values, positionals } = parseArgs({
  options: { 'backup-only': { type: 'boolean' }, 'stored-data': { type: 'boolean' } },
  allowPositionals: true,
});
const [version = '', commit] = positionals;
if (!/^\d+\.\d+\.\d+(-\w+)?$/.test(version))
  throw new Error('usage: npm run fixtures -- VERSION [COMMIT] [--backup-only | --stored-data]');

async function recordInterfaces(root: string, directory: string, release: string): Promise<void> {
  const files = await takeBackup(root, directory);
  if (!values['backup-only']) {
    files['openapi.ndjson'] = compact(
      (await import(join(root, 'src/protocols/http/openapi/document.ts'))).DOCUMENT,
    );
    files['types.txt'] = formatDeclarations(declarationsOf(root));
    files['metrics.json'] = formatNames(documentedMetrics(root));
    files['command-line.json'] = formatNames(await commandLineOf(root));
  }
  for (const [name, text] of Object.entries(files)) await writeFile(join(release, name), text);
}

const directory = await mkdtemp(join(tmpdir(), 'quorate-fixtures-'));
try {
  const root = commit === undefined ? ROOT : checkOut(commit, directory);
  const release = join(import.meta.dirname, 'releases', version);
  await mkdir(release, { recursive: true });
  if (values['stored-data']) await recordStoredData(root, directory, release);
  else await recordInterfaces(root, directory, release);
  console.log(`Wrote to ${release}`);
} finally {
  await rm(directory, { recursive: true });
}
