/** 2.0.0 writes no witnesses, so a node that goes back to it and forward again must not mistake that for damage. It needs the repository's history. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { countersIn } from '../app/cli/backups.ts';
import { quorate } from '../app/cli/quorate.ts';
import { checkOut, hasCommit, RELEASE_2_0_0 } from '../check-out.ts';
import { eventually, NodeProcess, ProcessCluster, toleratePauses } from '../cluster/processes.ts';

const NAMES = Array.from({ length: 300 }, (_, at) => `customer-${at}`);

/** Has a release move all records of a stopped node to its data file. With a journal of one byte, each write is a checkpoint. */
function checkpoint(store: string, directory: string): void {
  const program = `
    const { openLmdbStore } = await import(${JSON.stringify(store)});
    const { COUNTER_MACHINE: machine } = await import(${JSON.stringify(import.meta.resolve('../../src/counter/machine.ts'))});
    const store = await openLmdbStore({ machine, directory: process.argv[1], durability: 'disk', journalBytes: 1 });
    const write = { counters: [], allPending: [], shared: store.shared(), membership: null };
    for (const _ of [1, 2, 3]) await new Promise((resolve, reject) => store.write(write, (error) => (error ? reject(error) : resolve())));
    await store.close();`;
  execFileSync(process.execPath, ['--input-type=module', '--eval', program, directory]);
}

(hasCommit(RELEASE_2_0_0) ? test : test.skip)(
  'a canary goes from 2.0.0 to this code, back and forward again without a false alarm, and then the cluster follows',
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-2.0.0-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    toleratePauses();
    const code = checkOut(RELEASE_2_0_0, directory);
    const OLD = { program: join(code, 'src/quorate.mjs'), store: join(code, 'src/store/lmdb-store.ts') };
    const NEW = {
      program: NodeProcess.defaultProgram,
      store: import.meta.resolve('../../src/consensus/store/lmdb-store.ts'),
    };
    const cluster = await ProcessCluster.start(3, [], false, OLD.program);
    t.teardown(() => cluster.dispose());
    const [canary, ...others] = cluster.nodes as [NodeProcess, ...NodeProcess[]];
    const home = cluster.home(canary);

    let total = 0;
    const writeAndRead = async (node: NodeProcess) => {
      total += 1;
      await node.request('POST', '/counters', NAMES.map((name) => `${name} 1\n`).join(''));
      // This adds to the entries, and to both due indexes.
      t.is((await node.request('PUT', `/counter/expiring-${total}?ttl=1h`, '1')).status, 200);
      t.is((await node.request('PUT', `/counter/expiring-${total}/holds/h?ttl=1m`, '1')).status, 200);
      const counters = await countersIn((await node.request('GET', '/export')).body);
      t.is(counters.length, NAMES.length + total);
      t.is(
        counters.filter(({ name, value }) => NAMES.includes(name) && value === String(total)).length,
        NAMES.length,
      );
    };
    const run = async (node: NodeProcess, { program }: typeof OLD) => {
      node.program = program;
      await node.start();
      await node.ready();
      await writeAndRead(node);
    };
    const check = async () => {
      const { code, output } = await quorate('check', canary.id, '--data', cluster.directory);
      t.is(code, 0, output);
    };

    await writeAndRead(canary);
    await canary.stop('SIGTERM');
    checkpoint(OLD.store, home);
    await check();
    for (const release of [NEW, OLD]) {
      await run(canary, release);
      await canary.stop('SIGKILL');
      checkpoint(release.store, home);
      await check();
    }

    // 2.0.0 can crash while it starts, after it has written to the data file, but before it has changed the manifest.
    await run(canary, NEW);
    await canary.stop('SIGTERM');
    const manifest = readFileSync(join(home, 'quorate.sqlite'));
    checkpoint(OLD.store, home);
    writeFileSync(join(home, 'quorate.sqlite'), manifest);
    await check();
    await run(canary, NEW);

    for (const node of others) {
      await node.stop('SIGTERM');
      await run(node, NEW);
    }
    await eventually('the cluster version rises', async () =>
      JSON.parse((await canary.request('GET', '/status')).body).clusterVersion === '2.1' ? true : null,
    );
    await writeAndRead(canary);
    await canary.stop('SIGKILL');
    await check();
    await run(canary, NEW);
    t.notRegex(cluster.logs, /damaged/);
    await canary.stop('SIGTERM');
    await t.throwsAsync(run(canary, OLD), { message: /Start this node with the newer release/ });
  },
);
