import { join } from 'node:path';
import { LAUNCHER } from '../built.ts';
import { testWithFormer, VERSION_0_2_0 } from '../former-version.ts';
import { Load } from '../history/load.ts';
import { examine } from '../history/verdict.ts';
import { eventually, type NodeProcess, ProcessCluster } from './processes.ts';

/** Operations that have to succeed between two events. */
const STRETCH = 30;

testWithFormer(
  VERSION_0_2_0,
  'the nodes of version 0.2.0 are replaced one by one, on their data and under load',
  async (t, code) => {
    const former = join(code, 'src/quorate.mjs');
    const cluster = await ProcessCluster.start(3, ['--read-timeout', '1s'], false, former);
    t.teardown(() => cluster.dispose());
    const counters = ['apples', 'pears', 'plums'];
    const load = new Load({ targets: cluster.nodes, clients: 4, counters, seed: 1, pace: 5 });
    load.start();
    try {
      await load.succeeds(STRETCH);
      for (const node of cluster.nodes) {
        t.is(await node.end('SIGTERM'), 0);
        await load.succeeds(STRETCH);
        node.program = LAUNCHER;
        await node.start();
        await Promise.all(cluster.nodes.map((one) => one.ready()));
        // Both versions count, and what one has counted the other goes on from.
        for (const target of [...cluster.nodes, node]) {
          for (const counter of counters) t.not(await load.increment(target, counter), 'lost');
        }
        await load.succeeds(STRETCH);
      }
      await load.stop();
      const { violations } = await examine(cluster.nodes, load);
      t.deepEqual(violations, []);
      for (const { log } of cluster.nodes) t.regex(log, /"message":"migrated"/);
    } catch (error) {
      t.log(cluster.logs);
      throw error;
    } finally {
      await load.stop();
    }
  },
);

testWithFormer(
  VERSION_0_2_0,
  'bounds wait until all nodes are known to be upgraded, and then no longer for one that is down',
  async (t, code) => {
    const cluster = await ProcessCluster.start(3, [], false, join(code, 'src/quorate.mjs'));
    t.teardown(() => cluster.dispose());
    const [first, second, late] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
    const restart = async (node: NodeProcess) => {
      await node.end('SIGTERM');
      node.program = LAUNCHER;
      await node.start();
    };
    t.is((await late.ask('POST', '/counter/c', '1')).status, 200);
    await late.end('SIGTERM');
    await restart(first);
    await restart(second);
    await first.ready();
    const refused = await first.ask('POST', '/counter/c?max=9', '1');
    t.is(refused.status, 503);
    t.true(refused.body.startsWith(`${late.node} runs a version that knows no bounds`), refused.body);
    // Still the old version.
    await late.start();
    await late.ready();
    t.is((await late.ask('POST', '/counter/c', '1')).body, '2');
    await restart(late);
    const isCounted = async () => {
      const { status } = await first.ask('POST', '/counter/c?max=3&min=3', '1');
      return status === 200 || status === 409 ? true : null;
    };
    await eventually('the new version is heard', isCounted);
    await late.end('SIGKILL');
    await restart(first);
    await first.ready();
    t.is((await first.ask('POST', '/counter/c?max=4', '1')).body, '4');
  },
);

testWithFormer(
  VERSION_0_2_0,
  'a new node begins beside version 0.2.0, and stays after the upgrade',
  async (t, code) => {
    const cluster = await ProcessCluster.spawn(1, [], false, join(code, 'src/quorate.mjs'));
    t.teardown(() => cluster.dispose());
    await cluster.add(1);
    const [old, fresh] = cluster.nodes as [NodeProcess, NodeProcess];
    t.is((await fresh.ask('POST', '/config', cluster.config)).status, 200);
    await fresh.ready();
    t.is((await fresh.ask('POST', '/counter/c', '1')).body, '1');
    await old.end('SIGTERM');
    old.program = LAUNCHER;
    await old.start();
    await old.ready();
    t.is((await old.ask('POST', '/counter/c', '1')).body, '2');
  },
);
