/** Records the data directories of a cluster of three, with the answers that its own release gave. stored-data.system.test.ts opens them. */
import { execFileSync } from 'node:child_process';
import { existsSync, globSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { compareVotes } from '../../src/consensus/paxos/ballot.ts';
import { withStoredSnapshot } from '../../src/consensus/store/repair/offline.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import { eventually, NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { play, type Report, reportsOn, setStage } from './recording.ts';
import { FEBRUARY, JANUARY, type Request, send } from './scenario.ts';

/** How the nodes ended: with SIGTERM, or with SIGKILL under load. Each is an archive of that name. */
const ENDINGS = ['stopped', 'killed'] as const;

/** The file `answers.json` of an archive. */
export interface Answers {
  /** The version of the release's backups, which selects the features of scenario.ts. */
  readonly version: number;
  readonly reports: readonly Report[];
  /** The counters that have only an increment that node 1 has acknowledged with 202. */
  readonly pending: Readonly<Record<string, string>>;
  /** For each `loadRequest` that was sent, whether it got a 200. */
  readonly load: readonly boolean[];
}

export const LOADED_COUNTERS = 16;

export function loadRequest(number: number): Request {
  return [`POST /counter/load-${number % LOADED_COUNTERS}`, '1', `load-${number}`];
}

const PENDING = { 'pending-1': '7', 'pending-2': '11' };

/** Has a release move all records of a stopped node to its data file. With a journal of one byte, each write is a checkpoint. */
function checkpoint(root: string, directory: string): void {
  const [store, machine] = [
    ['src/consensus/store/lmdb-store.ts', 'src/store/lmdb-store.ts'],
    ['src/counter/machine.ts'],
  ].map((paths) => JSON.stringify(paths.map((path) => join(root, path)).find(existsSync) ?? 'node:os'));
  const program = `
    const [{ openLmdbStore }, { COUNTER_MACHINE: machine }] = [await import(${store}), await import(${machine})];
    const store = await openLmdbStore({ machine, directory: process.argv[1], durability: 'disk', journalBytes: 1 });
    const write = { counters: [], allPending: [], shared: store.shared(), membership: null };
    for (const _ of [1, 2, 3]) await new Promise((resolve, reject) => store.write(write, (error) => (error ? reject(error) : resolve())));
    await store.close();`;
  execFileSync(process.execPath, ['--input-type=module', '--eval', program, directory]);
}

/** Freezes the other nodes in the middle of a load, which leaves the leader with open votes. Resolves once the requests have ended. */
async function loadUntilFrozen(leader: NodeProcess, others: readonly NodeProcess[]): Promise<boolean[]> {
  const load: boolean[] = [];
  const caller = async () => {
    for (let isServed = true; isServed;) {
      const number = load.push(false) - 1;
      if (number === 400) for (const node of others) node.signal('SIGSTOP');
      isServed = (await send(leader.url, loadRequest(number))).startsWith('200');
      load[number] = isServed;
    }
  };
  await Promise.all(Array.from({ length: LOADED_COUNTERS }, caller));
  return load;
}

async function hasOpenVotes(directory: string): Promise<boolean> {
  return withStoredSnapshot(
    COUNTER_MACHINE,
    directory,
    () => {},
    async (snapshot) =>
      Iterator.from(snapshot.counters()).some(
        ([, { register }]) => compareVotes(register.vote, register.chosen) > 0,
      ),
  );
}

/** January's records end up in LMDB, and February's in the journal. */
async function fill(cluster: ProcessCluster, root: string, setClock: (time: string) => Promise<void>) {
  const { nodes } = cluster;
  const first = nodes[0] as NodeProcess;
  const exported = async () => (await first.request('GET', '/export')).body;
  const { version } = JSON.parse((await exported()).split('\n')[0] as string);
  await play(first, version, 'earlier');
  for (const node of nodes) await node.stop('SIGTERM');
  for (const node of nodes) checkpoint(root, cluster.home(node));
  await setClock(FEBRUARY);
  const hasBackups = existsSync(join(root, 'src/service/backup/continuous.ts'));
  if (hasBackups)
    first.extraFlags = ['--backup', join(cluster.directory, 'backups'), '--backup-interval', '1s'];
  await Promise.all(nodes.map((node) => node.start()));
  await Promise.all(nodes.map((node) => node.ready()));
  const nextBackup = async () => {
    const files = () => globSync('backups/*/*/*.gz', { cwd: cluster.directory }).length;
    // The file in progress may have begun earlier.
    const wanted = files() + 2;
    if (hasBackups) await eventually('a backup is stored', async () => files() >= wanted || null);
  };
  await nextBackup();
  await play(first, version, 'requests');
  await nextBackup();
  return { version, reports: await reportsOn(await exported(), first) };
}

/** Writes the archives of the code in `root` to the directory `release`. */
export async function recordStoredData(root: string, scratch: string, release: string): Promise<void> {
  // The test starts the nodes on other ports, and they dial the recorded addresses until they learn of that.
  NodeProcess.host = '127.18.0.1';
  const setClock = await setStage(scratch, JANUARY);
  for (const ending of ENDINGS) await record(root, setClock, ending, join(release, `${ending}.tar.gz`));
}

async function record(
  root: string,
  setClock: (time: string) => Promise<void>,
  ending: (typeof ENDINGS)[number],
  file: string,
): Promise<void> {
  await setClock(JANUARY);
  const cluster = await ProcessCluster.start(
    3,
    ['--minority', 'accept'],
    false,
    join(root, 'src/quorate.mjs'),
  );
  try {
    const [first, ...others] = cluster.nodes as [NodeProcess, ...NodeProcess[]];
    const filled = await fill(cluster, root, setClock);
    await eventually('node 1 leads', async () => {
      return (
        (await first.request('PUT', '/leader', JSON.stringify({ node: first.node }))).status === 200 || null
      );
    });
    const signal = ending === 'killed' ? 'SIGKILL' : 'SIGTERM';
    const load = ending === 'killed' ? await loadUntilFrozen(first, others) : [];
    for (const node of others) await node.stop(signal);
    for (const [name, amount] of Object.entries(PENDING)) {
      const response = await send(first.url, [`POST /counter/${name}`, amount]);
      if (!response.startsWith('202')) throw new Error(`${name}: ${response}`);
    }
    await first.stop(signal);
    if (ending === 'killed' && !(await hasOpenVotes(cluster.home(first)))) throw new Error('no vote is open');
    const answers: Answers = { ...filled, pending: PENDING, load };
    await writeFile(join(cluster.directory, 'answers.json'), JSON.stringify(answers));
    await rm(file, { force: true });
    execFileSync('tar', [
      '-czf',
      file,
      '--owner=0',
      '--group=0',
      '--numeric-owner',
      '-C',
      cluster.directory,
      '.',
    ]);
  } finally {
    await cluster.dispose();
  }
}
