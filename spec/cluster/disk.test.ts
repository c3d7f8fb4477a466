import { mkdir, open } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { slowTest } from '../extent.ts';
import { mountDisk, resizeDisk } from '../store/disk.ts';
import { firstLine, start } from '../store/programs/child.ts';
import { LONG_AMOUNT, rotateJournal } from './journal.ts';
import { type NodeProcess, ProcessCluster } from './processes.ts';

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

test('a node exits with a clear error when its disk is full, and recovers without data loss once space is freed', async (t) => {
  const cluster = await ProcessCluster.spawn(3, [], true);
  t.teardown(() => cluster.dispose());
  // Under concurrent load the lowest address leads new counters, so that node's disk gets the writes.
  const [victim, other] = cluster.nodes.toSorted((a, b) => (a.node < b.node ? -1 : 1));
  if (victim === undefined || other === undefined) throw new RangeError('too few nodes');
  await victim.stop('SIGKILL');
  await cluster.lose(victim);
  const disk = cluster.home(victim);
  await mkdir(disk);
  if (!(await mountDisk(t, disk, 'size=24m'))) return;
  try {
    await victim.start();
    for (const node of cluster.nodes) await node.request('POST', '/config', cluster.config);
    await Promise.all(cluster.nodes.map((node) => node.ready()));
    t.is((await victim.request('POST', '/counter/before', '1')).status, 200);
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
    for (let round = 0; uncertain.length === 0; round += 1) {
      await Promise.all(Array.from({ length: AT_ONCE }, (_, at) => increment(`c${round}-${at}`)));
    }
    t.is(await victim.exited(), 74);
    for (const reason of reasons) t.regex(reason, /this node's store has failed/);
    const { message, reason = '', advice = '' } = lastLine(victim);
    t.is(message, 'exiting after a failure');
    t.true(reason.startsWith(`${disk}: a write failed`), reason);
    t.regex(advice, /has free space, then restart the node/);

    t.is((await other.request('POST', '/counter/after', '1')).status, 200);
    const read = async (counter: string) =>
      (await other.request('GET', `/counter/${counter}/consistent_value`)).body;
    t.is(await read('before'), '1');
    t.true(acknowledged.length > 0);
    t.deepEqual(new Set(await Promise.all(acknowledged.map(read))), new Set([LONG_AMOUNT]));
    for (const total of await Promise.all(uncertain.map(read))) t.true(['0', LONG_AMOUNT].includes(total));

    await resizeDisk(disk, '64m');
    await victim.start();
    await victim.ready();
    t.is((await victim.request('GET', '/counter/after/consistent_value')).body, '1');
  } catch (error) {
    t.log(cluster.logs);
    throw error;
  } finally {
    await victim.stop('SIGKILL');
  }
});

slowTest('a hung disk does not prevent a node from exiting on SIGTERM', async (t) => {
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
