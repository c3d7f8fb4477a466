/**
 * Usage: npm run fixtures -- VERSION [COMMIT] [--backup-only]
 *
 * Records the interfaces of COMMIT, or of the working tree, in releases/VERSION, along with a backup that its program takes, and its reports.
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
import { FEATURES, FEBRUARY, JANUARY, POLICIES, type Request, reportAt, send } from './scenario.ts';
import { declarationsOf, formatDeclarations } from './types.ts';

const ROOT = join(import.meta.dirname, '../..');

async function sendAll(node: NodeProcess, requests: readonly Request[]): Promise<void> {
  for (const request of requests) {
    const response = await send(node.url, request);
    if (!response.startsWith('200')) throw new Error(`${request.join(' ')}: ${response}`);
  }
}

/** One line for each report on the counters of `backup`: its path, and its response. */
async function reportsOn(backup: string, { url }: NodeProcess): Promise<string> {
  const names = new Set<string>(
    backup
      .trim()
      .split('\n')
      .flatMap((line) => JSON.parse(line).name ?? []),
  );
  const paths = [...names].flatMap((name) =>
    [
      'consistent_value',
      ...(name.includes(':') ? ['plan', 'quota', 'usage', 'credits', 'holds', 'activity'] : []),
    ].map((report) => `/counter/${encodeURIComponent(name)}/${report}`),
  );
  let lines = '';
  for (const path of ['/usage', '/usage?ended=2030-01-01..2030-02-02', ...paths]) {
    const report = await reportAt(url, path);
    if (report !== null) lines += `${JSON.stringify([path, report])}\n`;
  }
  return lines;
}

/** Makes `new Date()` follow the settable clock too, which dates the backup. */
const DATES =
  'data:text/javascript,Date=new Proxy(Date,{construct:(D,given)=>new D(...(given.length&&given||[D.now()]))})';

async function takeBackup(root: string, directory: string): Promise<Record<string, string>> {
  const [clock, policies] = [join(directory, 'clock'), join(directory, 'policies.yaml')];
  await writeFile(clock, JANUARY);
  await writeFile(policies, POLICIES);
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, directory, [], join(root, 'src/quorate.mjs'));
  // Version 1.0 has no policies, and would reject the option.
  node.before = `export CLOCK_FILE='${clock}' QUORATE_POLICIES='${policies}'`;
  NodeProcess.nodeFlags = ['--import', join(ROOT, 'examples/saas/clock.mjs'), '--import', DATES];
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
    const features = FEATURES.filter(({ since, until = Infinity }) => since <= version && version <= until);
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
    const backup = exported();
    return { 'backup.ndjson': backup, 'reports.ndjson': await reportsOn(backup, node) };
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
if (!/^\d+\.\d+\.\d+(-\w+)?$/.test(version))
  throw new Error('usage: npm run fixtures -- VERSION [COMMIT] [--backup-only]');

const directory = await mkdtemp(join(tmpdir(), 'quorate-fixtures-'));
try {
  const root = commit === undefined ? ROOT : checkOut(commit, directory);
  const files = await takeBackup(root, directory);
  if (!values['backup-only']) {
    files['openapi.ndjson'] = compact(
      (await import(join(root, 'src/protocols/http/openapi/document.ts'))).DOCUMENT,
    );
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
