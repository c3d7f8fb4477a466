import { damageCounter } from '../../testbed/cluster/damaging.ts';
import { formatCounters, KeySpace } from '../load/key-space.ts';
import { caughtUp, localSum } from '../load/quorate.ts';
import { type Bench, Violated, withQuorate } from './bench.ts';

/** It sorts before the other counters, so the scrub finds its damage right away. */
const DAMAGED = 'a-damaged-counter';

export const repair: Bench = {
  name: 'repair',
  description: 'a damaged node with 1,000,000 counters: the time until it has replaced itself',
  seconds: 0,
  nodes: 3,
  duration: ({ limit }) => 20 + limit / 20_000,
  async run({ nodes, limit: counters }, report) {
    await withQuorate({ nodes }, async (running) => {
      const name = formatCounters(counters);
      const node = running.node(nodes - 1);
      report.progress.show(`creating ${name}`);
      const all = new KeySpace(counters);
      await all.fill(await running.respAtLeader());
      await node.request('POST', `/counter/${DAMAGED}`, '1');
      await caughtUp(node);
      await node.stop('SIGTERM');
      await damageCounter(running.cluster.home(node), DAMAGED);
      await node.start().catch(() => {});
      const code = await node.exited();
      if (code !== 74) throw new Violated(`the damaged node exited with ${code}`);

      report.progress.show(`${name}: repair`);
      const since = performance.now();
      await node.start();
      await caughtUp(node);
      report.figure(
        `${name}: time from the restart until the node has caught up`,
        (performance.now() - since) / 1_000,
        's',
      );
      await all.verify({ sum: (prefix) => localSum(node, prefix) });
      report.sums(name, all);
    });
  },
};
