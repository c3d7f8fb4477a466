/** A node of 2.0.0 in a cluster with two of this code. It needs the repository's history. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { Redis } from 'ioredis';
import { checkOut, hasCommit, RELEASE_2_0_0 } from '../check-out.ts';
import { eventually, ProcessCluster, REDIS_HOST, redisFlags, toleratePauses } from '../cluster/processes.ts';
import { mountDisk, resizeDisk } from '../consensus/store/disk.ts';

(hasCommit(RELEASE_2_0_0) ? test : test.skip)(
  '2.0.0 and this code replicate for each other, whichever leads',
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-2.0.0-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    toleratePauses();
    const cluster = await ProcessCluster.spawn(3, redisFlags);
    t.teardown(() => cluster.dispose());
    const [old, first, second] = cluster.nodes;
    if (!old || !first || !second) return t.fail();
    await old.stop('SIGKILL');
    await cluster.lose(old);
    old.program = join(checkOut(RELEASE_2_0_0, directory), 'src/quorate.mjs');
    await old.start();
    await cluster.configure();

    // Each node learns the others' Redis addresses from their hellos, and their scripts over the links.
    const clients = cluster.nodes.map(({ url }) => new Redis(Number(new URL(url).port), REDIS_HOST));
    for (const [at, node] of cluster.nodes.entries()) {
      await eventually('all Redis addresses are known', async () =>
        (await node.request('GET', '/config')).body.match(/"redis"/g)?.length === 3 ? true : null,
      );
      const sha = String(await clients[at]?.script('LOAD', `return ${at}`));
      for (const client of clients) t.is(await client.evalsha(sha, 1, 'key'), at);
    }
    for (const client of clients) client.disconnect();

    let total = 0;
    for (const stopped of [first, second, old]) {
      await stopped.stop('SIGTERM');
      const running = cluster.nodes.filter((node) => node !== stopped);
      for (const node of running) {
        t.is((await node.request('POST', '/counter/apples', '1')).status, 200);
        // The second node gets a replay, which it has to find in the other release's entry.
        const keyed = { method: 'POST', body: '10', headers: { 'idempotency-key': `order-${stopped.id}` } };
        t.is((await fetch(`${node.url}/counter/apples?max=1000`, keyed)).status, 200);
      }
      total += 12;
      await stopped.start();
      await Promise.all(cluster.nodes.map((node) => node.ready()));
      for (const node of cluster.nodes)
        t.is(Number((await node.request('GET', '/counter/apples/consistent_value')).body), total);
    }
  },
);

(hasCommit(RELEASE_2_0_0) ? test : test.skip)(
  '2.0.0 serves beside a full node of this code, until the nodes with space are no majority',
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-2.0.0-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    toleratePauses();
    const cluster = await ProcessCluster.spawn(3);
    t.teardown(() => cluster.dispose());
    const [old, full, other] = cluster.nodes;
    if (!old || !full || !other) return t.fail();
    for (const node of [old, full]) {
      await node.stop('SIGKILL');
      await cluster.lose(node);
    }
    old.program = join(checkOut(RELEASE_2_0_0, directory), 'src/quorate.mjs');
    mkdirSync(cluster.home(full));
    if (!(await mountDisk(t, cluster.home(full), 'size=24m'))) return;
    t.teardown(async () => void (await full.stop('SIGKILL')));
    await Promise.all([old.start(), full.start()]);
    await cluster.configure();
    await eventually(
      'all links are up',
      async () => (await full.request('GET', '/readyz')).body.includes('3 of 3') || null,
    );

    await resizeDisk(cluster.home(full), '12m');
    await eventually(
      'the disk is full',
      async () => (await full.request('GET', '/readyz')).body.includes('disk is full') || null,
    );
    for (const node of [full, other, old])
      t.like(await node.request('POST', `/counter/new${node.id}`, '1'), { status: 200, body: '1' });
    await other.stop('SIGKILL');
    let created = 0;
    for (const node of [old, full])
      await eventually(
        'a new counter is rejected',
        async () =>
          (await node.request('POST', `/counter/later${++created}`, '1')).body.includes('is full') || null,
      );
  },
);
