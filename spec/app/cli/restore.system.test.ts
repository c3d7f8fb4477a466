import { readFile } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { exportCounters } from '../../../src/app/cli/export.ts';
import { importCounters } from '../../../src/app/cli/import.ts';
import { restoreCluster } from '../../../src/app/cli/restore.ts';
import { DEFAULT_TARGETS } from '../../../src/app/cli/targets.ts';
import { firstMembership } from '../../../src/consensus/cluster/membership.ts';
import { openLmdbStore } from '../../../src/consensus/store/lmdb-store.ts';
import { INITIAL_SHARED_STATE, type StoreWrite } from '../../../src/consensus/store/store.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { cut, heal, type Machine, machinesInRealTime } from '../../consensus/membership/machines.ts';
import { chosen, counterWrite, idOf, nothing, persist, writeOf } from '../../consensus/store/samples.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { backupOf, fileWith } from './backups.ts';

/** The commands run in this process, so the tests are serial and share the console. */
let printed: string[] = [];
console.log = console.error = (line: string) => void printed.push(line);

const BACKUP = await backupOf([{ name: 'b', value: '7' }]);
const backup: string = JSON.parse(BACKUP.trim().split('\n').at(-1) as string).sha256;
const CLOSED = /^503 .*the cluster is being restored/;

async function restore(files: readonly string[], nodes: readonly Machine[], node = DEFAULT_TARGETS) {
  printed = [];
  await restoreCluster(files, { members: nodes.map(({ address }) => address), node });
  return printed.join('\n');
}

/** Three nodes as the command leaves them if it is interrupted right after it has created their cluster. */
async function awaiting(t: ExecutionContext) {
  const [a, b, c, d] = await machinesInRealTime(t, 0);
  await a.configure([a, b, c], { backup });
  for (const node of [a, b, c]) for (const path of ['/readyz', '/usage']) await node.says(path, CLOSED);
  return { nodes: [a, b, c] as const, spare: d, file: await fileWith(t, BACKUP) };
}

async function assertClosed(t: ExecutionContext, node: Machine, expected = CLOSED): Promise<void> {
  const reads = ['value', 'consistent_value', 'usage', 'holds', 'credits'].map(
    (read) => `/counter/b/${read}`,
  );
  const reports = ['/counters', '/counters?sum&stale', '/usage', '/export', '/export?consistency=local'];
  for (const path of [...reads, ...reports]) t.regex(await node.ask(path), expected, path);
  for (const [path, body] of [
    ['/counter/b', '1'],
    ['/counter/b?max=9', '1'],
    ['/counters?all', '{"counters":[{"name":"a","amount":1},{"name":"b","amount":1}]}'],
    ['/import', '{"counters":[{"name":"b","value":"1"}]}'],
  ] as const)
    t.regex(await node.ask(path, body), expected, path);
}

test('a cluster serves no client until its restore has finished, whatever restarts', async (t) => {
  const { nodes, file } = await awaiting(t);
  const [a, b, c] = nodes;
  for (const node of nodes) await assertClosed(t, node);
  for (const node of nodes) await node.stop();
  // Without a majority, it would otherwise record increments.
  await c.start();
  await assertClosed(t, c, /^503/);
  await Promise.all([a.start(), b.start()]);
  await a.says('/readyz', CLOSED);
  await assertClosed(t, a, /^503/);
  await restore([file], nodes);
  for (const node of nodes) t.is(await node.ask('/counter/b/consistent_value'), '200 7');
  for (const node of nodes) await node.stop();
  await c.start();
  t.regex(await c.ask('/counter/b/value'), /^200/);
});

test('a node that was away, and one that joins, open when the others have', async (t) => {
  const { nodes, spare, file } = await awaiting(t);
  const [a, , c] = nodes;
  t.regex(await a.configure([...nodes, spare]), /^200/);
  await assertClosed(t, spare, /^503/);
  await c.stop();
  await restore([file], nodes);
  await c.start();
  for (const node of [c, spare]) await node.says('/counter/b/consistent_value', /^200 7$/);
});

test('a finished restore is not repeated, and no other cluster is restored into', async (t) => {
  const [live, a, b] = await machinesInRealTime(t, 1);
  const file = await fileWith(t, BACKUP);
  await t.throwsAsync(restore([file], [live]), { message: /already belongs to a cluster/ });
  t.regex(await live.configure([live], { backup }), /^409 .* already belongs to a cluster/);
  t.is(await live.ask('/counter/a/consistent_value'), '200 5');

  await restore([file], [a, b]);
  await fetch(`http://${a.address}/counter/b`, { method: 'DELETE' });
  t.regex(await restore([file], [a, b]), /already been restored/);
  t.regex(await a.ask('/import', JSON.stringify({ backup, counters: [{ name: 'b', value: '7' }] })), /^409/);
  t.is(await b.ask('/counter/b/consistent_value'), '200 0');
  const other = await fileWith(t, await backupOf([{ name: 'c', value: '1' }]));
  await t.throwsAsync(restore([other], [a, b]), { message: /created from another backup/ });
  t.is(await importCounters(other, { node: [a.address] }), 0);
});

test('a restore starts without a dead member, and names it', async (t) => {
  const [a, b, c, d] = await machinesInRealTime(t, 0);
  const file = await fileWith(t, BACKUP);
  await a.stop();
  t.regex(
    await restore([file], [a, b, c]),
    new RegExp(`is restored.*\nWarning: ${a.address} is unreachable`, 's'),
  );
  await a.start();
  await a.says('/counter/b/consistent_value', /^200 7$/);
  t.regex(await restore([file], [b, c, d]), /Warning: the members are .*, and not those in --members/);
});

test('a restore cannot be finished with another backup', async (t) => {
  const { nodes } = await awaiting(t);
  const other = await fileWith(t, await backupOf([{ name: 'c', value: '1' }]));
  await t.throwsAsync(restore([other], nodes), { message: /created from another backup/ });
  t.regex(await nodes[0].ask('/import', JSON.stringify({ backup: 'f'.repeat(64), complete: true })), /^409/);
  await assertClosed(t, nodes[0]);
});

test('a node that was bootstrapped without the backup never serves the cluster', async (t) => {
  const [a, b, c] = await machinesInRealTime(t, 0);
  cut(c, a, b);
  await a.configure([a, b, c], { backup });
  await c.configure([a, b, c]);
  heal(a, b, c);
  await c.says('/readyz', /not created from the same backup/);
  t.regex(await c.ask('/counter/b', '1'), /^503/);
});

test('a backup beats a stale survivor that was exported later, in either order', async (t) => {
  const [a, b, c, d, e] = await machinesInRealTime(t, 3);
  await c.says('/counter/a/value', /^200 5$/);
  cut(c, a, b);
  await a.says('/readyz', /2 of 3/);
  await a.ask('/counter/a?max=99', '20');
  const [newer, stale] = [await fileWith(t, ''), await fileWith(t, '')];
  await exportCounters({ node: [a.address], output: newer });
  await exportCounters({ node: [c.address], output: stale, local: true });
  t.regex(await restore([stale, newer], [d]), /Each counter comes from the one that has it latest/);
  await restore([newer, stale], [e]);
  for (const node of [d, e]) t.is(await node.ask('/counter/a/consistent_value'), '200 25');

  const later = await fileWith(t, '');
  await exportCounters({ node: [d.address], output: later });
  await t.throwsAsync(restore([newer, later], [d]), {
    message: /are from different clusters. Name only the file/,
  });
});

test('a file from a node that was catching up is restored and imported with a warning', async (t) => {
  const [node] = await machinesInRealTime(t, 0);
  const file = await fileWith(t, BACKUP.replace('"sha256"', '"incomplete":1,"sha256"'));
  const warning = /Warning: .* may lack the keys, holds or old usage periods of 1 counter\./;
  t.regex(await restore([file], [node]), warning);
  printed = [];
  await importCounters(file, { node: [node.address], overwrite: true });
  t.regex(printed.join('\n'), warning);
});

/** The export of a stopped node of the cluster of a, b and c, which has made these writes. */
async function survivor(t: ExecutionContext, ...writes: readonly Partial<StoreWrite>[]) {
  const [data, output] = [await temporaryDirectory(t), await fileWith(t, '')];
  const store = await openLmdbStore({ machine: COUNTER_MACHINE, directory: data, durability: 'process' });
  const addresses = ['10.0.0.1', '10.0.0.2', '10.0.0.3'];
  const stores = Object.fromEntries(addresses.map((address, at) => [address, [`founder-${at}`]]));
  const membership = { ...firstMembership(store.identity, '10.0.0.1', addresses), stores };
  for (const write of [{ membership }, ...writes]) await persist(store, { ...nothing, ...write });
  await store.close();
  printed = [];
  await exportCounters({ node: DEFAULT_TARGETS, data, output });
  const code = process.exitCode ?? 0;
  process.exitCode = 0;
  return { data, output, code, said: printed.join('\n') };
}

const at = (slot: number) => ({ shared: { ...INITIAL_SHARED_STATE, commitPoint: idOf(slot) } });

test('a node that was killed during its first copy says that its export is incomplete', async (t) => {
  const [node] = await machinesInRealTime(t, 0);
  const { data, output, code, said } = await survivor(t, writeOf(counterWrite('x', chosen(1))));
  t.is(code, 5);
  t.regex(said, /had not yet copied all counters.*The export is incomplete/s);
  t.regex(await readFile(output, 'utf8'), /^[^\n]*"partial":true/);
  t.regex((await quorate('check', basename(data), '--data', dirname(data))).output, /intact, but incomplete/);
  t.regex(await restore([output], [node]), /Warning: .* is incomplete/);
});

test('a restore takes each counter from the survivor that has it latest', async (t) => {
  const [node] = await machinesInRealTime(t, 0);
  const open = (slot: number) => ({ ...chosen(slot), chosen: null });
  const survivors = [
    await survivor(t, writeOf(counterWrite('x', chosen(3)), counterWrite('y', chosen(2))), at(3)),
    await survivor(t, writeOf(counterWrite('x', chosen(1)), counterWrite('y', open(4))), at(2)),
    await survivor(t, writeOf(counterWrite('z', chosen(5)))),
  ];
  t.deepEqual(
    survivors.map(({ code }) => code),
    [0, 0, 5],
  );
  const files = survivors.map(({ output }) => output);
  t.notRegex(await restore(files, [node]), /Warning/);
  for (const [name, value] of Object.entries({ x: 3, y: 4, z: 5 }))
    t.is(await node.ask(`/counter/${name}/consistent_value`), `200 ${value}`);
  t.regex(await restore(files.toReversed(), [node]), /already been restored/);
  await t.throwsAsync(restore([...files, await fileWith(t, BACKUP)], [node]), {
    message: /does not say which cluster it is from/,
  });
});
