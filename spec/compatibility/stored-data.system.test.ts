/** Opens the data directories that each release has left (see stored-data.ts), and compares every answer with that release's. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Manifest } from '../../src/consensus/store/directory/manifest.ts';
import { OLDEST_FORMAT, STORE_FORMAT } from '../../src/consensus/store/migrations/format.ts';
import { checkStore } from '../../src/consensus/store/repair/offline.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import { eventually, freePorts, NodeProcess, toleratePauses } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { createDirectory, temporaryDirectory } from '../consensus/store/temporary.ts';
import { featuresOf, setStage, withFieldsOf } from './recording.ts';
import { FEBRUARY, reportAt, send } from './scenario.ts';
import { type Answers, LOADED_COUNTERS, loadRequest } from './stored-data.ts';

const RELEASES = join(import.meta.dirname, 'releases');
const ARCHIVES = globSync('*/*.tar.gz', { cwd: RELEASES }).sort();
const IDS = ['1', '2', '3'];
/** The recording has ended by then. */
const RESTART = new Date(Date.parse(FEBRUARY) + 60_000).toISOString();

toleratePauses();
const stage = await createDirectory();
const setClock = await setStage(stage, RESTART);
test.after.always(() => rm(stage, { recursive: true }));

async function unpack(t: ExecutionContext, archive: string) {
  const data = await temporaryDirectory(t);
  execFileSync('tar', ['-xzf', join(RELEASES, archive), '--no-same-owner', '-C', data]);
  const answers: Answers = JSON.parse(readFileSync(join(data, 'answers.json'), 'utf8'));
  return { data, answers };
}

function formatOf(directory: string): number {
  const manifest = new Manifest(directory, true);
  const { format } = manifest;
  manifest.release();
  return format;
}

async function start(t: ExecutionContext, data: string, ids: readonly string[]): Promise<NodeProcess[]> {
  await setClock(RESTART);
  const ports = await freePorts(ids.length);
  const nodes = ids.map((id, at) => new NodeProcess(id, ports[at] as number, data, []));
  t.teardown(async () => void (await Promise.all(nodes.map((node) => node.stop('SIGKILL')))));
  await Promise.all(nodes.map((node) => node.start()));
  return nodes;
}

async function compareReports(
  t: ExecutionContext,
  { url }: NodeProcess,
  { reports }: Answers,
): Promise<void> {
  t.true(reports.length > 50);
  for (const [path, expected] of reports)
    t.deepEqual(withFieldsOf(expected, await reportAt(url, path)), expected, path);
}

/** No acknowledged request is lost, and a retry of each, acknowledged or not, counts it exactly once. */
async function compareLoad(t: ExecutionContext, { url }: NodeProcess, { load }: Answers): Promise<void> {
  for (let counter = 0; counter < LOADED_COUNTERS; counter += 1) {
    const numbers = [...load.keys()].filter((number) => number % LOADED_COUNTERS === counter);
    const read = async () =>
      Number((await send(url, [`GET /counter/load-${counter}/consistent_value`])).slice(4));
    t.true((await read()) >= numbers.filter((number) => load[number]).length);
    for (const response of await Promise.all(numbers.map((number) => send(url, loadRequest(number)))))
      t.regex(response, /^200 /);
    t.is(await read(), numbers.length);
  }
}

async function compareCluster(t: ExecutionContext, data: string, answers: Answers): Promise<void> {
  const nodes = await start(t, data, IDS);
  const [first, , last] = nodes as [NodeProcess, NodeProcess, NodeProcess];
  // All nodes have new addresses.
  const actors = nodes.map(({ node }) => node);
  await eventually('the nodes find each other', async () =>
    (await first.request('POST', '/config', JSON.stringify({ actors }))).status === 200 ? true : null,
  );
  for (const node of nodes) await node.ready();
  for (const node of nodes) await compareReports(t, node, answers);
  for (const [name, amount] of Object.entries(answers.pending))
    t.is(await send(last.url, [`GET /counter/${name}/consistent_value?nodes=all`]), `200 ${amount}`);
  await compareLoad(t, last, answers);
  for (const { name, checks } of featuresOf(answers.version))
    for (const [expected, ...request] of checks)
      t.regex(await send(last.url, request), expected, `${name}: ${request.join(' ')}`);
  for (const node of nodes) {
    t.is(await node.stop('SIGTERM'), 0);
    t.deepEqual((await checkStore(COUNTER_MACHINE, join(data, node.id))).damages, []);
    t.is(formatOf(join(data, node.id)), STORE_FORMAT);
  }
}

for (const archive of ARCHIVES)
  test(`the cluster in ${archive} gives the answers that its release gave`, async (t) => {
    const { data, answers } = await unpack(t, archive);
    await compareCluster(t, data, answers);
  });

test('a node that is killed at each step of its migration loses nothing', async (t) => {
  const { data, answers } = await unpack(t, '2.0.0/killed.tar.gz');
  const program = join(import.meta.dirname, '../consensus/store/programs/die.ts');
  for (const directory of IDS.map((id) => join(data, id)))
    for (let format = OLDEST_FORMAT + 1; format <= STORE_FORMAT; format += 1)
      for (const [phase, reached] of [
        [`migrate to ${format}`, format - 1],
        [`format ${format}`, format],
      ] as const) {
        t.is(spawnSync(process.execPath, [program, directory, phase]).signal, 'SIGKILL', phase);
        t.is(formatOf(directory), reached, phase);
        t.deepEqual((await checkStore(COUNTER_MACHINE, directory)).damages, [], phase);
      }
  await compareCluster(t, data, answers);
});

test('the continuous backups of each release restore its answers', async (t) => {
  for (const archive of ARCHIVES.filter((one) => one.endsWith('stopped.tar.gz'))) {
    const { data, answers } = await unpack(t, archive);
    // 2.0 has none.
    if (archive.startsWith('2.0.') && !existsSync(join(data, 'backups'))) continue;
    const [node] = (await start(t, data, ['restored'])) as [NodeProcess];
    const { code, errors } = await quorate('restore', join(data, 'backups'), '--members', node.node);
    t.is(code, 0, errors);
    await compareReports(t, node, answers);
  }
});

test('every store format that a release has written has a recording', async (t) => {
  const formats = new Set<number>();
  for (const archive of ARCHIVES) formats.add(formatOf(join((await unpack(t, archive)).data, '1')));
  const changelog = readFileSync(join(import.meta.dirname, '../../CHANGELOG.md'), 'utf8');
  if (changelog.includes('\n## Unreleased')) formats.add(STORE_FORMAT);
  const all = Array.from({ length: STORE_FORMAT - OLDEST_FORMAT + 1 }, (_, at) => OLDEST_FORMAT + at);
  t.deepEqual([...formats].sort(), all, 'run: npm run fixtures -- VERSION --stored-data');
});
