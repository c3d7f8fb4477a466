import { mkdir, open } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { eventually, freePorts, NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { diskTest, mountDisk, resizeDisk } from '../consensus/store/disk.ts';
import { firstLine, start } from '../consensus/store/programs/child.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { fullTest } from '../extent.ts';
import { traceCheck } from '../trace/examine.ts';
import { LONG_AMOUNT, rotateJournal } from './journal.ts';

const AT_ONCE = 32;

/** The node's last log entry. */
function lastLine({ log }: NodeProcess): Record<string, string> {
  return JSON.parse(log.trimEnd().split('\n').at(-1) ?? '');
}

/** Uses up all free space on the disk. */
async function fill(directory: string): Promise<void> {
  const file = await open(join(directory, 'filler'), 'w');
  const block = Buffer.alloc(65_536);
  try {
    for (;;) await file.write(block);
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'ENOSPC')) throw error;
  } finally {
    await file.close();
  }
}

/** Three nodes, of which `victim` has a 24 MB disk. Null if this user cannot mount one. */
async function withSmallDisk(t: ExecutionContext) {
  const cluster = await ProcessCluster.spawn(3, ['--minority', 'accept'], traceCheck());
  t.teardown(() => cluster.dispose());
  // Under concurrent load the lowest address leads new counters, so that node's disk gets the writes.
  const [victim, other] = cluster.nodes.toSorted((a, b) => (a.node < b.node ? -1 : 1));
  if (victim === undefined || other === undefined) throw new RangeError('too few nodes');
  await victim.stop('SIGKILL');
  await cluster.lose(victim);
  const disk = cluster.home(victim);
  await mkdir(disk);
  await mountDisk(t, disk, 'size=24m');
  t.teardown(async () => void (await victim.stop('SIGKILL')));
  await victim.start();
  await cluster.configure();
  return { cluster, victim, other, disk };
}

let created = 0;

/** Creates counters at `node` until one gets `status`. */
function createUntil(node: NodeProcess, status: number) {
  return eventually(`a new counter gets a ${status}`, async () => {
    const name = `new${++created}`;
    const request = { method: 'POST', body: '1', headers: { accept: 'application/json' } };
    const response = await fetch(`${node.url}/counter/${name}`, request);
    const json = await response.json();
    return response.status === status
      ? { name, json, outcome: response.headers.get('counter-outcome') }
      : null;
  });
}

function until(node: NodeProcess, path: string, wanted: RegExp) {
  return eventually(
    `${path} matches ${wanted}`,
    async () => wanted.test((await node.request('GET', path)).body) || null,
  );
}

diskTest(
  'all nodes serve while the leader is down to its reserve, until the others are no majority',
  async (t) => {
    const small = await withSmallDisk(t);
    const { cluster, victim, other, disk } = small;
    const third = cluster.nodes.find((node) => node !== victim && node !== other) as NodeProcess;
    await victim.request('POST', '/counter/before', '1');
    await eventually('the node leads', async () => {
      const { status } = await victim.request('PUT', '/leader', JSON.stringify({ node: victim.node }));
      return status === 200 || null;
    });
    await resizeDisk(disk, '12m');
    await until(victim, '/metrics', /^quorate_disk_full 1$/m);
    for (const [index, node] of [victim, other, third].entries()) {
      t.like(await node.request('POST', `/counter/plain${index}`, '1'), { status: 200, body: '1' });
      const keyed = { method: 'POST', body: '1', headers: { 'Idempotency-Key': `key${index}` } };
      t.is(await (await fetch(`${node.url}/counter/before`, keyed)).text(), `${index + 2}`);
    }
    const readiness = await victim.request('GET', '/readyz');
    t.is(readiness.status, 503);
    t.regex(readiness.body, /disk is full/);
    await until(victim, '/metrics', /^quorate_is_leader 0$/m);
    await Promise.all([other.ready(), third.ready()]);

    await third.stop('SIGKILL');
    for (const node of [victim, other]) {
      const rejected = await createUntil(node, 503);
      t.like(rejected, { json: { code: 'disk-full' }, outcome: 'not-counted' });
      t.is((await node.request('GET', `/counter/${rejected.name}/consistent_value`)).body, '0');
      t.is((await node.request('POST', '/counter/before', '1')).status, 200);
      // The cluster depends on the full node now, and load balancers must be able to send it deletes.
      await node.ready();
    }
    const { output } = await quorate('status', '--node', other.node);
    t.regex(output, /^Writes that need space are failing: node \d has a full disk/);
    await resizeDisk(disk, '24m');
    for (const node of [victim, other]) await createUntil(node, 200);
    t.regex(victim.log, /"disk is full".*"disk has space again"/s);
  },
);

diskTest(
  'a node exits with a clear error when another program fills its disk, and recovers without data loss',
  async (t) => {
    const small = await withSmallDisk(t);
    const { cluster, victim, other, disk } = small;
    try {
      const counters = Array.from({ length: AT_ONCE }, (_, at) => `c${at}`);
      for (const counter of ['before', ...counters])
        t.is((await victim.request('POST', `/counter/${counter}`, '1')).status, 200);
      await fill(disk);

      const acknowledged: string[] = [];
      const uncertain: string[] = [];
      const reasons: string[] = [];
      const increment = async (counter: string) => {
        const response = await victim.request('POST', `/counter/${counter}`, LONG_AMOUNT).catch(() => null);
        const isAcknowledged = response?.status === 200 || response?.status === 202;
        (isAcknowledged ? acknowledged : uncertain).push(counter);
        if (!isAcknowledged && response !== null) reasons.push(response.body);
      };
      while (uncertain.length === 0) await Promise.all(counters.map(increment));
      t.is(await victim.exited(), 74);
      for (const reason of reasons) t.regex(reason, /this node's store has failed/);
      const { message, reason = '', advice = '' } = lastLine(victim);
      t.is(message, 'exiting after a failure');
      t.true(reason.startsWith(`${disk}: the disk is full`), reason);
      t.regex(advice, /^The data is intact/);

      t.is((await other.request('POST', '/counter/after', '1')).status, 200);
      const read = async (counter: string) =>
        (await other.request('GET', `/counter/${counter}/consistent_value`)).body;
      t.is(await read('before'), '1');
      t.true(acknowledged.length > 0);
      for (const counter of counters) {
        const counted = Number(BigInt(await read(counter)) / BigInt(LONG_AMOUNT));
        const extra = counted - acknowledged.filter((one) => one === counter).length;
        t.true(extra === 0 || (extra === 1 && uncertain.includes(counter)), counter);
      }

      await resizeDisk(disk, '64m');
      await victim.start();
      await victim.ready();
      t.is((await victim.request('GET', '/counter/after/consistent_value')).body, '1');
    } catch (error) {
      t.log(cluster.logs);
      throw error;
    }
  },
);

fullTest('a hung disk does not prevent a node from exiting on SIGTERM', async (t) => {
  const cluster = await ProcessCluster.start(1);
  t.teardown(() => cluster.dispose());
  const [node] = cluster.nodes;
  if (node === undefined) throw new RangeError('no node');
  await firstLine(start(t, 'block', join(cluster.home(node), 'quorate.mdb')));
  await rotateJournal(cluster.home(node), (counter) =>
    node.request('POST', `/counter/${counter}`, LONG_AMOUNT),
  );
  t.is(await node.stop('SIGTERM'), null);
  t.like(lastLine(node), {
    message: 'exiting after a failure',
    reason: 'the disk has not responded for 10000 ms',
  });
});

test('a node whose disk hangs at startup says so, and starts once the disk responds', async (t) => {
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('1', port, await temporaryDirectory(t), []);
  t.teardown(async () => void (await node.stop('SIGKILL')));
  const started = node.start(`export NODE_OPTIONS=--import=${import.meta.resolve('./hung-disk.ts')}`);
  await eventually('a warning', async () => node.log.includes('"start is slow"') || null);
  t.regex(lastLine(node).advice ?? '', /disk/);
  node.signal('SIGCONT');
  await started;
});
