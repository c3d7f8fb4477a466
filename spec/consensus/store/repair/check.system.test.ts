/**
 * Tests of `quorate check`. damage.system.test.ts and the journal's tests verify that it finds the same damage as a start does.
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { firstMembership } from '../../../../src/consensus/cluster/membership.ts';
import { ID_LENGTH } from '../../../../src/consensus/register/recent-entries.ts';
import { checkStore } from '../../../../src/consensus/store/repair/offline.ts';
import { entryKey, INITIAL_SHARED_STATE } from '../../../../src/consensus/store/store.ts';
import { encodeContent } from '../../../../src/counter/entries/entry.ts';
import { rejectedHold } from '../../../../src/counter/holds/holds.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { quorate } from '../../../../testbed/cluster/quorate.ts';
import { allPendingOf, chosen, counterWrite, idOf, pending, persist, writeOf } from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

/** The data directory of node `1` in a two-node cluster, as a killed process would leave it. */
async function killed(t: ExecutionContext) {
  const data = await temporaryDirectory(t);
  const running = join(data, 'running');
  const store = await openTestStore({ directory: running, durability: 'disk' });
  const membership = firstMembership(store.identity, '10.0.0.1', ['10.0.0.1', '10.0.0.2']);
  await persist(store, {
    ...writeOf(),
    membership,
    shared: { ...INITIAL_SHARED_STATE, commitPoint: idOf(1) },
  });
  await persist(store, writeOf(counterWrite('a', chosen(1)), counterWrite('b', chosen(1))));
  await persist(store, allPendingOf({ counter: 'c', pending: pending(1) }));
  // Copy in a child process, because closing the manifest here would drop this process's lock on it.
  execFileSync('cp', ['-r', running, join(data, '1')]);
  return { data, home: join(data, '1'), running, identity: store.identity, store };
}

async function filesOf(directory: string) {
  const names = (await readdir(directory)).sort();
  const read = async (name: string) => {
    const file = join(directory, name);
    return [name, (await stat(file)).mtimeMs, (await readFile(file)).toString('base64')] as const;
  };
  return Promise.all(names.map(read));
}

test('check summarizes intact data, prints the start command and changes nothing', async (t) => {
  const { data, home, identity, running, store } = await killed(t);
  const before = await filesOf(home);
  const { code, output, errors } = await quorate('check', '1', '--data', data);
  t.is(code, 0, errors);
  t.regex(output, /^The data in .* is intact\.\n/);
  t.regex(output, /^counters +2$/m);
  t.regex(output, /^pending increments +1180591620717411303429 in 1 counter \(status 202\)$/m);
  t.regex(output, /^cluster +10\.0\.0\.1, 10\.0\.0\.2$/m);
  t.true(output.endsWith(`\n  quorate start 1 --data ${data}\n`), output);
  const { output: json } = await quorate('check', '1', '--data', data, '--json');
  t.like(JSON.parse(json), { sound: true, id: identity, address: '10.0.0.1', counters: 2, damages: [] });
  t.deepEqual(await filesOf(home), before);

  const inUse = await quorate('check', 'running', '--data', data);
  t.is(inUse.code, 1);
  t.is(
    inUse.errors,
    `quorate: ${running} is in use by a running node. Stop the node first, or inspect it with: quorate members\n`,
  );
  await store.close();
});

test('for damaged data, check explains how to rejoin the cluster, and export saves what is left', async (t) => {
  const { data, home, store } = await killed(t);
  await store.close();
  const file = join(home, 'journal-0');
  const content = await readFile(file);
  content[20] = (content[20] ?? 0) ^ 1;
  await writeFile(file, content);
  // This keeps the node from repairing itself.
  await mkdir(`${home}.damaged`);
  const start = await quorate('start', '1', '--data', data);
  t.is(start.code, 74);
  t.regex(start.errors, /entry 0 is damaged.*\. For next steps, run: quorate check 1 --data .*\n$/);
  const { code, output, errors } = await quorate('check', '1', '--data', data);
  t.is(code, 1, errors);
  t.regex(output, /^The data in .* is damaged:\n {2}.*journal-0: the journal is damaged: entry 0 is damaged/);
  for (const advice of [`delete ${home}.damaged`, `\n  quorate start 1 --data ${data}\n`])
    t.true(output.includes(advice), output);
  const left = await quorate('export', '--data', home);
  t.is(left.code, 5, left.errors);
  t.regex(left.errors, /^Damaged: .*journal-0: the journal is damaged/);
});

test('missing, half-written or old-format data is not reported as damage', async (t) => {
  const { data, home, store } = await killed(t);
  await store.close();
  const failure = async (...args: readonly string[]) => {
    const { code, output, errors } = await quorate('check', ...args, '--data', data);
    t.deepEqual([code, output], [1, '']);
    return errors;
  };
  const interrupted =
    "const d = new (require('node:sqlite').DatabaseSync)(process.argv[1]); d.exec('PRAGMA cache_size = 1; BEGIN; " +
    "CREATE TABLE x (a)'); for (let i = 0; i < 99; i += 1) d.exec('INSERT INTO x VALUES (zeroblob(3000))'); " +
    "process.kill(process.pid, 'SIGKILL')";
  spawnSync(process.execPath, ['--eval', interrupted, join(home, 'quorate.sqlite')]);
  t.regex(await failure('1'), /the last start of this node was interrupted\. Start it again\n$/);
  t.regex(
    await failure('2'),
    /^quorate: .*2: no node data found\. Check the path\. If .* had data, treat its disk as lost/,
  );
  const parent = await quorate('export', '--data', data);
  t.regex(parent.errors, /these subdirectories have some: \S+1, \S+running\. Pass one of them\n$/);
  for (const name of ['quorate.sqlite', 'quorate.mdb']) await rm(join(home, name));
  t.regex(await failure('1'), /no node data found/);
});

test("check counts the entries, and reports one whose content a node couldn't decode", async (t) => {
  const directory = await temporaryDirectory(t);
  const store = await openTestStore({ directory, durability: 'process' });
  const entries = [encodeContent(rejectedHold(null)), '\xff\x7f'].map((content, at) => {
    const row = { counter: 'a', id: `${at}`.repeat(ID_LENGTH), expiresAt: 1, content, stamp: idOf(1) };
    return { key: entryKey(row), row, replaces: null };
  });
  await persist(store, { ...writeOf(), entries });
  await store.close();
  const { contents, damages } = await checkStore(COUNTER_MACHINE, directory);
  t.is(contents?.keys, 1);
  t.regex(damages.join(), /a1{23}.*entry type/);
});
