/**
 * Usage: npm run fixtures -- VERSION [COMMIT] [--backup-only]
 *
 * Records the interfaces of COMMIT, or of the working tree, in releases/VERSION, along with a backup that its program takes.
 */
import { execFileSync } from 'node:child_process';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { checkOut } from '../check-out.ts';
import { configOf, eventually, freePorts, NodeProcess } from '../cluster/processes.ts';
import { commandLineOf, documentedMetrics, type Names } from './names.ts';
import { compact } from './openapi.ts';
import { FEATURES, FEBRUARY, JANUARY, POLICIES, type Request, send } from './scenario.ts';
import { declarationsOf, formatDeclarations } from './types.ts';

const ROOT = join(import.meta.dirname, '../..');

async function sendAll(node: NodeProcess, requests: readonly Request[]): Promise<void> {
  for (const request of requests) {
    const response = await send(node.url, request);
    if (!response.startsWith('200')) throw new Error(`${request.join(' ')}: ${response}`);
  }
}

async function takeBackup(root: string, directory: string): Promise<string> {
  const [clock, policies] = [join(directory, 'clock'), join(directory, 'policies.yaml')];
  await writeFile(clock, JANUARY);
  await writeFile(policies, POLICIES);
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, directory, [], join(root, 'src/quorate.mjs'));
  // Version 1.0 has no policies, and would reject the option.
  node.before = `export CLOCK_FILE='${clock}' QUORATE_POLICIES='${policies}'`;
  NodeProcess.nodeFlags = ['--import', join(ROOT, 'examples/saas/clock.mjs')];
  const exported = () =>
    execFileSync(process.execPath, [node.program, 'export', '--node', node.node], { encoding: 'utf8' });
  try {
    await node.start();
    await node.request('POST', '/config', configOf([node]));
    await node.ready();
    // The probe fits once per month, so it shows when the node has a cluster time, and when that has moved.
    const awaitProbe = (month: string) =>
      eventually(`the cluster time is in ${month}`, async () =>
        /^200/.exec(await send(node.url, ['POST /counter/probe?limit=1/month', '1'])),
      );
    await awaitProbe('January');
    const { version } = JSON.parse(exported().split('\n')[0] as string);
    const features = FEATURES.filter(({ since }) => since <= version);
    await sendAll(
      node,
      features.flatMap(({ earlier = [] }) => earlier),
    );
    await writeFile(clock, FEBRUARY);
    await awaitProbe('February');
    await sendAll(
      node,
      features.flatMap(({ requests }) => requests),
    );
    return exported();
  } finally {
    await node.stop('SIGKILL');
  }
}

function formatNames(names: Names): string {
  const lines = Object.entries(names).map((entry) => entry.map((part) => JSON.stringify(part)).join(': '));
  return `{\n${lines.join(',\n')}\n}\n`;
}

const { values, positionals } = parseArgs({
  options: { 'backup-only': { type: 'boolean' } },
  allowPositionals: true,
});
const [version = '', commit] = positionals;
if (!/^\d+\.\d+\.\d+$/.test(version))
  throw new Error('usage: npm run fixtures -- VERSION [COMMIT] [--backup-only]');

const directory = await mkdtemp(join(tmpdir(), 'quorate-fixtures-'));
try {
  const root = commit === undefined ? ROOT : checkOut(commit, directory);
  const files: Record<string, string> = { 'backup.ndjson': await takeBackup(root, directory) };
  if (!values['backup-only']) {
    files['openapi.ndjson'] = compact((await import(join(root, 'src/http/openapi/document.ts'))).DOCUMENT);
    files['types.txt'] = formatDeclarations(declarationsOf(root));
    files['metrics.json'] = formatNames(documentedMetrics(root));
    files['command-line.json'] = formatNames(await commandLineOf(root));
  }
  const release = join(import.meta.dirname, 'releases', version);
  await mkdir(release, { recursive: true });
  for (const [name, text] of Object.entries(files)) await writeFile(join(release, name), text);
  console.log(`Wrote ${Object.keys(files).join(', ')} to ${release}`);
} finally {
  await rm(directory, { recursive: true });
}
